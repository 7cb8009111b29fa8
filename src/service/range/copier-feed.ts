import { copyBytes } from "../../base/byte-writer.ts";
import { writeVarint } from "../../base/varint.ts";
import { type EntryWriter, TAG_KVS } from "../../state/kv/range/range-reader.ts";
import { framedBytes } from "../../state/mvcc/index/framed-size.ts";
import type { FramedCopy, KvStore } from "../../state/mvcc/store/store.ts";
import { COPY_BYTES_MAX, COPY_VALUES_MAX, type ValueCopy } from "../../storage/backend/backend.ts";
import type { CursorFeed, EntryFeed } from "./range-source.ts";

/** A larger entry goes out from the store, after the entries before it. */
const ENTRY_BYTES_MAX = 64 * 1024;
/** A batch ends at this size. A shorter reply would gain less than the wait for a thread costs. */
export const BATCH_BYTES = COPY_BYTES_MAX - ENTRY_BYTES_MAX;
/** One batch is being sent, while the copier fills the others. */
export const BATCHES_MAX = 3;
/** Smaller values share their pages, and larger ones need few reads for their bytes. */
const MEAN_BYTES = { min: 1024, max: 32 * 1024 };

/** Entries with their framing: entry `i` is in `copy.bytes` from `bounds[i]` to `bounds[i + 1]`. */
interface Batch {
  readonly copy: ValueCopy;
  readonly bounds: number[];
  /** The entries that the reply has taken. */
  taken: number;
}

/** Lets the copier thread read the next `kvs` entries of `feed`, if it pays for their `bytes`. */
export function withCopier(
  store: KvStore,
  feed: CursorFeed,
  kvs: number,
  bytes: number,
): EntryFeed {
  const pays =
    bytes >= Math.max(BATCH_BYTES, kvs * MEAN_BYTES.min) && bytes <= kvs * MEAN_BYTES.max;
  if (!pays || feed.keysOnly) return feed;
  store.reads.longListBytes += bytes;
  return new CopierFeed(store, feed, kvs);
}

/**
 * Runs the cursor ahead of the reply while the store has copies to give, and otherwise reads as
 * `CursorFeed` does.
 *
 * Invariant: the unsent entries are those of `#batches`, then the cursor's own if `#isAtLarge`,
 * then `#left` more.
 */
class CopierFeed implements EntryFeed {
  readonly #store: KvStore;
  readonly #direct: CursorFeed;
  readonly #batches: Batch[] = [];
  #left: number;
  #isAtLarge = false;
  #isLost = false;

  constructor(store: KvStore, direct: CursorFeed, kvs: number) {
    this.#store = store;
    this.#direct = direct;
    this.#left = kvs;
  }

  get isCompacted(): boolean {
    return this.#isLost || this.#direct.isCompacted;
  }

  get isPaused(): boolean {
    return this.#batches.length === 0 && this.#direct.isPaused;
  }

  refill(): void {
    this.#direct.refill();
  }

  copyFramed(copy: FramedCopy): void {
    const batch = this.#nextBatch();
    copy.kvs = 0;
    copy.isAtEnd = false;
    if (batch === undefined) {
      if (!this.#isAtLarge) this.#direct.copyFramed(copy);
      this.#left -= copy.kvs;
      return;
    }
    this.#isLost = !batch.copy.finish();
    if (this.#isLost) return;
    const { bounds, taken } = batch;
    const endMax = bounds[taken]! + copy.limit - copy.offset;
    while (batch.taken + 1 < bounds.length && bounds[batch.taken + 1]! <= endMax) batch.taken += 1;
    copyBytes(batch.copy.bytes, bounds[taken]!, bounds[batch.taken]!, copy.target, copy.offset);
    copy.offset += bounds[batch.taken]! - bounds[taken]!;
    copy.kvs = batch.taken - taken;
  }

  /** Follows a `copyFramed` that had no space for the entry, so its batch is finished. */
  next(): boolean {
    if (this.#batches.length > 0) this.#batches[0]!.taken += 1;
    else if (this.#isAtLarge) this.#isAtLarge = false;
    else return this.#advance();
    return true;
  }

  write(out: EntryWriter): boolean {
    if (this.#batches.length === 0) return this.#direct.write(out);
    const { copy, bounds, taken } = this.#batches[0]!;
    out.raw(copy.bytes, bounds[taken - 1]!, bounds[taken]!);
    return true;
  }

  release(): void {
    for (const { copy } of this.#batches.splice(0)) copy.release();
  }

  #nextBatch(): Batch | undefined {
    const batches = this.#batches;
    const isSent = batches.length > 0 && batches[0]!.taken + 1 === batches[0]!.bounds.length;
    if (isSent) batches.shift()!.copy.release();
    // Outside an attempt the reader cannot wait, so both threads would read the values.
    while (batches.length < BATCHES_MAX && this.#store.reads.isAttempting && this.#startBatch());
    return batches.at(0);
  }

  /** Returns false if no further batch can start now. */
  #startBatch(): boolean {
    const { cursor } = this.#direct;
    if (this.#left === 0 || this.#isAtLarge || cursor.skipsLeft <= 0) return false;
    const copy = this.#store.newCopy();
    if (copy === null) return false;
    const batch = { copy, bounds: [0], taken: 0 };
    for (let end = 0; end < BATCH_BYTES && batch.bounds.length <= COPY_VALUES_MAX;) {
      if (!this.#advance()) break;
      this.#isAtLarge = framedBytes(cursor.sizeBytes) > ENTRY_BYTES_MAX;
      if (this.#isAtLarge) break;
      copy.bytes[end] = TAG_KVS;
      const start = writeVarint(cursor.sizeBytes, copy.bytes, end + 1);
      end = start + cursor.sizeBytes;
      copy.add(cursor.modRevision, cursor.sub, start, end);
      batch.bounds.push(end);
    }
    if (batch.bounds.length === 1) {
      copy.release();
      return false;
    }
    this.#batches.push(batch);
    copy.start();
    return true;
  }

  #advance(): boolean {
    if (this.#left === 0 || !this.#direct.next()) return false;
    this.#left -= 1;
    return true;
  }
}
