import type { Clock } from "../platform/clock.ts";
import type { Consensus, Scope } from "./consensus.ts";
import { type CallId, type ReplySink, rethrow } from "../rpc/rpc.ts";

interface PendingRead {
  /** null for reads that belong to no single call. */
  readonly callId: CallId | null;
  readonly run: () => void;
  readonly fail: () => void;
  readonly startedMs: number;
  /** The read is ready when this ReadIndex round, or a later one, completes. */
  readonly round: number;
}

/** Linearizable reads that wait for their read index. */
export class PendingReads<S extends Scope = Scope> {
  readonly scope: S;
  readonly #consensus: Consensus;
  readonly #clock: Clock;
  readonly #fault: ReplySink["fault"];
  /** By their own number, oldest first. */
  readonly #reads = new Map<number, PendingRead>();
  readonly #numbers = new Map<CallId, number>();
  #lastNumber = 0;
  /** Reads so far that `expire` has failed. */
  expired = 0;
  /** When the read that is being run or failed began to wait; Infinity outside of that. */
  runningSinceMs = Number.POSITIVE_INFINITY;

  constructor(consensus: Consensus<S>, clock: Clock, fault: ReplySink["fault"] = rethrow) {
    this.scope = consensus.scope;
    this.#fault = fault;
    this.#consensus = consensus;
    this.#clock = clock;
  }

  /** Reads that wait. */
  get size(): number {
    return this.#reads.size;
  }

  /** The calls that wait. */
  callIds(): Iterable<CallId> {
    return this.#numbers.keys();
  }

  /**
   * Calls `run` once the applied state has everything that was acknowledged before now, or `fail`
   * when that takes too long. `callId` is the call that waits, so that `cancel` finds it. Returns
   * the round that the read waits for; reads that wait for the same round can share the work.
   */
  add(run: () => void, fail: () => void, callId: CallId | null = null): number {
    const round = this.#consensus.readIndex();
    this.#lastNumber += 1;
    const startedMs = this.#clock.monotonicMs();
    this.#reads.set(this.#lastNumber, { callId, run, fail, startedMs, round });
    if (callId !== null) this.#numbers.set(callId, this.#lastNumber);
    return round;
  }

  /** The applied state answers all reads that wait for `round` or an earlier one. */
  readable(round: number): void {
    for (const [number, read] of this.#reads) {
      if (read.round > round) return;
      this.#remove(number, read);
      this.#call(read.run, read);
    }
  }

  /** Drops the read of a cancelled call. */
  cancel(callId: CallId): void {
    const number = this.#numbers.get(callId);
    if (number !== undefined) this.#remove(number, this.#reads.get(number)!);
  }

  /** Fails what began before `beforeMs`. */
  expire(beforeMs: number): void {
    for (const [number, read] of this.#reads) {
      if (read.startedMs >= beforeMs) return;
      this.#remove(number, read);
      this.expired += 1;
      this.#call(read.fail, read);
    }
  }

  #call(callback: () => void, { startedMs, callId }: PendingRead): void {
    this.runningSinceMs = startedMs;
    try {
      callback();
    } catch (error) {
      if (callId === null) throw error;
      this.#fault(callId, error);
    }
    this.runningSinceMs = Number.POSITIVE_INFINITY;
  }

  #remove(number: number, { callId }: PendingRead): void {
    this.#reads.delete(number);
    if (callId !== null) this.#numbers.delete(callId);
  }
}
