// Reads of a group that do not end within a few steps.

import { type DiskReads, DiskWait } from "../../platform/disk-reads.ts";
import { Queue } from "../../base/queue.ts";
import type { Sliced } from "../../base/sliced.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Scheduler, StepOutcome, Task } from "../../platform/sched/scheduler.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import { answerOf, READ_PAGE_BYTES, type ReadSize } from "../protocol/group-reader.ts";
import type { OnAnswer } from "./link.ts";

/** A read that needs no more steps than this does not wait for the long ones. */
const QUICK_STEPS = 3;
/** The reads that run side by side. Each may hold `LARGE_BYTES`. */
const RUNNING_MAX = 8;
/** More than a page needs. Only large sorts and the keys of large leases exceed it. */
const LARGE_BYTES = 3 * READ_PAGE_BYTES;
/**
 * A read has a deadline, and a flood leaves background tasks only 2% of the time. So a turn lasts
 * for this part of the pause before it, up to a tenth of the default heartbeat interval.
 */
const TURN_FRACTION = 1 / 3;
const TURN_MS_MAX = 10;

export interface LongReadsOptions {
  readonly clock: Clock;
  readonly scheduler: Scheduler;
  readonly reads: DiskReads;
  readonly memory: MemoryAccount;
}

/** A read that a coordinator has asked for. */
export interface Reading {
  readonly client: string;
  /** Begins the read. It may be called again, and the earlier steps are then abandoned. */
  readonly begin: (size: ReadSize) => Sliced<pb.Answer>;
  readonly onAnswer: OnAnswer;
  /** Its client no longer waits after this time. */
  readonly untilMs: number;
  /** False once the replica was removed, or replaced by a Raft snapshot. */
  readonly isCurrent: () => boolean;
}

interface Run {
  readonly reading: Reading;
  readonly size: ReadSize;
  readonly steps: Sliced<pb.Answer>;
}

/**
 * Runs the oldest read of each client in the background. The clients take turns.
 *
 * Invariant: a read that waits holds only its request.
 * Invariant: at most one read takes steps while it holds more than `LARGE_BYTES`.
 */
export class LongReads implements Task {
  readonly #options: LongReadsOptions;
  /** The unanswered reads by client, oldest first. */
  readonly #reads = new Map<string, Set<Reading>>();
  readonly #running = new Queue<Run>();
  /** The clients that have reads, but none that runs. */
  readonly #waiting = new Queue<string>();
  #large: Run | null = null;
  /** Consecutive turns in which a read could only wait. After a whole round, the task sleeps. */
  #idleTurns = 0;
  /** The end of the last turn; Infinity while there are no reads. */
  #pausedAtMs = Infinity;

  constructor(options: LongReadsOptions) {
    this.#options = options;
  }

  /** Answers at once if the read is short. */
  start(reading: Reading): void {
    const { client, onAnswer } = reading;
    const run = this.#begin(reading);
    for (let steps = 0; steps < QUICK_STEPS; steps += 1) {
      const next = this.#options.reads.step(run.steps, client);
      if (next instanceof DiskWait) break;
      if (next.done === true) return onAnswer(next.value);
    }
    if (this.#reads.get(client)?.add(reading) === undefined) {
      this.#reads.set(client, new Set([reading]));
      if (this.#running.size < RUNNING_MAX) this.#running.push(run);
      else this.#waiting.push(client);
    }
    onAnswer(QUEUED);
    this.#wake();
  }

  /** Tells the coordinators to keep waiting. They would otherwise repeat the reads elsewhere. */
  tick(): void {
    for (const reads of this.#reads.values()) for (const { onAnswer } of reads) onAnswer(QUEUED);
    // A read that waits for the disk may no longer be wanted.
    if (this.#idleTurns > 0) this.#wake();
  }

  readonly #wake = (): void => {
    this.#idleTurns = 0;
    this.#options.scheduler.add(this);
  };

  /** A turn is measured in time, because the steps of one read can cost far more than another's. */
  step(deadlineMs: number, nowMs: number): StepOutcome {
    const run = this.#running.shift();
    if (run === undefined) return "done";
    const { reading, size } = run;
    const turnMs = Math.min(TURN_MS_MAX, (nowMs - this.#pausedAtMs) * TURN_FRACTION);
    const isWanted = reading.isCurrent() && nowMs < reading.untilMs;
    this.#idleTurns = isWanted ? this.#idleTurns + 1 : 0;
    const answer = isWanted ? this.#advance(run, Math.max(deadlineMs, nowMs + turnMs)) : REFUSED;
    const isLarge = answer === undefined && size.bytes > LARGE_BYTES;
    if (this.#large === run && !isLarge) this.#large = null;
    if (answer === undefined) this.#running.push(run);
    else this.#finish(reading, answer);
    this.#options.memory.set(this.#running.size * READ_PAGE_BYTES);
    if (this.#running.size === 0) this.#pausedAtMs = Infinity;
    return this.#idleTurns > this.#running.size ? "asleep" : "again";
  }

  #advance(run: Run, untilMs: number): pb.Answer | undefined {
    while (run.size.bytes <= LARGE_BYTES || (this.#large ??= run) === run) {
      const next = this.#options.reads.step(run.steps, run.reading.client);
      if (next instanceof DiskWait) {
        next.listen(this.#wake);
        break;
      }
      const answer = next.value;
      this.#idleTurns = 0;
      this.#pausedAtMs = this.#options.clock.monotonicMs();
      if (answer !== undefined || this.#pausedAtMs >= untilMs) return answer;
    }
    return undefined;
  }

  #begin(reading: Reading): Run {
    const size = { bytes: 0, bytesMax: this.#options.memory.capBytes };
    return { reading, size, steps: reading.begin(size) };
  }

  #finish(reading: Reading, answer: pb.Answer): void {
    const reads = this.#reads.get(reading.client)!;
    reads.delete(reading);
    if (reads.size > 0) this.#waiting.push(reading.client);
    else this.#reads.delete(reading.client);
    const client = this.#waiting.shift();
    if (client !== undefined) {
      const [oldest] = this.#reads.get(client)!;
      this.#running.push(this.#begin(oldest!));
    }
    reading.onAnswer(answer);
  }
}

const REFUSED = answerOf({ status: pb.AnswerStatus.REFUSED });
const QUEUED = answerOf({ status: pb.AnswerStatus.QUEUED });
