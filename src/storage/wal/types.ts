import type { EntryReader } from "./entry-reader.ts";
import type { DiskError } from "../../platform/disk.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Disk } from "../../platform/disk.ts";
import type { ConfState, Entry, HardState } from "../../raft/types.ts";

/** A segment is cut after the write that reaches this offset (etcd: SegmentSizeBytes). */
export const SEGMENT_BYTES = 64_000_000;

/**
 * Segments that only other members need are deleted when less than this is free on the disk: four
 * times what a member reserves for its own writes (`DISK_RESERVE_BYTES`), so that no client is
 * refused because of them. Between two checks far less is written.
 */
export const KEPT_FREE_BYTES = 512 * 1024 * 1024;
/** But at most this part of the file system: twice what is reserved there. */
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
  /** One list of writes with its fdatasync (etcd_disk_wal_fsync_duration_seconds). */
  synced(durationMs: number): void;
  /** Bytes handed to the file (etcd_disk_wal_write_bytes_total). */
  written(bytes: number): void;
}

/** Options of a log. */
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
   * The log can make nothing durable any more; called once. The caller must stop the member: a sync
   * that failed may have dropped pages, so retrying would lie.
   */
  readonly onFailure: (error: DiskError) => void;
  readonly observer?: WalObserver;
  /** For tests; default SEGMENT_BYTES. */
  readonly segmentBytes?: number;
  /** `isFull` is true once this many bytes are not durable yet. Default: no limit. */
  readonly pendingBytesMax?: number;
  /**
   * True when the writer of this log saved a commit index only after the entries up to it were
   * durable. Skein does; an etcd that catches up saves both at once. Then a commit index after a
   * tear proves that the torn entries had been durable, and the log is refused instead of cut.
   * Default false.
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
   * Appends `entries`, then `hardState` unless it is null, empty or equal to the last saved.
   * Returns the ticket that covers it: durable once `durableTicket() >= ticket`. Only entries, or
   * a term or vote that changed, make a new ticket; a commit index alone does not have to be
   * durable, so the ticket returned may be durable already (etcd: MustSync). Entry data is copied.
   * Must not be called when `isFull()`, after `close`, or after a failure (save then returns a
   * ticket that never becomes durable).
   */
  save(hardState: HardState | null, entries: readonly Entry[]): number;
  /**
   * As `save`, but a crash leaves all of it or nothing: for entries that overwrite others which
   * nobody could send again. Begins a segment. @throws DiskError when that cannot be made.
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
   * Records that entries up to `index`, which are durable here, are committed, unless the log says
   * so already. Makes no ticket: the record becomes durable with the next one.
   */
  noteCommit(index: number): void;
  /** Starts to write what was saved; while a sync runs, as soon as that ends. Cheap. */
  flush(): void;
  /** The highest ticket that is durable; 0 before the first. */
  durableTicket(): number;
  /** The highest ticket that was given; 0 before the first. */
  lastTicket(): number;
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
   * Keeps the entries from `index` on for other members while the disk has KEPT_FREE_BYTES to
   * spare; `Infinity` keeps none. Returns the first entry that is kept. To be called regularly, as
   * each call checks the free space.
   */
  keepFrom(index: number): number;
  /** Reads durable entries from `index` on. @throws WalError, DiskError. */
  readerAt(index: number): EntryReader;
  /** True for an error that means that the log cannot be read; false for a bug. */
  isUnreadable(error: unknown): error is Error;
  /** Writes and syncs everything, unlocks and closes; `done` gets the failure, if any. */
  close(done: (error: Error | null) => void): void;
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
   * The entries after `start`; with a `StartChoice` those after its `appliedIndex`, and the wanted
   * tail before. Contiguous, the latest write of each index.
   */
  readonly entries: readonly Entry[];
  /** Index of the last entry, kept or not; that of the start when there is none. */
  readonly lastEntryIndex: number;
  /** False when no snapshot record matches the start: tools refuse, the server goes on. */
  readonly snapshotFound: boolean;
}

/** An open log with what it held. */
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
