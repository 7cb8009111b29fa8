// When a call that requires a leader hears "no leader". Both limits count from the last contact
// with a leader, and are the latest times at which etcd gives that answer.
//
//   election timeouts without contact:   0 ......... 2 .................. 5 ..........
//   a new call                           waits       is refused           is refused
//   a new stream that may be resumed     waits       waits                is refused
//   an open stream                       stays       stays                is ended

import type { Clock } from "../platform/clock.ts";
import { POLL_MS, pollUntil } from "../platform/sched/retry.ts";
import type { Wait } from "../rpc/call.ts";
import { WIRE_ERRORS, type WireError } from "../rpc/errors.ts";

/** etcd forgets its leader when Raft's random timer fires, after at most two election timeouts. */
const CALL_TIMEOUTS = 2;
/** etcd then ends streams at the third check without a leader, and checks once per timeout. */
const STREAM_TIMEOUTS = CALL_TIMEOUTS + 3;

/** The columns of the table above, and "led" while there is a leader. */
type Phase = "led" | "electing" | "grace" | "absent";

/**
 * Distinguishes an election from a partition, for the calls that require a leader. It counts ticks,
 * so a pause of this process ends no stream.
 */
export class LeaderAbsence {
  readonly #clock: Clock;
  readonly #electionTicks: number;
  readonly #hasLeader: () => boolean;
  /** Resumes each call that waits for a leader, in the order of arrival. */
  #waiting: Set<() => void> | null = null;
  /** Ticks since the last contact with a leader. */
  #absentTicks: number;

  constructor(clock: Clock, electionTicks: number, hasLeader: () => boolean) {
    this.#clock = clock;
    this.#electionTicks = electionTicks;
    this.#hasLeader = hasLeader;
    // A new service has seen no election, but may have taken over the streams of its predecessor.
    this.#absentTicks = CALL_TIMEOUTS * electionTicks;
  }

  /** False while calls that require a leader run like all others. */
  get affectsCalls(): boolean {
    return this.#waiting !== null || !this.#hasLeader();
  }

  /**
   * What happens to a new call that requires a leader, while `affectsCalls`. `mayBeResumed` is true
   * for a stream that may continue one which a member has redirected. It gets the time that the
   * earlier stream would have had.
   */
  verdict(mayBeResumed: boolean): WireError | Wait {
    const phase = this.#phase();
    const isRefused = phase === "absent" || (phase === "grace" && !mayBeResumed);
    // Even with a leader, a new call must not overtake the calls of its connection that still wait.
    return isRefused ? WIRE_ERRORS.noLeader : this.#wait;
  }

  /**
   * Call once per tick, with the ticks for which the leader has been silent. Returns true once per
   * election timeout while the leader has been absent for so long that streams must end.
   */
  tick(silentTicks: number): boolean {
    this.#absentTicks = this.#hasLeader() ? silentTicks : this.#absentTicks + 1;
    return this.#phase() === "absent" && this.#absentTicks % this.#electionTicks === 0;
  }

  #phase(): Phase {
    if (this.#hasLeader()) return "led";
    const timeouts = this.#absentTicks / this.#electionTicks;
    if (timeouts < CALL_TIMEOUTS) return "electing";
    return timeouts < STREAM_TIMEOUTS ? "grace" : "absent";
  }

  readonly #wait: Wait = (resume) => {
    const waiting = this.#waiting ?? this.#beginWaiting();
    waiting.add(resume);
    return () => void waiting.delete(resume);
  };

  /** All waiting calls get a new verdict in the next phase. */
  #beginWaiting(): Set<() => void> {
    const waiting = new Set<() => void>();
    this.#waiting = waiting;
    const phase = this.#phase();
    const isOver = (): boolean => this.#phase() !== phase;
    const resumeAll = (): void => {
      this.#waiting = null;
      for (const resume of waiting) resume();
    };
    this.#clock.defer(() => pollUntil(this.#clock, POLL_MS.leader, isOver, resumeAll));
    return waiting;
  }
}
