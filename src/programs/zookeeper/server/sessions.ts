// Decides when a session is disconnected, and when it expires. T is the session's timeout.
//
// Invariant: a client knows that it is disconnected before its session expires.
// - A client gives up a connection after 2T/3 without input.
// - An instance sends nothing once its last confirmation is T/3 old. So T after the instance's
//   key has gone, all its clients have given up, and the janitor may end their sessions.
// - An instance that gets its key back first disconnects the sessions for which that has taken
//   more than T/3. The janitor cannot have seen the key missing for the T of any other session.
// - An instance ends a session of its own only 2T/3 after it has last sent something. Output
//   that the socket has not taken counts as being sent until the connection is closed. A client
//   that is still receiving from a buffer notices that within two pings.
//
// Invariant: a silent session ends once the cluster has been there for T.
// - It ends up to 2T/3 later if its socket was congested, because of the rule above.
// - Its timer stands still during an outage, in which no client could resume a session.
// - Events for a client that has missed its ping are held back, so they do not delay the expiry.

import type { SessionRecord, ZkMachine } from "../state/machine.ts";
import type { Proposal } from "../store/appender.ts";
import type { Confirmation } from "../store/follower.ts";

/** Allows for the travel time of the last reply. ZooKeeper's ticks add up to 2 s. */
export const EXPIRY_GRACE_MS = 500;

/** A client pings after a third of its timeout. This allows for its timer and the travel time. */
const PING_GRACE_MS = 250;

/** What the sessions need to know of a confirmation. */
export type Presence = Pick<Confirmation, "startMs" | "zxidBound" | "instances">;

/** The activity of a session at one fence. Its connection updates the times, in monotonic ms. */
export interface SessionTimer {
  readonly fence: number;
  /** The client's host, or "" if the session has had no connection here. */
  readonly host: string;
  /** When the client was last heard, plus the time of the outages since then. */
  heardMs: number;
  sentMs: number;
  /** Closes the connection; null if there is none. */
  disconnect: (() => void) | null;
  isExpiring: boolean;
}

/** How long a client with this session timeout waits for input before it gives up a connection. */
export function patienceMs(timeoutMs: number): number {
  return (2 * timeoutMs) / 3;
}

/** A client may send no ping while it waits for an answer, so its ping is due only from now on. */
export function noteAnswer(timer: SessionTimer, timeoutMs: number, nowMs: number): void {
  timer.heardMs = Math.max(timer.heardMs, nowMs - timeoutMs / 3);
}

/** True if no event should be sent to a session's client until it is heard again. */
export function isOverdue({ heardMs }: SessionTimer, timeoutMs: number, nowMs: number): boolean {
  return nowMs - heardMs > timeoutMs / 3 + PING_GRACE_MS;
}

/** The timers of the sessions that belong to this instance, or to one that has vanished. */
export class ZkSessions {
  /** The last confirmation. */
  presence: Presence = { startMs: -Infinity, zxidBound: 0, instances: [] };
  readonly #machine: ZkMachine;
  readonly #instance: string;
  readonly #propose: (proposal: Proposal) => void;
  readonly #timers = new Map<number, SessionTimer>();
  readonly #countByHost = new Map<string, number>();
  /** The zxid of the last batch of each instance, until a sweep has seen it confirmed. */
  readonly #writers = new Map<string, number>();

  constructor(machine: ZkMachine, instance: string, propose: (proposal: Proposal) => void) {
    this.#machine = machine;
    this.#instance = instance;
    this.#propose = propose;
  }

  /** True if the instance may send something to a session with this timeout. */
  mayServe(timeoutMs: number, nowMs: number): boolean {
    return nowMs - this.presence.startMs <= timeoutMs / 3;
  }

  /** The sessions of a client host at this instance, including those without a connection. */
  countOf(host: string): number {
    return this.#countByHost.get(host) ?? 0;
  }

  /** Starts the timer of a session that has a new fence, and disconnects its old connection. */
  track({ id, fence }: SessionRecord, host: string, nowMs: number): SessionTimer {
    this.onChanged(id);
    const timer: SessionTimer = {
      fence,
      host,
      heardMs: nowMs,
      sentMs: nowMs,
      disconnect: null,
      isExpiring: false,
    };
    this.#timers.set(id, timer);
    this.#countByHost.set(host, this.countOf(host) + 1);
    return timer;
  }

  /** Disconnects and forgets a session if it has moved or ended. */
  onChanged(id: number): void {
    if (this.#timers.get(id)?.fence !== this.#machine.sessions.get(id)?.fence) this.#forget(id);
  }

  /** Call it for each batch. Its instance had a key then, even if no confirmation shows that. */
  onBatch(instance: string, zxid: number): void {
    this.#writers.set(instance, zxid);
  }

  /** Takes an outage that has just ended out of all timers. Call it before setting `presence`. */
  excuse(outageMs: number, nowMs: number): void {
    for (const timer of this.#timers.values()) {
      timer.heardMs = Math.min(timer.heardMs + outageMs, nowMs);
    }
  }

  /** Checks all sessions. Call it several times within a third of the shortest timeout. */
  sweep(nowMs: number): void {
    // Only confirmed time counts, because the time since then may turn out to be an outage.
    const { instances, zxidBound, startMs: confirmedMs } = this.presence;
    for (const session of this.#machine.sessions.values()) {
      const { id, timeoutMs, instance } = session;
      const isOwn = instance === this.#instance;
      if (!isOwn && !this.#isOrphan(session)) {
        this.#forget(id);
        continue;
      }
      const timer = this.#timers.get(id) ?? this.track(session, "", nowMs);
      if (!this.mayServe(timeoutMs, nowMs)) timer.disconnect?.();
      if (confirmedMs - timer.heardMs <= timeoutMs) continue;
      timer.disconnect?.();
      const dueMs = Math.max(timer.heardMs + timeoutMs, timer.sentMs + patienceMs(timeoutMs));
      if (confirmedMs <= dueMs + EXPIRY_GRACE_MS || timer.isExpiring) continue;
      if (isOwn || instances[0] === this.#instance) this.#expire(id, timer);
    }
    for (const [instance, zxid] of this.#writers) {
      if (zxid < zxidBound) this.#writers.delete(instance);
    }
  }

  #isOrphan({ instance, fence }: SessionRecord): boolean {
    const { instances, zxidBound } = this.presence;
    // An instance that has joined or returned since the confirmation is not listed in it.
    return fence < zxidBound && !instances.includes(instance) && !this.#writers.has(instance);
  }

  #forget(id: number): void {
    const timer = this.#timers.get(id);
    if (timer === undefined) return;
    this.#timers.delete(id);
    const count = this.countOf(timer.host) - 1;
    if (count === 0) this.#countByHost.delete(timer.host);
    else this.#countByHost.set(timer.host, count);
    timer.disconnect?.();
  }

  #expire(session: number, timer: SessionTimer): void {
    timer.isExpiring = true;
    this.#propose({
      entry: { type: "expire", session, fence: timer.fence },
      // This matters only if the cluster refuses writes. The client cannot resume then either.
      done: () => {
        timer.isExpiring = false;
        timer.heardMs = this.presence.startMs;
      },
    });
  }
}
