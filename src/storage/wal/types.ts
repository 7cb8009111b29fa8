import type { DiskWait } from "../../platform/disk-reads.ts";
import type { DiskError } from "../../platform/disk.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Disk, DiskTimes } from "../../platform/disk.ts";
import type { ConfState, Entry, HardState } from "../../raft/types.ts";
import type { EntryId, TermTable } from "./term-table.ts";

/** A segment is cut after the write that reaches this offset (etcd: SegmentSizeBytes). */
export const SEGMENT_BYTES = 64_000_000;

/**
 * Segments kept only for followers are deleted when free disk space falls below this. It is four
 * times `DISK_RESERVE_BYTES`, so these segments never cause client writes to be refused.
 */
export const KEPT_FREE_BYTES = 512 * 1024 * 1024;
/** Caps that threshold at the file system's size divided by this: twice the disk reserve's cap. */
export const KEPT_FREE_PART = 4;

/** etcd warns when one sync of the log takes longer. */
export const SLOW_SYNC_MS = 1000;

/** A snapshot record: a snapshot holds the effects of all entries up to `index`. */
export interface WalSnapshot {
  readonly index: number;
  readonly term: number;
  /** Mandatory when `index` > 0; null in records that etcd before 3.5 wrote. */
  readonly confState: ConfState | null;
}

/** Observes the log, for metrics. Times are milliseconds, with fractions. */
export interface WalObserver {
  /** One list of writes with its fdatasync. `waitMs` is the time from submission to callback. */
  synced(times: DiskTimes, waitMs: number): void;
  /** Bytes handed to the file (etcd_disk_wal_write_bytes_total). */
  written(bytes: number): void;
}

/** The location, callbacks and limits of a WAL. */
export interface WalOptions {
  readonly disk: Disk;
  readonly clock: Clock;
  /** Directory of the segments, e.g. `<data>/member/wal`. */
  readonly dir: string;
  /**
   * Every save whose ticket is ≤ `ticket` is durable. Called with rising tickets, from a disk
   * completion, never inside a call on the log. Not called after `onFailure`.
   */
  readonly onDurable: (ticket: number) => void;
  /**
   * Called once, when the WAL has failed permanently. The caller must stop the member. A failed
   * sync may have dropped pages, so a successful retry would prove nothing.
   */
  readonly onFailure: (error: DiskError) => void;
  readonly observer?: WalObserver;
  /** For tests; default SEGMENT_BYTES. */
  readonly segmentBytes?: number;
  /** `isFull` is true once this many bytes are not durable yet. Default: no limit. */
  readonly pendingBytesMax?: number;
  /**
   * True if the last writer recorded a commit index only after the entries up to it were durable.
   * Skein does; an etcd follower that is catching up saves both at once. If true, a commit index
   * after a tear proves data loss, and the WAL is refused instead of truncated. Default false.
   */
  readonly commitIsDurable?: boolean;
  /** etcd's --unsafe-no-fsync: tickets become durable when written. */
  readonly unsafeNoFsync?: boolean;
}

/**
 * The write-ahead log in etcd's format, with group commit. `save` frames records into memory at
 * once and returns a ticket; `flush` lets the disk thread write and sync what was framed; while one
 * sync runs the next batch gathers. Order of records is order of calls.
 *
 * Use per Ready: `if (!wal.isFull()) { t = wal.save(hs, entries); wal.flush(); }`, act on the
 * messages when `t <= wal.durableTicket()` or when `onDurable(t)` arrives.
 */
export interface Wal {
  /**
   * Appends a copy of `entries`, then `hardState` unless it is null, empty or unchanged. Returns a
   * ticket; the save is durable once `durableTicket() >= ticket`.
   *
   * Only entries or a changed term or vote create a new ticket (etcd: MustSync). For a new commit
   * index alone, the returned ticket may already be durable. After a failure the ticket never
   * becomes durable. Must not be called when `isFull()` or after `close`.
   */
  save(hardState: HardState | null, entries: readonly Entry[]): number;
  /**
   * Like `save`, but atomic across a crash. Use it to overwrite entries that no leader could
   * resend. Starts a new segment.
   * @throws DiskError if the segment cannot be created.
   */
  saveAtomically(hardState: HardState, entries: readonly Entry[]): number;
  /** Appends `hardState`, whose commit index has to be durable: always makes a new ticket. */
  saveCommit(hardState: HardState): number;
  /**
   * Appends a snapshot record; always makes a new ticket. The snapshot file must be durable before.
   * @throws AssertionError when `index` > 0 and `confState` is null.
   */
  saveSnapshot(snapshot: WalSnapshot): number;
  /**
   * True if etcd, starting at a snapshot with this index, would take overwritten entries for the
   * log. It skips the entries up to its snapshot, and so does not see that they cut the log short.
   * It would then vote with the term of a stale entry. The next entry ends that danger.
   */
  wouldReviveEntries(index: number): boolean;
  /**
   * Raises the recorded commit index to `index`, which must be durable locally. Creates no ticket:
   * the record becomes durable with the next sync.
   */
  noteCommit(index: number): void;
  /** Starts writing the saved records, or does so after the sync in flight. Does not block. */
  flush(): void;
  /**
   * Calls `done` once all saved entries up to `index` are durable, also those that replace older
   * ones; at once if they are. `done` gets an error if the WAL fails before that.
   */
  whenDurable(index: number, done: (error: Error | null) => void): void;
  /** True if no saved entry up to `index` is still on its way to the disk. */
  isDurable(index: number): boolean;
  /** The highest ticket that is durable; 0 before the first. */
  durableTicket(): number;
  /** The highest ticket issued; 0 before the first. */
  lastTicket(): number;
  /** The path of the newest segment that has its final name. It is open until `close`. */
  newestPath(): string;
  /** Bytes of all records that were saved since the log was opened. */
  savedBytes(): number;
  /** Bytes framed and not yet durable (commit-only records included until they are written). */
  pendingBytes(): number;
  /** True when `pendingBytes()` reached its limit: stop saving until an `onDurable` empties it. */
  isFull(): boolean;
  /**
   * Unlocks the segments that a restart does not need, as they only hold entries before `index`,
   * the index of a durable snapshot; `purge` may then delete them (etcd: ReleaseLockTo).
   */
  release(index: number): void;
  /**
   * Deletes the oldest released segments while more than `segmentsMax` exist; 0 keeps all. Those
   * that `keepFrom` keeps are deleted later.
   */
  purge(segmentsMax: number): void;
  /**
   * Retains entries from `index` on for followers while KEPT_FREE_BYTES of disk are free;
   * `Infinity` retains none. Returns the first retained index. Call it regularly, because each call
   * checks the free space.
   */
  keepFrom(index: number): number;
  /** Reads durable entries from `index` on. @throws WalError, DiskError. */
  readerAt(index: number): EntryReader;
  /** True for an error that means that the log cannot be read; false for a bug. */
  isUnreadable(error: unknown): error is Error;
  /**
   * Writes and syncs everything, unlocks and closes; `done` gets the failure, if any. It also waits
   * for the disk's other queue, so that the caller can open the member's files again.
   */
  close(done: (error: Error | null) => void): void;
}

/** Reads durable entries in index order. */
export interface EntryReader {
  /** Set if the last call has ended early, because the log is not cached. */
  readonly wait: DiskWait | null;
  /**
   * Reads about `bytesMax` bytes of the WAL and returns the entries found, possibly none. Stops at
   * index `last`, which must be durable. `termOf` gives the expected term of an index.
   * @throws WalError on corruption or a purged segment; DiskError.
   */
  read(last: number, termOf: (index: number) => number, bytesMax: number): readonly Entry[];
  /**
   * Instead of `read`: finds the terms of the entries up to the committed entry `anchor`, reading
   * about `bytesMax` bytes per call. Returns null until it has reached that entry.
   * @throws WalError on corruption or a purged segment; DiskError.
   */
  scanTerms(anchor: EntryId, bytesMax: number): TermTable | null;
  close(): void;
}

/** Where a log is started from: the entries up to `index` are in a snapshot. */
export interface WalStart {
  readonly index: number;
  readonly term: number;
}

/** What a log holds. */
export interface WalContent {
  readonly start: WalStart;
  /** The bytes of the metadata record, as they were written (walpb: NodeID 1, ClusterID 2). */
  readonly metadata: Uint8Array;
  /** The newest; null when none was written. */
  readonly hardState: HardState | null;
  /**
   * Contiguous entries after `start`, with overwrites applied. With a `StartChoice`: the entries
   * after its `appliedIndex`, preceded by up to `tailEntries` applied ones.
   */
  readonly entries: readonly Entry[];
  /** Index of the last entry, kept or not; that of the start when there is none. */
  readonly lastEntryIndex: number;
  /**
   * False if no snapshot record matches `start`. Tools treat that as an error; the server does not.
   */
  readonly snapshotFound: boolean;
}

/** An open WAL and the content read from it. */
export interface OpenedWal extends WalContent {
  readonly wal: Wal;
  /** True when a torn tail was cut off (a copy is in `<segment>.broken`). */
  readonly repaired: boolean;
  /** Names of the old segments that were not needed, and so not checked. */
  readonly unread: readonly string[];
}

/** Why a log is refused. */
export type WalErrorCode =
  | "not-found"
  | "locked"
  | "exists"
  | "corrupt"
  | "metadata-conflict"
  | "snapshot-mismatch"
  | "entry-gap"
  | "unexpected-type"
  | "file-gap"
  | "torn";

/** A log that must not be used; the message names file, byte offset and what to do. */
export class WalError extends Error {
  override readonly name = "WalError";
  readonly code: WalErrorCode;
  /** The segment, or the directory when no single file is to blame. */
  readonly file: string;
  /** Start of the refused frame, bytes from the start of `file`; -1 when not applicable. */
  readonly offset: number;
  /** One sentence: what the operator can do. */
  readonly remedy: string;

  constructor(what: {
    code: WalErrorCode;
    message: string;
    file: string;
    offset: number;
    remedy: string;
  }) {
    const at = what.offset < 0 ? what.file : `${what.file} at byte ${what.offset}`;
    super(`${what.message} (${at}). ${what.remedy}`);
    this.code = what.code;
    this.file = what.file;
    this.offset = what.offset;
    this.remedy = what.remedy;
  }
}
