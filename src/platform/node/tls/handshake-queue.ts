import type { Clock, TimerHandle } from "../../clock.ts";

/** Started handshakes hold OpenSSL's buffers, and their next messages can all arrive at once. */
export const STARTED_MAX = 256;
/** After this time a started handshake must give up its slot to a waiting one. */
export const STALLED_MS = 1000;

const OVERLOADED = "tls: too many handshakes in flight";

/** An accepted connection that is not established yet. */
export interface Pending {
  /** The remote IP address. */
  readonly host: string;
  /** Processes the ClientHello, which takes about a millisecond. */
  start(): void;
  /** Closes the connection, and must call `HandshakeQueue.remove`. */
  fail(reason: string): void;
}

/**
 * Admission control for incoming handshakes. One handshake starts per event-loop iteration, round
 * robin over remote hosts. This is no scheduler task, because Node does the cryptography after
 * `start` has returned, where a time slice cannot measure it.
 */
export class HandshakeQueue {
  readonly #clock: Clock;
  readonly #pendingMax: number;
  /** All connections by host, oldest first. */
  readonly #pending: ByHost = new Map();
  /** Connections whose ClientHello has arrived. The first host is served next. */
  readonly #ready: ByHost = new Map();
  /** Start times, oldest first. */
  readonly #started = new Map<Pending, number>();
  #size = 0;
  #isScheduled = false;
  #stallTimer: TimerHandle | null = null;

  constructor(clock: Clock, pendingMax: number) {
    this.#clock = clock;
    this.#pendingMax = pendingMax;
  }

  /** Adds a connection. Over the limit, the host with the most connections loses its oldest. */
  add(connection: Pending): void {
    addTo(this.#pending, connection);
    this.#size += 1;
    if (this.#size <= this.#pendingMax) return;
    const [oldest] = [...this.#pending.values()].reduce((a, b) => (b.size > a.size ? b : a));
    oldest!.fail(OVERLOADED);
  }

  /** Queues the call of `start`. */
  markReady(connection: Pending): void {
    addTo(this.#ready, connection);
    this.#schedule();
  }

  /** Forgets a connection that is established or closed. */
  remove(connection: Pending): void {
    if (removeFrom(this.#pending, connection)) this.#size -= 1;
    removeFrom(this.#ready, connection);
    this.#started.delete(connection);
    this.#schedule();
  }

  #schedule(): void {
    if (this.#stallTimer !== null) this.#clock.cancelTimer(this.#stallTimer);
    this.#stallTimer = null;
    if (this.#isScheduled || this.#ready.size === 0) return;
    this.#isScheduled = true;
    this.#clock.defer(() => this.#startNext());
  }

  #startNext(): void {
    this.#isScheduled = false;
    const [waiting] = this.#ready.values();
    if (waiting === undefined) return;
    if (this.#started.size >= STARTED_MAX) return this.#evictStalled();
    const next = waiting.values().next().value!;
    waiting.delete(next);
    this.#ready.delete(next.host);
    if (waiting.size > 0) this.#ready.set(next.host, waiting);
    this.#started.set(next, this.#clock.monotonicMs());
    this.#schedule();
    next.start();
  }

  #evictStalled(): void {
    const [oldest, startedMs] = this.#started.entries().next().value!;
    const leftMs = startedMs + STALLED_MS - this.#clock.monotonicMs();
    if (leftMs <= 0) oldest.fail(OVERLOADED);
    else this.#stallTimer = this.#clock.startTimer(Math.ceil(leftMs), () => this.#schedule());
  }
}

/** Invariant: no set is empty. */
type ByHost = Map<string, Set<Pending>>;

function addTo(groups: ByHost, connection: Pending): void {
  groups.set(connection.host, (groups.get(connection.host) ?? new Set<Pending>()).add(connection));
}

function removeFrom(groups: ByHost, connection: Pending): boolean {
  const group = groups.get(connection.host);
  if (group?.delete(connection) !== true) return false;
  if (group.size === 0) groups.delete(connection.host);
  return true;
}
