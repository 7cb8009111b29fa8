import { pauseAfterMs } from "../../../x509/handshake/metered-input.ts";
import type { Clock, TimerHandle } from "../../clock.ts";
import { RoundRobin } from "../../sched/round-robin.ts";

/** Started handshakes hold OpenSSL's buffers, and their next messages can all arrive at once. */
export const STARTED_MAX = 256;
/**
 * After this time a started handshake must give up its slot to a waiting host that has none. Hosts
 * that have one keep waiting: a busy machine with thousands of clients is slow with all of them.
 */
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
  readonly #pendingMax: () => number;
  /** All connections by host, oldest first. */
  readonly #pending: ByHost = new Map();
  /** Connections whose ClientHello has arrived. */
  readonly #ready = new RoundRobin<Pending>();
  /** Started handshakes whose input waits, and the work on that input. */
  readonly #turns = new RoundRobin<Pending>();
  readonly #work = new Map<Pending, () => void>();
  #isTurnDue = false;
  /** Start times, moved forward by the waits for a turn, which are not the client's fault. */
  readonly #started = new Map<Pending, number>();
  #size = 0;
  #isScheduled = false;
  #stallTimer: TimerHandle | null = null;

  constructor(clock: Clock, pendingMax: () => number) {
    this.#clock = clock;
    this.#pendingMax = pendingMax;
  }

  /** Adds a connection. Over the limit, the host with the most connections loses its oldest. */
  add(connection: Pending): void {
    addTo(this.#pending, connection);
    this.#size += 1;
    for (let excess = this.#size - this.#pendingMax(); excess > 0; excess--) {
      const [oldest] = [...this.#pending.values()].reduce((a, b) => (b.size > a.size ? b : a));
      oldest!.fail(OVERLOADED);
    }
  }

  /** Queues the call of `start`. */
  markReady(connection: Pending): void {
    this.#ready.add([connection.host], connection);
    this.#schedule();
  }

  /**
   * Queues work on the certificates of a started handshake, which has no other work queued. Hosts
   * take turns, and long work gets at most half of the time.
   */
  takeTurn(connection: Pending, work: () => void): void {
    this.#turns.add([connection.host], connection);
    const queuedMs = this.#clock.monotonicMs();
    this.#work.set(connection, () => {
      const startedMs = this.#started.get(connection);
      const waitedMs = this.#clock.monotonicMs() - queuedMs;
      if (startedMs !== undefined) this.#started.set(connection, startedMs + waitedMs);
      work();
      this.#schedule();
    });
    if (!this.#isTurnDue) this.#clock.defer(this.#nextTurn);
    this.#isTurnDue = true;
  }

  /** Forgets a connection that is established or closed. */
  remove(connection: Pending): void {
    if (removeFrom(this.#pending, connection)) this.#size -= 1;
    this.#ready.delete([connection.host], connection);
    if (this.#work.delete(connection)) this.#turns.delete([connection.host], connection);
    this.#started.delete(connection);
    this.#schedule();
  }

  readonly #nextTurn = (): void => {
    this.#isTurnDue = this.#turns.size > 0;
    if (!this.#isTurnDue) return;
    const next = this.#turns.take();
    const startMs = this.#clock.monotonicMs();
    this.#work.get(next)!();
    this.#work.delete(next);
    const pauseMs = pauseAfterMs(Math.ceil(this.#clock.monotonicMs() - startMs));
    if (pauseMs === 0) this.#clock.defer(this.#nextTurn);
    else this.#clock.startTimer(pauseMs, this.#nextTurn);
  };

  #schedule(): void {
    if (this.#stallTimer !== null) this.#clock.cancelTimer(this.#stallTimer);
    this.#stallTimer = null;
    if (this.#isScheduled || this.#ready.size === 0) return;
    this.#isScheduled = true;
    this.#clock.defer(() => this.#startNext());
  }

  #startNext(): void {
    this.#isScheduled = false;
    if (this.#ready.size === 0) return;
    if (this.#started.size >= STARTED_MAX) return this.#evictStalled();
    const next = this.#ready.take();
    this.#started.set(next, this.#clock.monotonicMs());
    this.#schedule();
    next.start();
  }

  /** The host with the most started handshakes loses its oldest; see `STALLED_MS`. */
  #evictStalled(): void {
    const byHost = Map.groupBy(this.#started, ([{ host }]) => host);
    const waitingWithSlot = byHost.keys().reduce((sum, host) => sum + this.#ready.sizeOf(host), 0);
    if (waitingWithSlot === this.#ready.size) return;
    const heaviest = byHost.values().reduce((a, b) => (b.length > a.length ? b : a));
    const awaited = heaviest.find(([connection]) => !this.#work.has(connection));
    // All of them wait for their turn, and each turn calls this again.
    if (awaited === undefined) return;
    const [oldest, startedMs] = awaited;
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
