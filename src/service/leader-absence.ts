import type { Clock } from "../platform/clock.ts";
import { POLL_MS, pollUntil } from "../platform/sched/retry.ts";
import type { Wait } from "../rpc/call.ts";
import { WIRE_ERRORS, type WireError } from "../rpc/errors.ts";

/** Consecutive checks without a leader after which streams are ended (as in etcd). */
const MISSES_MAX = 3;
/**
 * After the leader is lost, new calls wait for a new one for up to this many election timeouts.
 * Raft's random timer can take that long. It decides if an early election fails because it needs
 * the vote of an etcd member.
 */
const WAIT_TIMEOUTS = 2;

/**
 * Distinguishes an election from a partition, for the calls that require a leader. During a short
 * absence of the leader, new calls wait and streams stay open.
 */
export class LeaderAbsence {
  readonly #clock: Clock;
  readonly #electionTimeoutMs: number;
  readonly #hasLeader: () => boolean;
  /** Resumes each call that waits for a leader, in the order of arrival. */
  #waiting: Set<() => void> | null = null;
  /** The last tick at which a leader was known, in monotonic ms. */
  #ledMs = Number.NEGATIVE_INFINITY;
  #checkedMs: number;
  #misses = 0;

  constructor(clock: Clock, electionTimeoutMs: number, hasLeader: () => boolean) {
    this.#clock = clock;
    this.#electionTimeoutMs = electionTimeoutMs;
    this.#hasLeader = hasLeader;
    this.#checkedMs = clock.monotonicMs();
  }

  /**
   * What happens now to a new call that requires a leader: null if it may run. It waits for some
   * time after the loss of the leader, and is refused from then on.
   */
  verdict(): WireError | Wait | null {
    // A new call must not overtake the calls of its connection that still wait.
    if (this.#waiting !== null || this.#isElecting()) return this.#wait;
    return this.#hasLeader() ? null : WIRE_ERRORS.noLeader;
  }

  /**
   * Call once per tick. It looks for a leader once per election timeout, and returns true at each
   * such check while the leader has been absent for so long that streams must end.
   */
  check(): boolean {
    const nowMs = this.#clock.monotonicMs();
    const hasLeader = this.#hasLeader();
    if (hasLeader) this.#ledMs = nowMs;
    if (nowMs - this.#checkedMs < this.#electionTimeoutMs) return false;
    this.#checkedMs = nowMs;
    this.#misses = hasLeader ? 0 : this.#misses + 1;
    return this.#misses >= MISSES_MAX;
  }

  #isElecting(): boolean {
    if (this.#hasLeader()) return false;
    return this.#clock.monotonicMs() - this.#ledMs < WAIT_TIMEOUTS * this.#electionTimeoutMs;
  }

  readonly #wait: Wait = (resume) => {
    const waiting = this.#waiting ?? this.#beginWaiting();
    waiting.add(resume);
    return () => void waiting.delete(resume);
  };

  #beginWaiting(): Set<() => void> {
    const waiting = new Set<() => void>();
    this.#waiting = waiting;
    const isOver = (): boolean => !this.#isElecting();
    const resumeAll = (): void => {
      this.#waiting = null;
      for (const resume of waiting) resume();
    };
    this.#clock.defer(() => pollUntil(this.#clock, POLL_MS.leader, isOver, resumeAll));
    return waiting;
  }
}
