import type { DiskReads } from "../../platform/disk-reads.ts";
import type { ByteSpan } from "../../base/span.ts";

/**
 * The buckets of an etcd file, except for `key`, which has methods of its own (`appendChange` and
 * others).
 */
export const PLAIN_BUCKETS = [
  "alarm",
  "auth",
  "authRoles",
  "authUsers",
  "cluster",
  "lease",
  "members",
  "members_removed",
  "meta",
] as const;

/** The name of one of these buckets. */
export type PlainBucket = (typeof PLAIN_BUCKETS)[number];

/**
 * The open batch is committed when it is this old (etcd: backend-batch-interval, 100 ms). The WAL
 * has its changes already, and shares the disk with the three syncs of each commit.
 */
export const COMMIT_INTERVAL_MS = 1000;
/** The open batch is committed at this many operations (etcd: backend-batch-limit). */
export const COMMIT_OPS_MAX = 10_000;
/** The open batch is committed at this size, as a commit needs about five times as much memory. */
export const COMMIT_BYTES_MAX = 2 * 1024 * 1024;

/**
 * Holds back the writes of a commit until it calls `open`. With an error, the backend writes no
 * commit any more. The gate of a commit must also cover the commits before it.
 */
export type CommitGate = (open: (error: Error | null) => void) => void;

/** The most revisions that one `ChangeBatch` may have. */
export const CHANGE_READS_MAX = 128;
/**
 * A value that was read from the `key` bucket stays valid while this many further values are read.
 * An event with its previous value needs one, and so does a comparison of two values.
 */
export const VALID_READS = 2;

/** Keeps a value valid; see `Backend.hold`. */
export interface ValueHold {
  /** Returns the value's bytes as if they were just read; null if the hold has been ended. */
  renew(): Uint8Array | null;
  /** May be called twice. A hold that is never released only makes garbage. */
  release(): void;
}

/** What a backend knows of a value without reading it. */
export interface ValueDigest {
  readonly bytes: number;
  /** Null if the value was already damaged when the file was opened. */
  readonly crc32c: number | null;
}

/**
 * Walks one plain bucket in key order. After `next` returned true, `key` and `value` are those of
 * the entry, until the cursor moves or the backend is written to.
 */
export interface BucketCursor {
  readonly key: ByteSpan;
  readonly value: ByteSpan;
  /** Makes `next` go to the first key ≥ `key`. */
  seek(key: Uint8Array): void;
  /**
   * Moves to the next entry; false at the end. It looks for the next higher key each time, so it
   * sees what was written or deleted since the last call.
   */
  next(): boolean;
}

/**
 * Walks the `key` bucket in revision order. After `next` returned true the fields are those of the
 * change; `value` stays valid until the cursor moves, and no longer than one from `getChange`.
 */
export interface ChangeCursor {
  readonly main: number;
  readonly sub: number;
  readonly isTombstone: boolean;
  readonly value: ByteSpan;
  /** Makes `next` go to the first revision ≥ (main, sub). */
  seek(main: number, sub: number): void;
  /** The cursor may leave a value of at least `unreadBytesMin` unread. It then sets `unread`. */
  next(unreadBytesMin?: number): boolean;
  /** If this is set, it stands in for `value`. */
  readonly unread?: ValueDigest | null;
  /**
   * After `next` has thrown for damage, makes it go on behind the damage. For one large value, the
   * cursor stands at that change and returns its digest. For a whole leaf it returns "leaf". It
   * returns null if it cannot go on, as at a branch page.
   */
  skipDamage?(): ValueDigest | "leaf" | null;
  /** The page of the current change, if that is a long leaf. */
  readonly longLeafPage?: number | null;
  /** Lets go of the current value's memory. `next` still goes on after the current change. */
  pause?(): void;
}

/** What a backend knows of a change without reading it. */
export interface UnreadChange extends ChangeId {
  readonly unread: ValueDigest;
}

/** A leaf with large values. Deleting only some of its changes makes a commit read all of it. */
export interface LongLeaf {
  /** True if a read has found damage in this leaf. */
  readonly isDamaged: boolean;
  /** The changes in this leaf that are not deleted yet. */
  readonly changes: readonly UnreadChange[];
  /** Deletes all changes of this leaf in one step, so that no commit has to read the leaf. */
  deleteAll(): void;
  /** Reads the leaf, and throws if it is damaged. */
  verify(): void;
}

/** Read access to a backend's current state, or to a `BackendRoot`. */
export interface BackendReader {
  /**
   * Sets `out` to the value, valid until the next write; false and `out` unchanged when there is
   * none.
   */
  get(bucket: PlainBucket, key: Uint8Array, out: ByteSpan): boolean;
  /** A cursor before the first key. */
  cursor(bucket: PlainBucket): BucketCursor;
  /**
   * Sets `out` to the value of the change (main, sub) in the `key` bucket; false and `out`
   * unchanged when there is none. The value is valid until the next write or `maintain`, and for no
   * more than VALID_READS further reads of values.
   */
  getChange(main: number, sub: number, out: ByteSpan): boolean;
  /**
   * Batched `getChange` for the first `batch.count` revisions; faster than separate calls. Stops at
   * the first missing revision and returns the number found. The batch counts as one read.
   */
  getChanges(batch: ChangeBatch): number;
  /** A cursor before the first revision. */
  changes(): ChangeCursor;
}

/**
 * Revisions that are read together. The caller sets `count`, `mains` and `subs`; value `i` is then
 * at `bytes[i]`, from `starts[i]` to `ends[i]`.
 */
export interface ChangeBatch {
  count: number;
  readonly mains: Float64Array;
  readonly subs: Uint32Array;
  readonly bytes: Uint8Array[];
  readonly starts: Uint32Array;
  readonly ends: Uint32Array;
}

/** A new reusable batch for up to `countMax` revisions. */
export function newChangeBatch(countMax: number): ChangeBatch {
  return {
    count: 0,
    mains: new Float64Array(countMax),
    subs: new Uint32Array(countMax),
    bytes: Array.from({ length: countMax }, () => new Uint8Array(0)),
    starts: new Uint32Array(countMax),
    ends: new Uint32Array(countMax),
  };
}

/** Stores `found` as the result at position `i` of `batch`. */
export function putFound(batch: ChangeBatch, i: number, found: ByteSpan): void {
  batch.bytes[i] = found.bytes;
  batch.starts[i] = found.start;
  batch.ends[i] = found.end;
}

/** The space of a `ValueCopy`: about what a connection sends in one event-loop iteration. */
export const COPY_BYTES_MAX = 320 * 1024;
/** Its values. The main thread can read so many in a time slice, if the other thread has not. */
export const COPY_VALUES_MAX = 256;

/** Values that another thread reads into one buffer. Call its methods in this order. */
export interface ValueCopy {
  /** The caller may use the bytes between the values. */
  readonly bytes: Uint8Array;
  /** Asks for the value of a change in `bytes[start, end)`, which must be exactly its length. */
  add(main: number, sub: number, start: number, end: number): void;
  start(): void;
  /** Reads what the thread has not. False if a change was deleted meanwhile. @throws DiskWait */
  finish(): boolean;
  /** Must be called once, and may come at any point. */
  release(): void;
}

/** A point-in-time view, like a bbolt read transaction. Later writes do not affect it. */
export interface BackendRoot extends BackendReader {
  /** Releases the state; the root and its cursors must not be used again. May be called twice. */
  close(): void;
}

/**
 * An ordered key-value store with buckets, batch transactions, one writer and many readers. All
 * calls are synchronous; a cache miss blocks on a page read. Inside `reads.attempt` it throws a
 * DiskWait instead. The call has then had no effect, and may be repeated, also on a cursor.
 * `commit` must not be attempted.
 *
 * Writes go into the open batch and are visible to reads at once. `commit` makes the batch durable
 * atomically. A crash can lose the latest batches but never part of one, so the caller writes the
 * consistent index in the same batch as the effects of the entries.
 *
 * The `key` bucket is a log of changes. Its keys are revisions: main (8 bytes, big-endian), `_`,
 * sub (8 bytes), and `t` for a tombstone. They are appended in strictly increasing order and
 * deleted by compaction. main < 2^53, sub < 2^31.
 */
export interface Backend extends BackendReader {
  readonly reads: DiskReads;
  /** Null if there is no copier thread, if it is stalled, or if all its buffers are in use. */
  newCopy?(): ValueCopy | null;
  /**
   * Keeps the value that was read last across any reads and writes, unless too many are held.
   * Returns null for a value that is cheap to read again.
   */
  hold?(value: ByteSpan): ValueHold | null;
  /** Does the part of `commit` that reads pages. Returns false if they are still being fetched. */
  prepareCommit?(): boolean;
  /** True while pages that the next commit needs are being fetched. */
  readonly awaitsPages?: boolean;
  /** Copies key and value. An empty value is a value. */
  put(bucket: PlainBucket, key: Uint8Array, value: Uint8Array): void;
  /** Returns false when there was no such key. */
  delete(bucket: PlainBucket, key: Uint8Array): boolean;

  /**
   * Appends a change and points `out` at `valueBytes` of space for its value. The caller must fill
   * that space before its next call to the backend; values read earlier stay valid until then.
   * Asserts that (main, sub) is greater than every revision appended so far.
   */
  appendChange(change: ChangeId, valueBytes: number, out: ByteSpan): void;
  /** Deletes a change; false when there was none. A `cursor` that stands at it saves the search. */
  deleteChange(main: number, sub: number, cursor?: ChangeCursor): boolean;
  /** The leaf at `ChangeCursor.longLeafPage`. It is valid until the next write. */
  longLeaf?(page: number): LongLeaf;
  /** The error of a page that a read has found damaged and that is still in use, or null. */
  readonly damage?: Error | null;
  /** True if the change's leaf is known to be damaged. Throws at a damaged branch above it. */
  isInDamagedLeaf?(main: number, sub: number): boolean;

  /**
   * Closes the open batch and returns its number. Numbers rise by one; an empty batch has one, too.
   */
  commit(gate?: CommitGate): number;
  /** Every batch up to this number is durable; 0 before the first. */
  readonly durableBatch: number;
  /** Operations and bytes (keys and values) in the open batch. */
  readonly pendingOps: number;
  readonly pendingBytes: number;
  /** The part of `pendingBytes` that is large values which shared a leaf with a deleted one. */
  readonly rewrittenBytes?: number;
  /** True if the file grows although a commit would make many of its pages reusable. */
  readonly isGrowingNeedlessly?: boolean;
  /** What a sync of one page costs, in ms, as the last commits have measured it. */
  readonly syncMs?: number;

  openRoot(): BackendRoot;

  /**
   * Bytes of the database file, or of the memory used instead. This is etcd's dbSize, which the
   * quota limits.
   */
  readonly sizeBytes: number;
  /** The part of `sizeBytes` that holds live data (etcd's dbSizeInUse). */
  readonly sizeInUseBytes: number;

  /**
   * Reclaims space after deletes, processing about `maxBytes` at most. Returns true if work
   * remains. Cheap when there is none.
   */
  maintain(maxBytes: number): boolean;
}

/** The part of a `Backend` that code needs to read and write plain buckets. */
export type PlainBackend = BackendReader & Pick<Backend, "put" | "delete">;

/** Identifies a change in the `key` bucket. */
export interface ChangeId {
  readonly main: number;
  readonly sub: number;
  readonly isTombstone: boolean;
}

/** Receives every change of the `key` bucket in revision order, as a side effect of a scan. */
export interface ChangeSink {
  /**
   * A change and its value, `bytes[start, end)`. The bytes stay the same until the next `flush`.
   */
  add(change: ChangeId, bytes: Uint8Array, start: number, end: number): void;
  /** Signals that the bytes passed to `add` are about to be overwritten. */
  flush(): void;
}
