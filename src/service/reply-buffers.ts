import { type DiskReads, DiskWait } from "../platform/disk-reads.ts";
import { Queue } from "../base/queue.ts";
import type { MemoryAccount, MemoryBudget } from "../platform/sched/memory-budget.ts";
import type { Scheduler, StepOutcome, Task } from "../platform/sched/scheduler.ts";
import type { ByteSource } from "../rpc/rpc.ts";
import type { ReadView } from "../state/mvcc/store/store.ts";
import { isPageDamage } from "../storage/bolt/pages/error.ts";

/** Bytes copied in one step, well within a time slice. */
const PIECE_BYTES = 64 * 1024;

/**
 * Keeps slow clients from delaying compaction. A large message is read from the store as the client
 * takes it, under a view. When a compaction waits for that view, the rest of the message is copied
 * to memory and the view is closed. If the rest does not fit, the compaction keeps waiting.
 */
export class ReplyBuffers {
  readonly scheduler: Scheduler;
  readonly memory: MemoryAccount;
  readonly reads: DiskReads;

  constructor(scheduler: Scheduler, budget: MemoryBudget, reads: DiskReads) {
    this.reads = reads;
    this.scheduler = scheduler;
    this.memory = budget.account("replyBuffers");
  }

  /** Wraps a message of `totalBytes`. From now on a compaction may close `view`. */
  wrap(source: ByteSource, totalBytes: number, view: ReadView): ByteSource {
    const buffered = new BufferedSource(this, source, totalBytes, view);
    view.onCompactionWaiting = () => buffered.startBuffering();
    return buffered;
  }
}

/** Invariant: the unsent part of the message is `#pieces` from `#pieceAt` on, then `#source`. */
class BufferedSource implements ByteSource, Task {
  readonly #buffers: ReplyBuffers;
  readonly #source: ByteSource;
  readonly #view: ReadView;
  /** Bytes that `#source` has yet to produce. */
  #sourceBytes: number;
  /** Null until buffering starts. */
  #pieces: Queue<Uint8Array> | null = null;
  #pieceAt = 0;
  #reservedBytes = 0;
  /** The error of a damaged page that has stopped the buffering. The next `read` throws it. */
  #damage: Error | null = null;

  constructor(buffers: ReplyBuffers, source: ByteSource, totalBytes: number, view: ReadView) {
    this.#buffers = buffers;
    this.#source = source;
    this.#sourceBytes = totalBytes;
    this.#view = view;
  }

  get failure(): ByteSource["failure"] {
    return this.#source.failure;
  }

  repeat(): void {
    this.#sourceBytes *= 2;
    this.#source.repeat!();
  }

  read(into: Uint8Array, at: number, maxBytes: number): number {
    if (this.#damage !== null) throw this.#damage;
    const piece = this.#pieces?.peek();
    if (piece === undefined) return this.#readSource(into, at, maxBytes);
    const part = piece.subarray(this.#pieceAt, this.#pieceAt + maxBytes);
    into.set(part, at);
    this.#pieceAt += part.length;
    if (this.#pieceAt === piece.length) {
      this.#pieces!.shift();
      this.#pieceAt = 0;
    }
    return part.length;
  }

  release(): void {
    this.#buffers.memory.release(this.#reservedBytes);
    this.#reservedBytes = this.#sourceBytes = 0;
    this.#pieces?.clear();
    this.#source.release();
  }

  /** Returns false if the rest of the message does not fit in memory now. */
  startBuffering(): boolean {
    if (this.#pieces !== null) return true;
    const { memory, scheduler } = this.#buffers;
    // Not `tryTake`, which would admit a single message of any size.
    if (memory.usedBytes + this.#sourceBytes > memory.limitBytes) return false;
    this.#reservedBytes = this.#sourceBytes;
    memory.take(this.#reservedBytes);
    this.#pieces = new Queue();
    scheduler.add(this);
    return true;
  }

  step(): StepOutcome {
    const piece = new Uint8Array(Math.min(PIECE_BYTES, this.#sourceBytes));
    const count = this.#buffers.reads.attempt(() => this.#readSource(piece, 0, piece.length));
    if (count instanceof DiskWait) return count;
    if (count > 0) this.#pieces!.push(count === piece.length ? piece : piece.slice(0, count));
    if (this.#sourceBytes > 0) return "again";
    this.#view.close();
    return "done";
  }

  onError(error: unknown): void {
    if (!isPageDamage(error)) throw error;
    this.#damage = error;
    this.#view.close();
  }

  /** Returns -1 once the source has ended, failed or been released. */
  #readSource(into: Uint8Array, at: number, maxBytes: number): number {
    if (this.#sourceBytes === 0) return -1;
    const count = this.#source.read(into, at, maxBytes);
    this.#sourceBytes = count < 0 ? 0 : this.#sourceBytes - count;
    return count;
  }
}
