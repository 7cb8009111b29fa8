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

/** A commit closes the open batch when it is this old (etcd: backend-batch-interval), */
export const COMMIT_INTERVAL_MS = 100;
/** or holds this many operations (etcd: backend-batch-limit), */
export const COMMIT_OPS_MAX = 10_000;
/** or this many bytes, which limits how many pages one commit has to write. */
export const COMMIT_BYTES_MAX = 8 * 1024 * 1024;

/**
 * A value that was read from the `key` bucket stays valid for this many further reads of values.
 */
export const CHANGE_READS_MAX = 128;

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
 * change; `value` stays valid until the cursor moves or the backend is written to or maintained.
 */
export interface ChangeCursor {
  readonly main: number;
  readonly sub: number;
  readonly isTombstone: boolean;
  readonly value: ByteSpan;
  /** Makes `next` go to the first revision ≥ (main, sub). */
  seek(main: number, sub: number): void;
  next(): boolean;
}

/** Reads a backend: its present state, or that of an open root. */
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
   * more than CHANGE_READS_MAX further reads of values.
   */
  getChange(main: number, sub: number, out: ByteSpan): boolean;
  /**
   * As `getChange` for the first `batch.count` revisions of a batch, which is faster than one after
   * the other. Returns how many were found before the first that is missing.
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

/** Makes `found` value number `i` of `batch`. */
export function putFound(batch: ChangeBatch, i: number, found: ByteSpan): void {
  batch.bytes[i] = found.bytes;
  batch.starts[i] = found.start;
  batch.ends[i] = found.end;
}

/** The state at the moment when it was opened; writes go on beside it and do not change it. */
export interface BackendRoot extends BackendReader {
  /** Releases the state; the root and its cursors must not be used again. May be called twice. */
  close(): void;
}

/**
 * A bucketed, ordered store with batch transactions, one writer, many readers. All calls are
 * synchronous; a file engine may read a missing page on the way.
 *
 * Every write goes into the open batch and is seen by reads at once. `commit` closes the batch; all
 * of it becomes durable or none of it. A crash loses whole batches from the end, never a part of
 * one: the caller puts the consistent index into the same batch as its effects.
 *
 * The `key` bucket is written as a log of changes: keys are revisions (main 8 bytes big-endian,
 * `_`, sub 8 bytes, `t` for a tombstone), appended in strictly rising order and deleted by
 * compaction. main < 2^53, sub < 2^31.
 */
export interface Backend extends BackendReader {
  /** Copies key and value. An empty value is a value. */
  put(bucket: PlainBucket, key: Uint8Array, value: Uint8Array): void;
  /** Returns false when there was no such key. */
  delete(bucket: PlainBucket, key: Uint8Array): boolean;

  /**
   * Appends a change with room for `valueBytes`. Sets `out` to that room, which the caller must
   * fill before any other call to the backend; values that were read before stay valid until then.
   * (main, sub) must be above all revisions appended so far (asserted).
   */
  appendChange(change: ChangeId, valueBytes: number, out: ByteSpan): void;
  /** Deletes a change; false when there was none. */
  deleteChange(main: number, sub: number): boolean;

  /**
   * Closes the open batch and returns its number. Numbers rise by one; an empty batch has one, too.
   */
  commit(): number;
  /** Every batch up to this number is durable; 0 before the first. */
  readonly durableBatch: number;
  /** Operations and bytes (keys and values) in the open batch. */
  readonly pendingOps: number;
  readonly pendingBytes: number;

  openRoot(): BackendRoot;

  /**
   * Bytes of the database file, or of the memory used instead. This is etcd's dbSize, which the
   * quota limits.
   */
  readonly sizeBytes: number;
  /** Bytes of it that hold live data (etcd's dbSizeInUse). */
  readonly sizeInUseBytes: number;

  /**
   * Does background work that gives back space after deletes, for about `maxBytes` at most. Returns
   * true while there is more to do. Cheap when there is nothing.
   */
  maintain(maxBytes: number): boolean;
}

/** Names a change of the `key` bucket. */
export interface ChangeId {
  readonly main: number;
  readonly sub: number;
  readonly isTombstone: boolean;
}

/**
 * Receives all changes of a `key` bucket in rising order, while something else reads the bucket.
 */
export interface ChangeSink {
  /**
   * A change and its value, `bytes[start, end)`. The bytes stay the same until the next `flush`.
   */
  add(change: ChangeId, bytes: Uint8Array, start: number, end: number): void;
  /** From now on the bytes that were passed may change. */
  flush(): void;
}
