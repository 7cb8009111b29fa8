import type { DiskReads } from "../../../platform/disk-reads.ts";
import type { Sliced } from "../../../base/sliced.ts";
import type { ByteSpan } from "../../../base/span.ts";
import type {
  Backend,
  ChangeCursor,
  ChangeId,
  ValueCopy,
  ValueHold,
} from "../../../storage/backend/backend.ts";
import type { RestoredIndex } from "./restore.ts";
import type { CompactedHash } from "./compaction-hash.ts";
import type { KeyLookup } from "./key-lookup.ts";
import type { KeySize } from "./key-sizes.ts";
import type { Prefetch } from "../index/prefetch.ts";
import type { KeyRange, KeyState, LeaseChange, RevisionError } from "../types.ts";
import type { HashGap, HashGaps } from "./hash-gaps.ts";

/** A view idle for this long is cancelled, so that it cannot block compaction. */
export const VIEW_IDLE_MAX_MS = 30_000;
/**
 * Bytes that a client must read to keep its view active: 35 kB/s, given VIEW_IDLE_MAX_MS. Otherwise
 * a client reading one byte every few seconds could block compaction forever.
 */
export const VIEW_PROGRESS_BYTES = 1024 * 1024;

export interface KvStoreOptions {
  /** The store is rebuilt from its contents; nobody else may write its `key` bucket. */
  readonly backend: Backend;
  /** Any number; random in production, so that clients cannot fill a single hash bucket. */
  readonly hashSeed: number;
  /** The index of exactly this backend, if it is built already. */
  readonly restored?: RestoredIndex;
  /**
   * Called once per published revision with the number of its changes (subs 0 to changes − 1), to
   * be read with `readChange`. Must not write to the store.
   */
  readonly onPublish?: (revision: number, changes: number) => void;
  /**
   * Called inside put and delete for keys that have a lease before or after it. For leases that
   * exist when the store is opened, see `reportLeases`.
   */
  readonly onLeaseChange?: (change: LeaseChange) => void;
}

/**
 * The multi-version key-value store: a Backend plus an in-memory index. All methods are
 * synchronous, and the caller supplies the time.
 *
 * To read, use `find`, RangeCursor or RangeMeasure at a revision accepted by `checkRevision`. A
 * read that spans event-loop iterations must hold a ReadView. To write, call `begin`, any number of
 * puts and deletes, and `end`.
 *
 * Invariant: compactRevision <= currentRevision, and neither decreases.
 * Invariant: at most one write is open. Until `end` it is visible only at `readRevision`.
 * Invariant: a write with changes adds exactly one revision; an empty write adds none.
 */
export interface KvStore {
  /**
   * Outside apply, read values inside `reads.attempt`. Any read, any step of a cursor, measure or
   * hash, and `compactStep` may then give up, and can be repeated. Writes must not be attempted.
   */
  readonly reads: DiskReads;
  /** The newest published revision; 1 for an empty store. */
  readonly currentRevision: number;
  /** Reads below it fail; −1 when never compacted. */
  readonly compactRevision: number;
  /**
   * The revision for reads of the newest state: inside a write the one being written, else the
   * current one.
   */
  readonly readRevision: number;

  /** Returns null if `revision` (> 0) is in [compactRevision, currentRevision], else the error. */
  checkRevision(revision: number): RevisionError | null;

  /** The state of one key at `atRevision`; false, and `out` untouched, when it is absent there. */
  find(key: ByteSpan, atRevision: number, out: KeyState): boolean;
  /**
   * The encoded mvccpb.KeyValue of a state that `find` or a cursor gave; fills `out`, valid until
   * the next call that writes or compacts, and for VALID_READS further reads. False only if
   * compaction removed it since.
   */
  readKeyValue(state: KeyState, out: ByteSpan): boolean;
  /** See `Backend.hold`. */
  hold(value: ByteSpan): ValueHold | null;
  /** See `Backend.newCopy`. */
  newCopy(): ValueCopy | null;
  /**
   * The stored bytes of one change: a KeyValue or, for a tombstone, a KeyValue with the key only.
   */
  readChange(revision: number, sub: number, out: ByteSpan): "put" | "tombstone" | null;

  /**
   * Fills `out` with the key that `onLeaseChange` gave this id, which must be live; valid until the
   * next write or compaction step.
   */
  keyOf(keyId: number, out: ByteSpan): void;

  /**
   * A cursor over the stored changes, including those of an open write. Compaction may remove any
   * that no ReadView protects.
   */
  newChangeCursor(): ChangeCursor;

  /** True while the backend knows of a damaged page. */
  readonly hasDamage: boolean;
  /** See `Backend.isInDamagedLeaf`. */
  isInDamagedLeaf(state: Pick<KeyState, "modRevision" | "sub">): boolean;
  /** Throws if `readKeyValue` would meet damage that is already known. It reads no intact leaf. */
  probeKeyValue(state: Pick<KeyState, "modRevision" | "sub">): void;

  /** A reusable cursor; make few and keep them. */
  newCursor(): RangeCursor;
  newMeasure(): RangeMeasure;
  /** A reusable reader of many single keys. */
  newLookup(): KeyLookup;
  /** A reusable prefetcher for keys that are about to be written. */
  newPrefetch(): Prefetch;

  /** See the function of this name in `key-sizes.ts`. */
  visitKeySizes(revision: number, visit: (size: KeySize) => void): Sliced<void>;
  /** Sets the one function that is told of each further change. It must not write. */
  observeChanges(observer: ChangeObserver): void;

  /** Pins a revision, so that it stays readable during later compactions. */
  openView(revision: number, nowMs: number): ReadView | RevisionError;
  /** Cancels views idle for longer than VIEW_IDLE_MAX_MS; returns how many. */
  expireViews(nowMs: number): number;
  /** Cancels the views of replies that keep a compaction waiting; returns how many. */
  cancelBlockingViews(): number;

  /**
   * Raises the current revision without a change, for a store that holds part of a key space: the
   * revisions in between belong to other stores. Outside of writes only. It is not stored.
   */
  advanceTo(revision: number): void;
  /** The same within a write: the next change gets at least this sub-revision. */
  skipToSub(sub: number): void;
  /**
   * Appends a stored change of another store, and advances to its revision. Changes must come in
   * order, and outside of writes. `onPublish` is not called.
   */
  importChange(id: ChangeId, stored: Uint8Array): void;

  /** Opens a write; returns the revision its changes will have. Asserts that none is open. */
  begin(): number;
  /**
   * Puts one key; neither span is kept. `lease` is the whole id as the client sent it (signed 64
   * bits), 0n for none. The key must not be empty (asserted).
   */
  put(key: ByteSpan, value: ByteSpan, lease: bigint): void;
  /**
   * Like `put`, with the value and/or lease that the key has now (`ignore_value`, `ignore_lease`);
   * false when the key is absent.
   */
  putAgain(key: ByteSpan, again: PutAgain): boolean;
  /** Deletes one key; false, and no change, when absent. */
  delete(key: ByteSpan): boolean;
  /**
   * Deletes up to `keysMax` keys of the range in key order; returns how many. Fewer than `keysMax`
   * means that the range is now empty, so a long deletion is a loop over ticks.
   */
  deleteRange(range: KeyRange, keysMax: number): number;
  /** Changes written since `begin`; 0 outside a write. */
  readonly pendingChanges: number;
  /** Publishes; returns currentRevision, which grew by one if anything was written. */
  end(): number;

  /**
   * Starts a compaction: it takes effect for reads at once, is recorded in the backend's open batch
   * (the caller commits it), and is carried out by `compactStep`. Outside of writes only.
   */
  compact(revision: number): RevisionError | null;
  /** Skips `amount` > 0 revisions and compacts at the new one, whose mark alone records it. */
  bumpRevision(amount: number): void;
  /**
   * Does a slice of the compaction work: about as much as `keysMax` stored revisions take (1,000 of
   * them take well below 1 ms). It writes to the backend's open batch, which the caller commits.
   * Returns what is left to do; "waiting" means that older views are still open: call again later.
   */
  compactStep(keysMax: number): "idle" | "working" | "waiting";
  /**
   * The last compaction whose work is finished, −1 when none is. The mark is then in the open
   * batch; for physical=true the caller commits it and waits until it is durable.
   */
  readonly finishedCompactRevision: number;

  /**
   * HashKV at the revision of one of the last compactions, from just before it; null when none is
   * remembered. Unlike other hashes it stays available, whatever is compacted later.
   */
  compactedHash(revision: number): CompactedHash | null;
  /** All remembered hashes of compactions, the oldest first. */
  compactedHashes(): readonly CompactedHash[];

  /**
   * Computes HashKV at `revision` (checked by the caller; > 0) in slices. With `gaps`, it leaves
   * them out, and hashes a damaged large value by the checksum that it had when it was intact.
   */
  newHash(revision: number, nowMs: number, gaps?: HashGaps): HashTask;

  /**
   * Background work that makes the memory of removed keys usable again; moves about `maxBytes`.
   * True while there is more to do. The backend has a `maintain` of its own.
   */
  maintain(maxBytes: number): boolean;

  /** Metrics counters. Callers update them, because the store does not see whole requests. */
  readonly counts: OperationCounts;
  /** Views that are open. */
  readonly openViews: number;
  /** Stored changes that compactions have removed since the store was opened. */
  readonly removedChanges: number;
  /** True when the next `compactStep` works on the backend, false when on the index. */
  readonly isRemovingChanges: boolean;

  /** Live keys at the published revision. */
  readonly keyCount: number;
  /** Memory of the index in bytes: allocated, and how much of that is in use. */
  readonly indexBytes: number;
  readonly indexBytesInUse: number;
}

/** Gets the key of a change, which is borrowed, and the size of its encoded KeyValue. */
export type ChangeObserver = (key: ByteSpan, sizeBytes: number, isTombstone: boolean) => void;

/** Operations since the store was opened, counted as etcd does: see docs/reference/metrics.md. */
export interface OperationCounts {
  puts: number;
  /** Total bytes of keys and values. */
  putBytes: number;
  deletes: number;
  ranges: number;
  /** Reads and writes of more than one operation. */
  txns: number;
}

/** The fields that `putAgain` replaces. The key keeps the others. */
export interface PutAgain {
  /** undefined: keep the value (ignore_value). */
  readonly value?: ByteSpan;
  /** undefined: keep the lease (ignore_lease). */
  readonly lease?: bigint;
}

/**
 * Walks a range in key order at one revision. It keeps its position by key, so puts, deletes and
 * compaction between two calls do not change what it yields. After `next` has returned true, its
 * KeyState fields describe the entry. Pass the cursor itself to `readKeyValue`.
 */
export interface RangeCursor extends KeyState {
  /**
   * Positions the cursor before the first key. The bytes of `range` are borrowed, and must not
   * change while the cursor is in use.
   */
  open(range: KeyRange, atRevision: number): void;
  /** Like `open`, continuing after `key`, the last one that was read. */
  openAfter(range: KeyRange, atRevision: number, key: ByteSpan): void;
  /**
   * False at the end, when it pauses (`isPaused`), or when the revision is no longer there: then
   * `isCompacted` is true.
   */
  next(): boolean;
  /**
   * Skips up to `kvsMax` entries, faster than calling `next`. Adds their count and framed size to
   * `passed`. Returns what the last `next` would have returned.
   */
  pass(kvsMax: number, passed: Passed): boolean;
  readonly isCompacted: boolean;
  /**
   * How many absent keys or leaves the cursor may skip before it pauses; Infinity after `open`. Set
   * it before each step, because skipping a million keys takes 50 ms.
   */
  skipsLeft: number;
  /** True if the last call stopped because `skipsLeft` ran out. Call again to continue. */
  readonly isPaused: boolean;
  /** Fills `out` with the key, valid until the next write or compaction step. */
  readKey(out: ByteSpan): void;
  /**
   * Copies up to `kvsMax` whole entries into `target[offset, limit)`, each framed as an element of
   * a repeated field (tag, length, KeyValue). The cursor advances past them.
   */
  copyFramed(copy: FramedCopy): void;
  /** Like `copyFramed`, each KeyValue without its value. Reading a lease uses up `skipsLeft`. */
  copyFramedKeys(copy: FramedCopy): void;
  /** Call when the read of the current entry has given up. Fetches the next entries with it. */
  fetchAhead(): void;
}

/** Totals of the entries that a cursor skipped. */
export interface Passed {
  keys: number;
  framedBytes: number;
}

/** Input and output of a copy; reuse it. */
export interface FramedCopy {
  target: Uint8Array;
  /** In: where to begin. Out: after the last entry copied. */
  offset: number;
  /** Exclusive. */
  limit: number;
  /** One-byte protobuf tag of the repeated field. */
  tag: number;
  /** In: how many at most. */
  kvsMax: number;
  /** Out: how many were copied. */
  kvs: number;
  /**
   * Out: the range is exhausted (or `isCompacted`). When false and kvs is 0, the next does not fit,
   * or the cursor `isPaused`.
   */
  isAtEnd: boolean;
}

/**
 * Counts the keys of a range and the size of its reply, from the index alone: whole leaves at a
 * time for recent revisions. It remembers its position by key, as RangeCursor does.
 */
export interface RangeMeasure {
  /**
   * `kvsMax`: how many entries to add to the sizes, Infinity for all; the count always covers the
   * whole range. The bytes of `range` must stay as they are until it is finished. With "estimate",
   * no lease is read, and `framedKeysBytes` lacks the leases.
   */
  open(range: KeyRange, atRevision: number, kvsMax: number, keysOnly?: boolean | "estimate"): void;
  /**
   * Looks at no more than about `keysMax` keys or leaves; true when finished (or `isCompacted`).
   */
  step(keysMax: number): boolean;
  readonly isCompacted: boolean;
  /** Keys in the range. */
  readonly count: number;
  /** Entries added to the sizes: min(count, kvsMax). */
  readonly kvs: number;
  /**
   * Bytes of those as elements of a repeated field with a one-byte tag: what `copyFramed` writes.
   */
  readonly framedBytes: number;
  /** The same for `copyFramedKeys`. Valid only if `keysOnly` was set, which reads the leases. */
  readonly framedKeysBytes: number;
  /** The size of the stored entries that were read for their leases. */
  readonly leasedBytes: number;
}

/**
 * Protects a revision from compaction. A compaction takes effect for new readers at once
 * (checkRevision fails), but removes nothing that this view can see before it is closed or
 * cancelled.
 */
export interface ReadView {
  readonly revision: number;
  /**
   * True if the view was cancelled for being idle. Cursors at its revision report `isCompacted`
   * once a compaction starts to remove their changes.
   */
  readonly isCancelled: boolean;
  /**
   * Called repeatedly while a compaction waits for this view. Returns true if the owner will close
   * the view soon, whatever its client does. A view with this hook expires only after a false.
   */
  onCompactionWaiting: (() => boolean) | null;
  /** Resets the idle timer. Only for bounded internal work, not while waiting for a client. */
  touch(nowMs: number): void;
  /** Records bytes read by the client. Every VIEW_PROGRESS_BYTES reset the idle timer. */
  taken(bytes: number, nowMs: number): void;
  /**
   * Opens another view, at this revision or a later one. If this view is cancelled, so is the new
   * one.
   */
  another(revision: number, nowMs: number): ReadView;
  /** Idempotent. */
  close(): void;
}

/**
 * Computes HashKV in steps, over a fixed state of the backend. The job holds a view until it
 * finishes, is closed, or is cancelled for being idle.
 */
export interface HashTask {
  /** Looks at about `changesMax` stored changes; true when finished, or `isCompacted`. */
  step(changesMax: number, nowMs: number): boolean;
  /** The CRC-32C, once finished. */
  readonly hash: number;
  readonly hashRevision: number;
  readonly compactRevision: number;
  /** Once finished: see `CompactedHash`. */
  readonly hasKeys: boolean;
  /** True if the job was cancelled for being idle, and must be started again. */
  readonly isCompacted: boolean;
  /** Idempotent. */
  close(): void;
  /** The spans that the hash leaves out: those that were given, or those of its own damage. */
  readonly gaps: readonly HashGap[];
}
