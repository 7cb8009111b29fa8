// Reads of a group that do not end within a few steps.

import { Queue } from "../../base/queue.ts";
import type { Sliced } from "../../base/sliced.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Scheduler, Task } from "../../platform/sched/scheduler.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import { answerOf, READ_PAGE_BYTES, type ReadSize } from "../protocol/group-reader.ts";
import type { OnAnswer } from "./link.ts";

/** A read that needs no more steps than this does not wait for the long ones. */
const QUICK_STEPS = 3;
/** The reads that run side by side. Each may hold `LARGE_BYTES`. */
const RUNNING_MAX = 8;
/** More than a page needs. Only large sorts and the keys of large leases exceed it. */
const LARGE_BYTES = 3 * READ_PAGE_BYTES;

export interface LongReadsOptions {
  readonly clock: Clock;
  readonly scheduler: Scheduler;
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

  constructor(options: LongReadsOptions) {
    this.#options = options;
  }

  /** Answers at once if the read is short. */
  start(reading: Reading): void {
    const { client, onAnswer } = reading;
    const run = this.#begin(reading);
    for (let steps = 0; steps < QUICK_STEPS; steps += 1) {
      const next = run.steps.next();
      if (next.done === true) return onAnswer(next.value);
    }
    if (this.#reads.get(client)?.add(reading) === undefined) {
      this.#reads.set(client, new Set([reading]));
      if (this.#running.size < RUNNING_MAX) this.#running.push(run);
      else this.#waiting.push(client);
    }
    onAnswer(QUEUED);
    this.#options.scheduler.add(this);
  }

  /** Tells the coordinators to keep waiting. They would otherwise repeat the reads elsewhere. */
  tick(): void {
    for (const reads of this.#reads.values()) for (const { onAnswer } of reads) onAnswer(QUEUED);
  }

  step(deadlineMs: number): boolean {
    const { clock, memory } = this.#options;
    memory.set(this.#running.size * READ_PAGE_BYTES);
    const run = this.#running.shift();
    if (run === undefined) return true;
    const { reading, size } = run;
    let answer: pb.Answer | undefined;
    if (!reading.isCurrent() || clock.monotonicMs() >= reading.untilMs) answer = REFUSED;
    else if (size.bytes <= LARGE_BYTES || (this.#large ??= run) === run)
      answer = this.#advance(run, deadlineMs);
    if (this.#large === run && (answer !== undefined || size.bytes <= LARGE_BYTES))
      this.#large = null;
    if (answer === undefined) this.#running.push(run);
    else this.#finish(reading, answer);
    return false;
  }

  /** A turn is a time slice, because the steps of one read can cost far more than another's. */
  #advance({ steps, size }: Run, deadlineMs: number): pb.Answer | undefined {
    for (;;) {
      const answer = steps.next().value;
      if (answer !== undefined || size.bytes > LARGE_BYTES) return answer;
      if (this.#options.clock.monotonicMs() >= deadlineMs) return undefined;
    }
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
