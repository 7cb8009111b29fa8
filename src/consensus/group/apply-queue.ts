import { assert } from "../../base/assert.ts";
import type { Clock } from "../../platform/clock.ts";
import { POLL_MS } from "../../platform/sched/retry.ts";
import {
  type Scheduler,
  SLICE_MS,
  type StepOutcome,
  type Task,
} from "../../platform/sched/scheduler.ts";
import type { Message } from "../../raft/message.ts";
import type { Entry } from "../../raft/types.ts";
import type { StateMachine } from "../state-machine.ts";

/** An entry that takes longer counts as slow (etcd's default). */
const SLOW_MS = 100;

const NO_RESPONSES: readonly Message[] = [];

export interface ApplyQueueOptions {
  readonly clock: Clock;
  readonly scheduler: Scheduler;
  readonly stateMachine: StateMachine;
  /**
   * Returns false while `entry` must wait for the disk before it is applied. The queue's owner then
   * calls `run` after each sync.
   */
  readonly mayApply: (entry: Entry) => boolean;
  /** Gets each entry after the state machine has applied it. */
  readonly onApplied: (entry: Entry) => void;
  /** The last entry that the state has at the start. */
  readonly applied: { readonly index: number; readonly term: number };
  /** Called from the scheduler when apply can continue. */
  readonly onMore: () => void;
}

/** Committed entries that wait to be applied, which happens a slice at a time. */
export class ApplyQueue implements Task {
  readonly #options: ApplyQueueOptions;
  readonly #queue: Message[] = [];
  /** How many entries of the first message are applied. */
  #done = 0;
  #responses: Message[] = [];
  #isWaiting = false;
  #isStopped = false;
  /** The last applied entry. */
  index: number;
  term: number;
  /** The number of slow entries. Time spent waiting for the database counts. */
  slowApplies = 0;
  /** When the entry after `#timedIndex` became next to apply, monotonic ms; Infinity while idle. */
  #sinceMs = Number.POSITIVE_INFINITY;
  #timedIndex = -1;

  constructor(options: ApplyQueueOptions) {
    this.#options = options;
    this.index = options.applied.index;
    this.term = options.applied.term;
  }

  /** Queues a MsgStorageApply. */
  add(work: Message): void {
    this.#queue.push(work);
  }

  /** Responses to the Raft core for messages that are applied. */
  takeResponses(): readonly Message[] {
    if (this.#responses.length === 0) return NO_RESPONSES;
    const responses = this.#responses;
    this.#responses = [];
    return responses;
  }

  /** Applies entries for one time slice. `onMore` is called later if some are left. */
  run(): void {
    const queue = this.#queue;
    if (this.#isWaiting || !this.#hasNext()) return;
    const { clock, scheduler, stateMachine } = this.#options;
    const deadlineMs = this.#noteTime() + SLICE_MS.apply;
    while (this.#hasNext() && this.#applySlice(queue[0]!)) {
      if (this.#noteTime() >= deadlineMs) break;
    }
    if (!this.#hasNext()) {
      this.#sinceMs = Number.POSITIVE_INFINITY;
      this.#timedIndex = -1;
      return;
    }
    this.#isWaiting = true;
    if (stateMachine.wait) stateMachine.wait.listen(() => scheduler.add(this, "apply"));
    else if (stateMachine.isBlocked) clock.startTimer(POLL_MS.disk, () => this.step());
    else scheduler.add(this, "apply");
  }

  #hasNext(): boolean {
    const work = this.#queue[0];
    return work !== undefined && this.#options.mayApply(work.entries[this.#done]!);
  }

  /** Nothing more is applied. */
  stop(): void {
    this.#isStopped = true;
  }

  /** Returns the current time. Counts a slow apply if the latest progress took too long. */
  #noteTime(): number {
    const nowMs = this.#options.clock.monotonicMs();
    if (this.index !== this.#timedIndex) {
      if (nowMs - this.#sinceMs > SLOW_MS) this.slowApplies += 1;
      this.#sinceMs = nowMs;
      this.#timedIndex = this.index;
    }
    return nowMs;
  }

  step(): StepOutcome {
    this.#isWaiting = false;
    if (!this.#isStopped) this.#options.onMore();
    return "done";
  }

  /** True when all of `work` is applied, and it is off the queue. */
  #applySlice({ entries, responses }: Message): boolean {
    assert(entries[this.#done]!.index === this.index + 1, "apply: an entry is out of order");
    const count = this.#options.stateMachine.apply(entries, this.#done, this.#options.mayApply);
    if (count === 0) return false;
    for (let at = 0; at < count; at += 1) this.#options.onApplied(entries[this.#done + at]!);
    this.#done += count;
    const { index, term } = entries[this.#done - 1]!;
    this.index = index;
    this.term = term;
    if (this.#done < entries.length) return false;
    this.#done = 0;
    this.#queue.shift();
    for (const response of responses) this.#responses.push(response);
    return true;
  }
}
