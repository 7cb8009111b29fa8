import { Connection } from "./connection.ts";
import type { Keepalive } from "./connection.ts";
import type { Endpoint } from "./endpoint.ts";
import { EtcdError, GrpcCode } from "../errors.ts";
import type { ConnectionEvent } from "./events.ts";
import type { HistoryGuard } from "./history-guard.ts";
import { isGuarded, type Method, METHODS } from "./method.ts";
import { mayUseReplica } from "./read-replicas.ts";
import type { ClientPlatform, TimerHandle, TlsOptions } from "../platform.ts";

/** Exponential reconnect backoff: initial delay, factor and maximum. */
const RECONNECT_FIRST_MS = 100;
const RECONNECT_GROWTH = 1.6;
const RECONNECT_MAX_MS = 3000;
/** A connection that lasted this long is redialled without a delay. */
const GOOD_AFTER_MS = 2000;
/** Jitter of the backoff, so that many clients do not reconnect at the same time. */
const RECONNECT_JITTER = 0.2;
/** A new client's reads wait this long for a read replica, since a voter may connect sooner. */
const REPLICA_WAIT_MS = 250;
/**
 * A connection to a read replica is replaced once it has this age and has carried this many calls.
 * Otherwise the replicas that are added behind a load balancer would get nothing from this client.
 */
const REPLACE_AFTER = { ms: 60_000, calls: 1000 } as const;
/** A replaced connection stays open for its watches. So many may do that for each read replica. */
const REPLACED_MAX = 4;
/** The reason of such a replacement, which is not reported as an outage. */
const REPLACED = "the connection was replaced";
/** Watches leave this part of the streams of an endpoint's main connection to other calls. */
const CALLS_SHARE = 1 / 4;
/** A spare connection is checked at this interval, and closed if it has no call. */
const SPARE_IDLE_MS = 30_000;
/** Watches fail after so many spare connections in a row have failed beside a working one. */
const SPARE_FAILURES_MAX = 3;
/** The pause between two of them. A server that is stopping closes its main connection by then. */
const SPARE_RETRY_MS = 1000;

export interface PoolOptions {
  readonly platform: ClientPlatform;
  readonly endpoints: readonly Endpoint[];
  /** The read replicas; see `read-replicas.ts`. A pool that has some must keep its endpoints. */
  readonly replicas?: readonly Endpoint[];
  readonly tls: TlsOptions;
  readonly keepalive: Keepalive | null;
  readonly connectTimeoutMs: number;
  readonly maxReceiveBytes: number;
  /** See `H2Options.trustsPeer`. */
  readonly trustsPeer?: boolean;
  readonly onEvent?: (event: ConnectionEvent) => void;
}

/** Decides which connections may carry a call. */
type Guard = Pick<HistoryGuard, "add" | "remove" | "allows"> & Partial<HistoryGuard>;

/** One endpoint, with its connection or its reconnect timer. */
interface Slot {
  readonly endpoint: Endpoint;
  readonly isReplica: boolean;
  /** For the slot of a spare connection, the endpoint's main slot; else null. */
  readonly main: Slot | null;
  /** Further connections, for the watches and renewals that the server's limit of streams bars. */
  readonly spares: Set<Slot>;
  /** The spare connections in a row that have failed, since this slot was connected. */
  spareFailures: number;
  connection: Connection | null;
  /** How often the connection was picked. */
  calls: number;
  /** The state of a read replica's last connection, if it was set aside. The next inherits it. */
  aside: Pick<Connection, "refusal"> | null;
  /** Consecutive failures. They determine the backoff; 0 means no delay. */
  failures: number;
  readyAtMs: number | null;
  timer: TimerHandle;
  lastError: string;
}

/** The states of a connection, in the order in which `pick` prefers them. */
const HEALTHS = ["responsive", "slow", "frozen"] as const;
type Health = (typeof HEALTHS)[number];
type Role = "voter" | "replica";

function healthOf({ isSlow, isFrozen }: Connection): Health {
  if (!isSlow) return "responsive";
  return isFrozen ? "frozen" : "slow";
}

/** Why the endpoint takes no calls; empty if no reason is known. */
function problemOf({ lastError, connection }: Slot): string {
  return lastError || (connection?.refusal ?? "");
}

function newSlot(endpoint: Endpoint, isReplica = false, main: Slot | null = null): Slot {
  return {
    endpoint,
    isReplica,
    main,
    spares: new Set(),
    spareFailures: 0,
    connection: null,
    calls: 0,
    aside: null,
    failures: 0,
    readyAtMs: null,
    timer: 0,
    lastError: "",
  };
}

/** Whether a call that stays open would leave the slot's connection enough streams for others. */
function hasRoom({ connection, main }: Slot, method: Method): boolean {
  if (connection === null) return false;
  const { freeStreams, liveCalls } = connection;
  // A spare connection keeps one stream for the probes of `Watchdog`, unless it has only one.
  if (main !== null) return freeStreams > Math.min(liveCalls, 1);
  return freeStreams > 1 + (isWatch(method) ? CALLS_SHARE * (freeStreams + liveCalls) : 0);
}

function isWatch(method: Method | undefined): boolean {
  return method?.path === METHODS.watch.path;
}

function withSpares(slots: readonly Slot[]): Slot[] {
  return slots.flatMap((slot) => [slot, ...slot.spares]);
}

/**
 * Keeps a connection to every endpoint, and redials when one ends. Calls go round-robin over the
 * ready connections, and wait if there is none.
 *
 * Invariant: calls that stay open never take the last stream of an endpoint's main connection.
 */
export class Pool {
  /**
   * Null without the option `clusters`. It must be set before a connection is ready. With a guard,
   * `pick` and `whenReady` need their `method`.
   */
  guard: Guard | null = null;
  /** The `Watchdog`, without which no connection is ever set aside. */
  watchdog: { wake(): void; close(): void } | null = null;
  /** The `ShardRouter`. Null if routing is turned off, and always with a `guard`. */
  router: { pick(path: string, request: Uint8Array): Connection | null } | null = null;
  /** How many handshakes have followed a lost connection or a failed attempt. */
  reconnections = 0;
  #options: PoolOptions;
  #slots: Slot[];
  readonly #replicaCount: number;
  /** Where each round robin goes on, as an index of `#slots`. */
  readonly #next: Record<Role, number> = { voter: 0, replica: 0 };
  /** Runs for `REPLICA_WAIT_MS` at most, while reads wait for the first read replica. */
  #replicaTimer: TimerHandle = 0;
  #waiting = new Map<(refusal: EtcdError | null) => void, Method | undefined>();
  /** Connections that finish their calls and take no new ones. */
  #leaving = new Set<Connection>();
  #closed = false;

  constructor(options: PoolOptions) {
    this.#options = options;
    const { platform, endpoints, replicas = [] } = options;
    this.#replicaCount = replicas.length;
    this.#slots = [
      ...endpoints.map((endpoint) => newSlot(endpoint)),
      ...replicas.map((endpoint) => newSlot(endpoint, true)),
    ];
    // Each client begins at a random endpoint, so that their first calls are spread.
    this.#next.voter = Math.floor(platform.random() * endpoints.length);
    if (this.hasReplicas) {
      this.#next.replica = endpoints.length + Math.floor(platform.random() * replicas.length);
      this.#replicaTimer = platform.startTimer(REPLICA_WAIT_MS, () => this.#endReplicaWait());
    }
    for (const slot of this.#slots) this.#connect(slot);
  }

  get size(): number {
    return this.#slots.length;
  }

  get hasReplicas(): boolean {
    return this.#replicaCount > 0;
  }

  /** The number of endpoints that may get `method`. Without one, the number of voters. */
  sizeFor(method?: Method): number {
    return this.#usesReplicas(method) ? this.size : this.size - this.#replicaCount;
  }

  get connectTimeoutMs(): number {
    return this.#options.connectTimeoutMs;
  }

  /**
   * True if an endpoint that may get `method` has completed its handshake, even if it takes no more
   * calls now. Without a method, only voters count.
   */
  isConnectedFor(method?: Method): boolean {
    return this.#slots.some(
      (slot) => slot.connection !== null && slot.readyAtMs !== null && this.#suits(slot, method),
    );
  }

  /** The endpoints, for messages. */
  get names(): string {
    return this.#slots.map((slot) => slot.endpoint.text).join(", ");
  }

  /** Explains to a user why no endpoint is connected. */
  diagnosis(): string {
    const reasons = this.#slots
      .filter((slot) => !slot.isReplica || problemOf(slot) !== "")
      .map((slot) => `${slot.endpoint.text}: ${problemOf(slot) || "no handshake yet"}`);
    return `${reasons.join("; ")}. Check that the server runs, and the endpoints and tls options`;
  }

  /** Replaces the endpoints. Calls in flight on a dropped endpoint go on until they end. */
  setEndpoints(endpoints: readonly Endpoint[]): void {
    if (this.#closed) return;
    const keyOf = ({ target, tls }: Endpoint): string => JSON.stringify([target, tls]);
    const before = this.#slots;
    this.#slots = endpoints.map(
      (endpoint) =>
        before.find((slot) => keyOf(slot.endpoint) === keyOf(endpoint)) ?? newSlot(endpoint),
    );
    for (const slot of this.#slots) if (!before.includes(slot)) this.#connect(slot);
    for (const slot of withSpares(before.filter((each) => !this.#slots.includes(each)))) {
      slot.connection?.drain();
      this.#options.platform.cancelTimer(slot.timer);
    }
  }

  /** Ends the calls that still run on dropped endpoints with `Unavailable`. */
  closeDropped(reason: string): void {
    for (const connection of this.#leaving) connection.close(reason);
  }

  /** All connections, also those that only finish their calls. */
  *connections(): Iterable<Connection> {
    yield* this.#leaving;
    for (const { connection } of withSpares(this.#slots)) if (connection !== null) yield connection;
  }

  /** Sets a connection aside, or uses it again. */
  setSlow(connection: Connection, isSlow: boolean): void {
    const slot = withSpares(this.#slots).find((each) => each.connection === connection);
    if (slot === undefined || connection.isSlow === isSlow) return;
    connection.isSlow = isSlow;
    this.#emit(isSlow ? "slow" : "recovered", slot, connection.refusal ?? "");
    if (slot.isReplica) this.wake();
  }

  /** True if a read replica that is not set aside can carry a call now. */
  get hasResponsiveReplica(): boolean {
    return this.#slots.some(
      ({ isReplica, connection }) => isReplica && connection?.ready === true && !connection.isSlow,
    );
  }

  /** Replaces a busy connection to a read replica, if one is due; see `REPLACE_AFTER`. */
  rebalance(): void {
    if (this.#leaving.size >= REPLACED_MAX * this.#replicaCount) return;
    const beforeMs = this.#options.platform.monotonicMs() - REPLACE_AFTER.ms;
    const isDue = ({ isReplica, connection, calls, readyAtMs }: Slot): boolean =>
      isReplica && connection !== null && calls >= REPLACE_AFTER.calls && readyAtMs! <= beforeMs;
    this.#slots.find(isDue)?.connection!.drain(REPLACED);
  }

  /** True if a connection that is not set aside can carry `method` now. */
  hasResponsive(method: Method): boolean {
    return this.#slots.some(
      (slot) => slot.connection?.isSlow === false && this.#takes(slot, method),
    );
  }

  /**
   * The next ready connection that may carry `method`, or null. While a frozen leader is replaced,
   * all members are slow, so a slow connection is still preferred to a frozen one.
   */
  pick(method?: Method): Connection | null {
    const usesReplicas = this.#usesReplicas(method);
    if (usesReplicas && method!.replicas !== "last") {
      const replica = this.#pickAmong("replica", "responsive", method);
      if (replica !== null) return replica;
    }
    for (const health of HEALTHS) {
      const connection =
        this.#pickAmong("voter", health, method) ??
        (usesReplicas ? this.#pickAmong("replica", health, method) : null);
      if (connection !== null) return connection;
    }
    return null;
  }

  #pickAmong(role: Role, health: Health, method: Method | undefined): Connection | null {
    const count = this.#slots.length;
    for (let i = 0; i < count; i++) {
      const slot = this.#slots[(this.#next[role] + i) % count] as Slot;
      if (slot.isReplica !== (role === "replica")) continue;
      if (slot.connection === null || healthOf(slot.connection) !== health) continue;
      const connection = this.#connectionFor(slot, method);
      if (connection === null) continue;
      this.#next[role] = (this.#next[role] + i + 1) % count;
      slot.calls++;
      return connection;
    }
    return null;
  }

  /** A probe may go to any connection. */
  #usesReplicas(method: Method | undefined): boolean {
    if (!this.hasReplicas || method === undefined) return false;
    return method.connection !== undefined || mayUseReplica(method);
  }

  #suits({ isReplica, connection }: Slot, method: Method | undefined): boolean {
    return !isReplica || (this.#usesReplicas(method) && connection?.refusal === null);
  }

  #takes(slot: Slot, method: Method | undefined): boolean {
    return this.#connectionFor(slot, method) !== null;
  }

  /** The endpoint's connection that can carry `method` now. Dials a spare one if all are full. */
  #connectionFor(slot: Slot, method: Method | undefined): Connection | null {
    const { connection, readyAtMs, spares } = slot;
    if (connection === null || readyAtMs === null) return null;
    if (method?.connection !== undefined) {
      const own = withSpares([slot]).find((each) => each.connection === method.connection);
      return own?.connection?.ready === true ? own.connection : null;
    }
    if (!this.#suits(slot, method)) return null;
    if (this.#replicaTimer !== 0 && this.#usesReplicas(method)) return null;
    if (this.guard?.allows(connection, method!) === false) return null;
    if (method?.isOpen !== true) return connection.ready ? connection : null;
    if (hasRoom(slot, method)) return connection;
    for (const spare of spares) {
      // Only the newest spare can be connecting, or waiting to be replaced after a failure.
      if (spare.readyAtMs === null) return null;
      // A server that allows no stream at all would get connections without end.
      if (spare.connection?.liveCalls === 0 && !spare.connection.ready) return null;
      // Behind a load balancer, each connection can lead to another member.
      if (!hasRoom(spare, method) || (spare.connection!.isSlow && !connection.isSlow)) continue;
      return this.guard?.allows(spare.connection!, method) === false ? null : spare.connection;
    }
    const spare = newSlot(slot.endpoint, slot.isReplica, slot);
    spares.add(spare);
    this.#connect(spare);
    this.#closeWhenIdle(spare);
    return null;
  }

  #closeWhenIdle(spare: Slot): void {
    spare.timer = this.#options.platform.startTimer(SPARE_IDLE_MS, () => {
      if (spare.readyAtMs !== null && spare.connection!.liveCalls === 0) spare.connection!.drain();
      else this.#closeWhenIdle(spare);
    });
  }

  /** Forgets a spare connection. The calls that still need one then dial the next. */
  #spareGone(spare: Slot, main: Slot, reason: string): void {
    const { platform } = this.#options;
    const hasFailed = spare.readyAtMs === null && main.connection !== null;
    platform.cancelTimer(spare.timer);
    spare.timer = platform.startTimer(SPARE_RETRY_MS, () => {
      main.spares.delete(spare);
      this.wake();
    });
    if (!hasFailed || ++main.spareFailures < SPARE_FAILURES_MAX) return;
    const mayConnect = (slot: Slot): boolean =>
      slot.spares.size > 0 && slot.spareFailures < SPARE_FAILURES_MAX;
    if (this.#slots.some(mayConnect)) return;
    // A watch that went on waiting would be silent, and would hold up the writes behind it.
    const text = `${main.endpoint.text} has no stream for a watch, and takes no more connections`;
    const remedy = "raise the limit of streams or of connections of the server or its proxy";
    const error = new EtcdError(GrpcCode.resourceExhausted, text, `${reason}; ${remedy}`);
    this.refuseWaiting(error, isWatch);
  }

  /** Fails the calls that wait for a connection; by default those that the guard concerns. */
  refuseWaiting(refusal: EtcdError, isRefused: (method: Method) => boolean = isGuarded): void {
    // A callback may begin to wait again.
    for (const [callback, method] of new Map(this.#waiting)) {
      if (isRefused(method!) && this.#waiting.delete(callback)) callback(refusal);
    }
  }

  /** Calls back once when a connection may be ready. Returns a function that cancels this. */
  whenReady(callback: (refusal: EtcdError | null) => void, method?: Method): () => void {
    this.#waiting.set(callback, method);
    return () => this.#waiting.delete(callback);
  }

  /** Why endpoints are not connected, for messages; empty when all are. */
  connectionErrors(): string {
    return this.#slots
      .filter((slot) => problemOf(slot) !== "")
      .map((slot) => `${slot.endpoint.text}: ${problemOf(slot)}`)
      .join("; ");
  }

  close(): void {
    this.#closed = true;
    this.watchdog?.close();
    if (this.#replicaTimer !== 0) this.#options.platform.cancelTimer(this.#replicaTimer);
    for (const slot of withSpares(this.#slots)) {
      this.#options.platform.cancelTimer(slot.timer);
      const connection = slot.connection;
      slot.connection = null;
      connection?.close();
    }
    for (const connection of this.#leaving) connection.close();
    this.#leaving.clear();
    this.#waiting.clear();
  }

  #connect(slot: Slot): void {
    const { platform } = this.#options;
    const connection: Connection = new Connection(
      { ...this.#options, endpoint: slot.endpoint, isReplica: slot.isReplica },
      {
        onReady: () => {
          if (slot.readyAtMs === null) {
            if (slot.failures > 0) this.reconnections++;
            (slot.main ?? slot).spareFailures = 0;
            this.guard?.add(connection);
            this.#emit("connected", slot);
            if (slot.aside !== null) this.#keepAside(connection, slot.aside.refusal);
          }
          slot.readyAtMs ??= platform.monotonicMs();
          slot.lastError = "";
          if (slot.isReplica) this.#endReplicaWait();
          this.wake(slot.main !== null);
        },
        onFree: () => {
          if (this.#waiting.size > 0) this.wake();
        },
        onRedirect: () => {
          // The watchdog's probes end the avoidance, and it makes them only for several endpoints.
          if (this.watchdog !== null && this.size > 1) this.setSlow(connection, true);
        },
        onGone: (reason) => this.#gone(slot, connection, reason),
        onClosed: () => this.#leaving.delete(connection),
      },
    );
    slot.readyAtMs = null;
    slot.calls = 0;
    slot.connection = connection;
  }

  /** The new connection may lead to the same member, so it needs a good probe first. */
  #keepAside(connection: Connection, refusal: string | null): void {
    connection.isSlow = true;
    connection.refusal = refusal;
    this.watchdog?.wake();
  }

  #endReplicaWait(): void {
    if (this.#replicaTimer === 0) return;
    this.#options.platform.cancelTimer(this.#replicaTimer);
    this.#replicaTimer = 0;
    this.wake();
  }

  #emit(type: ConnectionEvent["type"], { endpoint, main }: Slot, reason = ""): void {
    if (main === null) this.#options.onEvent?.({ type, endpoint: endpoint.text, reason });
  }

  #gone(slot: Slot, connection: Connection, reason: string): void {
    this.guard?.remove(connection);
    if (this.#closed) return;
    slot.connection = null;
    if (reason !== REPLACED) {
      if (slot.lastError === "") this.#emit("disconnected", slot, reason);
      slot.lastError = reason;
    }
    if (slot.isReplica && slot.readyAtMs !== null) {
      slot.aside = connection.isSlow ? { refusal: connection.refusal } : null;
    }
    if (connection.liveCalls > 0) this.#leaving.add(connection);
    if (slot.main !== null) return this.#spareGone(slot, slot.main, reason);
    const nowMs = this.#options.platform.monotonicMs();
    // A completed handshake resets the backoff, as in gRPC. Otherwise a long delay shortens the
    // next connection's life, and a rolling restart can leave the client with no connection.
    if (slot.readyAtMs !== null) {
      slot.failures = nowMs - slot.readyAtMs > GOOD_AFTER_MS ? 0 : Math.min(slot.failures, 1);
    }
    const base = RECONNECT_FIRST_MS * RECONNECT_GROWTH ** (slot.failures - 1);
    const jitter = 1 + RECONNECT_JITTER * (2 * this.#options.platform.random() - 1);
    const delayMs = slot.failures === 0 ? 0 : Math.min(base, RECONNECT_MAX_MS) * jitter;
    slot.failures++;
    slot.timer = this.#options.platform.startTimer(delayMs, () => this.#connect(slot));
    if (this.#slots.every((each) => !each.isReplica || each.failures > 0)) this.#endReplicaWait();
  }

  /** Resumes waiting calls in FIFO order while a main connection, or a new spare, has capacity. */
  wake(hasNewSpare = false): void {
    for (const [callback, method] of this.#waiting) {
      if (!hasNewSpare && !this.#slots.some((slot) => slot.connection?.ready === true)) return;
      if (!this.#slots.some((slot) => this.#takes(slot, method))) continue;
      this.#waiting.delete(callback);
      callback(null);
    }
  }
}
