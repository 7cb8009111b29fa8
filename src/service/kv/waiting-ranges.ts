import { ByteWriter } from "../../base/byte-writer.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import type { Scheduler, StepOutcome } from "../../platform/sched/scheduler.ts";
import type { KeyConsensus } from "../consensus.ts";
import type { PendingReads } from "../reads.ts";
import type { CallId } from "../../rpc/rpc.ts";

/** Replies between two clock reads: about 0.25 ms of work. */
const STEP_ANSWERS = 32;

/** Memory of a waiting range, excluding its request. */
const RANGE_BYTES = 64;

/** Ranges that wait for the same ReadIndex round. */
interface Batch {
  readonly round: number;
  readonly callIds: CallId[];
  /** The concatenated requests. `ends` has the end offset of each. */
  readonly requests: ByteWriter;
  readonly ends: number[];
  /** Number of requests answered so far. */
  done: number;
}

export interface WaitingRangesOptions {
  /** A cancelled range stays charged until its batch ends, because its bytes stay in the batch. */
  readonly memory: MemoryAccount;
  readonly consensus: KeyConsensus;
  readonly reads: PendingReads<"keys">;
  readonly scheduler: Scheduler;
  /** False once a call has ended. */
  readonly isLive: (callId: CallId) => boolean;
  /** Answers the request `bytes[start, end)`; the bytes are lent. */
  readonly answer: (callId: CallId, bytes: Uint8Array, start: number, end: number) => void;
  /** Called after each series of `answer` calls, so that `answer` can batch its work. */
  readonly afterAnswers: () => void;
  /** The read was not confirmed in time. */
  readonly fail: (callId: CallId) => void;
}

/**
 * Ranges that wait for a read index, as nearly all do in a cluster. They stay encoded: a round may
 * have hundreds, and allocating objects for each would cost more than answering it.
 */
export class WaitingRanges {
  readonly #options: WaitingRangesOptions;
  /** Batches that are not finished; the last one may still grow. */
  readonly #batches = new Set<Batch>();
  #last: Batch | null = null;

  constructor(options: WaitingRangesOptions) {
    this.#options = options;
  }

  /** Queues a copy of the validated request `bytes[start, end)`. False if memory is short. */
  add(callId: CallId, bytes: Uint8Array, start: number, end: number): boolean {
    if (!this.#options.memory.tryTake(RANGE_BYTES + end - start)) return false;
    const round = this.#options.consensus.readIndex();
    const batch = this.#last?.round === round ? this.#last : this.#begin(round);
    batch.callIds.push(callId);
    batch.requests.raw(bytes, start, end);
    batch.ends.push(batch.requests.length);
    return true;
  }

  /** The calls that are not answered yet. Some may have been cancelled. */
  callIds(): CallId[] {
    return [...this.#batches].flatMap(({ callIds, done }) => callIds.slice(done));
  }

  /**
   * Call once per tick to start a new batch. Without a leader the round does not advance, and new
   * ranges would otherwise time out together with the oldest one.
   */
  tick(): void {
    this.#last = null;
  }

  #begin(round: number): Batch {
    const requests = new ByteWriter();
    const batch: Batch = { round, callIds: [], requests, ends: [], done: 0 };
    this.#batches.add(batch);
    this.#last = batch;
    const { reads, answer, fail } = this.#options;
    reads.add(
      () => this.#work(batch, answer),
      () => this.#work(batch, fail),
    );
    return batch;
  }

  #work(batch: Batch, answer: WaitingRangesOptions["answer"]): void {
    // Close the batch. After a timeout, new ranges could otherwise still join its round.
    if (this.#last === batch) this.#last = null;
    while (this.#options.scheduler.hasTime("request")) {
      if (this.#step(batch, answer) === "done") return;
    }
    this.#options.scheduler.add({ step: () => this.#step(batch, answer) }, "request");
  }

  /** Answers some calls of the batch. */
  #step(batch: Batch, answer: WaitingRangesOptions["answer"]): StepOutcome {
    const { callIds, requests, ends } = batch;
    const end = Math.min(callIds.length, batch.done + STEP_ANSWERS);
    while (batch.done < end) {
      const at = batch.done;
      batch.done += 1;
      const callId = callIds[at]!;
      if (!this.#options.isLive(callId)) continue;
      answer(callId, requests.bytes, at === 0 ? 0 : ends[at - 1]!, ends[at]!);
    }
    this.#options.afterAnswers();
    if (end < callIds.length) return "again";
    this.#options.memory.release(RANGE_BYTES * callIds.length + requests.length);
    this.#batches.delete(batch);
    return "done";
  }
}
