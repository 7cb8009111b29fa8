// Reads of a group that do not end within a few steps.

import { Queue } from "../../base/queue.ts";
import type { Sliced } from "../../base/sliced.ts";
import type { Clock } from "../../platform/clock.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import type { Scheduler, Task } from "../../platform/sched/scheduler.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import { STEP_BYTES } from "../../state/kv/steps.ts";
import { answerOf } from "../protocol/group-reader.ts";
import type { OnAnswer } from "./link.ts";

/** A read that needs no more steps than this does not wait for the long ones. */
const QUICK_STEPS = 3;
/** What a read may hold after those steps. */
const WAITING_BYTES = QUICK_STEPS * STEP_BYTES;

export interface LongReadsOptions {
  readonly clock: Clock;
  readonly scheduler: Scheduler;
  readonly memory: MemoryAccount;
}

/** A read in progress. */
export interface Reading {
  readonly steps: Sliced<pb.Answer>;
  readonly onAnswer: OnAnswer;
  /** Its client no longer waits after this time. */
  readonly untilMs: number;
  /** False once the replica was removed, or replaced by a Raft snapshot. */
  readonly isCurrent: () => boolean;
}

/** Runs one read at a time in the background, so only one answer is large. */
export class LongReads implements Task {
  readonly #options: LongReadsOptions;
  readonly #queue = new Queue<Reading>();
  /** The same reads, for `tick`. */
  readonly #waiting = new Set<Reading>();

  constructor(options: LongReadsOptions) {
    this.#options = options;
  }

  /** Answers at once if the read is short. Refuses a long one if memory is short. */
  start(reading: Reading): void {
    const { memory, scheduler } = this.#options;
    for (let steps = 0; steps < QUICK_STEPS; steps += 1) {
      const next = reading.steps.next();
      if (next.done === true) return reading.onAnswer(next.value);
    }
    if (!memory.tryTake(WAITING_BYTES)) return reading.onAnswer(REFUSED);
    this.#queue.push(reading);
    this.#waiting.add(reading);
    reading.onAnswer(QUEUED);
    scheduler.add(this);
  }

  /** Tells the coordinators to keep waiting. They would otherwise repeat the reads elsewhere. */
  tick(): void {
    for (const { onAnswer } of this.#waiting) onAnswer(QUEUED);
  }

  step(): boolean {
    const { clock, memory } = this.#options;
    const reading = this.#queue.peek();
    if (reading === undefined) return true;
    const isWanted = reading.isCurrent() && clock.monotonicMs() < reading.untilMs;
    const answer = isWanted ? reading.steps.next().value : REFUSED;
    if (answer === undefined) return false;
    this.#waiting.delete(this.#queue.shift()!);
    memory.release(WAITING_BYTES);
    reading.onAnswer(answer);
    return false;
  }
}

const REFUSED = answerOf({ status: pb.AnswerStatus.REFUSED });
const QUEUED = answerOf({ status: pb.AnswerStatus.QUEUED });
