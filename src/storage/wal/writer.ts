import { assert } from "../../base/assert.ts";
import { afterSubmitted, DiskError, isMissingPath, isStalled } from "../../platform/disk.ts";
import type { DiskDone, DiskOp, FileId } from "../../platform/disk.ts";
import type { Entry, HardState } from "../../raft/types.ts";
import { encodeSnapshot } from "./codec.ts";
import { WalEntryReader } from "./entry-reader.ts";
import { RecordType, segmentName } from "./format.ts";
import type { SegmentName } from "./format.ts";
import { FrameWriter } from "./frame-writer.ts";
import type { Run } from "./frame-writer.ts";
import { SegmentPreparer } from "./next-segment.ts";
import type { GrowingSegment } from "./next-segment.ts";
import { KEPT_FREE_BYTES, KEPT_FREE_PART, SEGMENT_BYTES, WalError } from "./types.ts";
import type { Wal, WalOptions, WalSnapshot } from "./types.ts";
import { UnsyncedEntries } from "./unsynced-entries.ts";

/**
 * Records that only move the commit index wait in memory for the next sync, or until there are this
 * many bytes (as in etcd).
 */
const UNSYNCED_BYTES_MAX = 128 * 1024;

/**
 * Zeros are written ahead of the log only while the mean batch is smaller than this. They save a
 * fixed time in each sync, which is about what it costs to write this many of them.
 */
const LARGE_BATCH_BYTES = 32 * 1024;
/**
 * The weight of the newest batch in that mean. A few small batches among large ones do not count.
 */
const NEWEST_BATCH_WEIGHT = 1 / 16;

/** One segment of the directory; `file` is null once it is released (unlocked). */
export interface HeldSegment extends SegmentName {
  file: FileId | null;
}

/** Where writing continues, in a log that was just created or read. */
export interface WriterStart {
  readonly metadata: Uint8Array;
  readonly hardState: HardState | null;
  readonly lastIndex: number;
  /** As in `LogScan`. */
  readonly highestEntry: number;
  /** All segments of the directory, oldest first; the last one is written to. */
  readonly segments: HeldSegment[];
  /** Where the log ends in the last segment, the size of that file, and the running checksum. */
  readonly offset: number;
  readonly sizeBytes: number;
  readonly crc: number;
}

/**
 * Implements group commit. Records are framed when they are saved. One list of disk operations is
 * in flight at a time, and records saved meanwhile form the next list.
 *
 * Invariant: records reach the file in call order.
 * Invariant: the list in flight is followed by exactly `#ops`, then the frames not yet taken.
 * Invariant: a ticket is durable only after its last record is synced and, after a segment cut, the
 * rename and the directory sync are done.
 */
export class WalWriter implements Wal {
  readonly #options: WalOptions;
  readonly #segmentBytes: number;
  readonly #pendingBytesMax: number;
  readonly #metadata: Uint8Array;
  readonly #frames: FrameWriter;
  readonly #preparer: SegmentPreparer;
  readonly #segments: HeldSegment[];
  readonly #unsynced = new UnsyncedEntries();
  #current: GrowingSegment;
  /** The newest segment whose rename is done. */
  #named: SegmentName;
  /** The last argument of `purge`; 0 keeps all. */
  #segmentsMax = 0;
  /** The first entry that other members need. */
  #keptFrom = Number.POSITIVE_INFINITY;
  #state: HardState = { term: 0, vote: 0n, commit: 0 };
  #lastIndex: number;
  #highestEntry: number;
  #savedBytes = 0;
  /** The first operations of the next list; frames that were not taken yet follow. */
  #ops: DiskOp[] = [];
  /** True if no sync follows the last write yet, whether that is in `#ops` or an earlier list. */
  #dirty = false;
  /** The runs that `#ops` writes. */
  #runs: Run[] = [];
  #ticket = 0;
  #durable = 0;
  #pendingBytes = 0;
  /** Bytes saved since the last list was taken. */
  #gatheredBytes = 0;
  /** A moving average. It starts at the threshold, so that the first batch decides. */
  #meanBatchBytes = LARGE_BATCH_BYTES;
  #inFlight = false;
  #isPurging = false;
  #flushWanted = false;
  #failure: Error | null = null;
  #closing: ((error: Error | null) => void) | null = null;

  constructor(options: WalOptions, start: WriterStart) {
    const { disk, dir } = options;
    const last = start.segments.at(-1)!;
    assert(last.file !== null, "the last segment is open");
    this.#options = options;
    this.#segmentBytes = options.segmentBytes ?? SEGMENT_BYTES;
    this.#pendingBytesMax = options.pendingBytesMax ?? Infinity;
    this.#metadata = start.metadata;
    this.#state = start.hardState ?? this.#state;
    this.#lastIndex = start.lastIndex;
    this.#highestEntry = start.highestEntry;
    this.#segments = start.segments;
    this.#named = last;
    this.#current = {
      file: last.file,
      path: `${dir}/${last.name}`,
      allocatedBytes: start.sizeBytes,
      full: false,
    };
    this.#frames = new FrameWriter(disk, start);
    this.#preparer = new SegmentPreparer({
      disk,
      dir,
      segmentBytes: this.#segmentBytes,
      onFailure: (error) => this.#fail(error),
    });
  }

  save(hardState: HardState | null, entries: readonly Entry[]): number {
    assert(this.#closing === null, "save after close");
    assert(!this.isFull(), "save into a full log");
    if (this.#failure !== null) return Number.MAX_SAFE_INTEGER;
    const before = this.#frames.offset;
    return this.#saved(before, this.#frame(hardState, entries));
  }

  saveAtomically(hardState: HardState, entries: readonly Entry[]): number {
    assert(this.#closing === null && this.#failure === null, "save after the end");
    const index = this.#lastIndex + 1;
    // This is atomic because the segment joins the WAL only when it is renamed, after its sync.
    this.#beginSegment(this.#preparer.take());
    const before = this.#frames.offset;
    this.#frame(hardState, entries);
    this.#savedBytes += this.#frames.offset - before;
    // Overwriting may have shortened the log.
    this.#nameSegment(Math.min(index, this.#lastIndex + 1));
    return ++this.#ticket;
  }

  saveCommit(hardState: HardState): number {
    assert(this.#closing === null, "save after close");
    if (this.#failure !== null) return Number.MAX_SAFE_INTEGER;
    const before = this.#frames.offset;
    this.#state = hardState;
    this.#frames.state(hardState);
    return this.#saved(before, true);
  }

  saveSnapshot(snapshot: WalSnapshot): number {
    assert(this.#closing === null, "save after close");
    const { index, confState } = snapshot;
    assert(index === 0 || confState !== null, "a snapshot record needs its configuration");
    if (this.#failure !== null) return Number.MAX_SAFE_INTEGER;
    const before = this.#frames.offset;
    this.#frames.record(RecordType.snapshot, encodeSnapshot(snapshot));
    this.#lastIndex = Math.max(this.#lastIndex, index);
    return this.#saved(before, true);
  }

  wouldReviveEntries(index: number): boolean {
    return index >= this.#lastIndex && index < this.#highestEntry;
  }

  noteCommit(index: number): void {
    assert(this.#closing === null, "save after close");
    if (this.#failure !== null || index <= this.#state.commit) return;
    assert(this.#unsynced.isDurable(index), "the commit index is ahead of the durable log");
    const before = this.#frames.offset;
    this.#saveState({ ...this.#state, commit: index });
    this.#saved(before, false);
  }

  flush(): void {
    if (this.#inFlight) this.#flushWanted = true;
    else this.#start();
  }

  whenDurable(index: number, done: (error: Error | null) => void): void {
    this.#unsynced.whenDurable(index, done);
  }

  isDurable(index: number): boolean {
    return this.#unsynced.isDurable(index);
  }

  durableTicket(): number {
    return this.#durable;
  }

  lastTicket(): number {
    return this.#ticket;
  }

  newestPath(): string {
    return `${this.#options.dir}/${this.#named.name}`;
  }

  savedBytes(): number {
    return this.#savedBytes;
  }

  pendingBytes(): number {
    return this.#pendingBytes;
  }

  isFull(): boolean {
    return this.#pendingBytes >= this.#pendingBytesMax;
  }

  release(index: number): void {
    const keep = this.#segments.findLastIndex((segment) => segment.index < index);
    for (let i = 0; i < keep; i++) {
      const segment = this.#segments[i];
      if (segment.file === null) continue;
      // Closed only after the operations that still use the file.
      this.#takeFrames();
      this.#ops.push({ op: "close", file: segment.file });
      segment.file = null;
    }
    this.flush();
  }

  purge(segmentsMax: number): void {
    this.#segmentsMax = segmentsMax;
    this.#purgeUnneeded();
  }

  keepFrom(index: number): number {
    this.#keptFrom = index;
    this.#purgeUnneeded();
    // Delete only one. A follower that needed it cannot use the later segments either, and the next
    // call's `index` reflects that.
    if (this.#surplus() > 0 && this.#isDiskShort()) this.#purgeOldest(1);
    return Math.max(index, this.#segments[0]!.index);
  }

  readerAt(index: number): WalEntryReader {
    const { disk, dir } = this.#options;
    return new WalEntryReader({ disk, dir, segments: this.#segments }, index);
  }

  isUnreadable(error: unknown): error is Error {
    return error instanceof WalError || error instanceof DiskError;
  }

  /**
   * How many of the oldest segments can be deleted: beyond the wanted number, and not needed for a
   * restart.
   */
  #surplus(): number {
    if (this.#segmentsMax === 0 || this.#isPurging || this.#failure !== null) return 0;
    const held = this.#segments.findIndex(({ file }) => file !== null);
    return Math.max(0, Math.min(held, this.#segments.length - this.#segmentsMax));
  }

  #purgeUnneeded(): void {
    let count = this.#surplus();
    while (count > 0 && this.#segments[count]!.index > this.#keptFrom) count -= 1;
    if (count > 0) this.#purgeOldest(count);
  }

  #purgeOldest(count: number): void {
    const { dir } = this.#options;
    const segments = this.#segments;
    const surplus = segments.splice(0, count);
    this.#isPurging = true;
    // A separate list, because a failed unlink is not fatal. The list stops at the failure, so it
    // never leaves a gap between segments.
    const ops = surplus.map(({ name }): DiskOp => ({ op: "unlink", path: `${dir}/${name}` }));
    this.#enqueue(ops, (error) => {
      this.#isPurging = false;
      if (error === null) return;
      const failed = surplus.findIndex(({ name }) => error.path === `${dir}/${name}`);
      segments.unshift(...surplus.slice(error.code === "ENOENT" ? failed + 1 : failed));
      // The next snapshot calls `purge` again.
      this.#segmentsMax = 0;
    });
  }

  #isDiskShort(): boolean {
    const { disk, dir } = this.#options;
    const spared = Math.min(KEPT_FREE_BYTES, disk.capacityBytesSync(dir) / KEPT_FREE_PART);
    return disk.freeBytesSync(dir) < spared;
  }

  close(done: (error: Error | null) => void): void {
    assert(this.#closing === null, "closed twice");
    this.#closing = done;
    if (this.#failure !== null) this.#unsynced.fail(this.#failure);
    this.flush();
  }

  /** True when term or vote changed, so that the state must be durable before it is acted on. */
  #saveState(next: HardState | null): boolean {
    if (next === null) return false;
    const last = this.#state;
    const voted = next.term !== last.term || next.vote !== last.vote;
    if (!voted && next.commit === last.commit) return false;
    if (next.term === 0 && next.vote === 0n && next.commit === 0) return false;
    this.#state = next;
    this.#frames.state(next);
    return voted;
  }

  /** Frames entries and hard state; true when they have to be synced. */
  #frame(hardState: HardState | null, entries: readonly Entry[]): boolean {
    for (let i = 0; i < entries.length; i++) this.#frames.entry(entries[i]);
    if (entries.length > 0) {
      this.#unsynced.saved(entries[0].index);
      this.#lastIndex = entries[entries.length - 1].index;
      this.#highestEntry = Math.max(this.#highestEntry, this.#lastIndex);
    }
    return this.#saveState(hardState) || entries.length > 0;
  }

  #saved(before: number, mustSync: boolean): number {
    const bytes = this.#frames.offset - before;
    this.#savedBytes += bytes;
    this.#pendingBytes += bytes;
    this.#gatheredBytes += bytes;
    if (mustSync) this.#ticket++;
    if (this.#frames.offset >= this.#segmentBytes && !isStalled(this.#options.disk)) this.#cut();
    return this.#ticket;
  }

  /** Closes the current segment and frames the header records of the next one. */
  #cut(): void {
    let next: GrowingSegment;
    try {
      next = this.#preparer.take();
    } catch (error) {
      this.#failSoon(error as Error);
      return;
    }
    this.#beginSegment(next);
    this.#nameSegment(this.#lastIndex + 1);
  }

  #beginSegment(next: GrowingSegment): void {
    this.#takeFrames();
    const old = this.#current.file;
    this.#ops.push({ op: "truncate", file: old, lengthBytes: this.#frames.offset });
    this.#pushSync(old);
    this.#frames.startSegment();
    this.#current = next;
    this.#frames.crcRecord();
    this.#frames.record(RecordType.metadata, this.#metadata);
    if (this.#state.term !== 0) this.#frames.state(this.#state);
  }

  /** Syncs and renames the new segment. Entries from `index` on are in this or later segments. */
  #nameSegment(index: number): void {
    const { dir } = this.#options;
    const next = this.#current;
    this.#pendingBytes += this.#frames.offset;
    this.#gatheredBytes += this.#frames.offset;
    this.#takeFrames();
    this.#pushSync(next.file);
    const sequence = this.#segments.at(-1)!.sequence + 1;
    const name = segmentName(sequence, index);
    this.#ops.push({ op: "rename", from: next.path, to: `${dir}/${name}` });
    this.#ops.push({ op: "syncDir", path: dir });
    this.#segments.push({ name, sequence, index, file: next.file });
  }

  #pushSync(file: FileId): void {
    this.#dirty = false;
    if (this.#options.unsafeNoFsync !== true) this.#ops.push({ op: "sync", file });
  }

  /** Turns the frames gathered for the current segment into writes at the end of `#ops`. */
  #takeFrames(): void {
    const { file } = this.#current;
    for (const run of this.#frames.takeRuns()) {
      const { bytes, start, end, offset } = run;
      this.#runs.push(run);
      if (end === start) continue;
      this.#ops.push({ op: "write", file, bytes, start, end, offset });
      this.#dirty = true;
    }
  }

  #start(): void {
    if (this.#failure !== null) {
      this.#finishClose();
      return;
    }
    const mustSync = this.#ticket > this.#durable;
    const wanted =
      mustSync ||
      this.#ops.length > 0 ||
      this.#closing !== null ||
      this.#gatheredBytes >= UNSYNCED_BYTES_MAX;
    if (!wanted) return;
    this.#takeFrames();
    if (this.#dirty && (mustSync || this.#closing !== null)) this.#pushSync(this.#current.file);
    if (this.#ops.length === 0) {
      this.#finishClose();
      return;
    }
    if (this.#preparer.isBusy && this.#ops.some(({ op }) => op === "rename")) this.#awaitPreparer();
    else this.#submit();
  }

  /**
   * A segment must not be named before the outcome of its preparation is known. A failed sync may
   * lose pages, such as the header of an encrypted file, and the next sync would still succeed.
   */
  #awaitPreparer(): void {
    this.#inFlight = true;
    // Lists complete in order.
    this.#enqueue([], () => {
      this.#inFlight = false;
      this.#start();
    });
  }

  #enqueue(ops: readonly DiskOp[], done: DiskDone): void {
    this.#options.disk.submit(ops, done, "log");
  }

  #submit(): void {
    const { disk, clock, observer } = this.#options;
    const ops = this.#ops;
    const runs = this.#runs;
    const ticket = this.#ticket;
    const bytes = this.#gatheredBytes;
    const newest = this.#segments.at(-1)!;
    const startMs = clock.monotonicMs();
    this.#ops = [];
    this.#runs = [];
    this.#gatheredBytes = 0;
    this.#flushWanted = false;
    this.#inFlight = true;
    this.#unsynced.submitted();
    this.#enqueue(ops, (error) => {
      this.#inFlight = false;
      if (error !== null) {
        this.#fail(error);
        return;
      }
      if (this.#failure !== null) {
        this.#finishClose();
        return;
      }
      this.#named = newest;
      for (const run of runs) this.#frames.recycle(run);
      this.#pendingBytes -= bytes;
      this.#meanBatchBytes += (bytes - this.#meanBatchBytes) * NEWEST_BATCH_WEIGHT;
      observer?.written(bytes);
      observer?.synced(disk.completedTimes(), clock.monotonicMs() - startMs);
      this.#completed(ticket);
    });
  }

  #completed(ticket: number): void {
    const rose = ticket > this.#durable;
    this.#durable = ticket;
    this.#unsynced.synced();
    const areBatchesSmall = this.#meanBatchBytes < LARGE_BATCH_BYTES;
    this.#preparer.step(this.#current, this.#frames.offset, areBatchesSmall);
    if (areBatchesSmall) this.#frames.shrinkPool();
    // The next batch is submitted first: the callback would only delay it.
    if (this.#flushWanted) this.#start();
    if (rose) this.#options.onDurable(ticket);
    this.#unsynced.release();
    if (this.#closing !== null && !this.#inFlight) this.#finishClose();
  }

  /** Marks the WAL as permanently failed. Only the first failure is reported. */
  #fail(error: Error): void {
    if (this.#failure !== null) {
      this.#finishClose();
      return;
    }
    this.#failure = error;
    this.#ops = [];
    this.#runs = [];
    const { onFailure, dir } = this.#options;
    onFailure(error instanceof DiskError ? error : new DiskError("EIO", dir, error.message));
    // If the directory is gone, the database must stay readable, so its commits wait until `close`.
    if (!isMissingPath(error) || this.#closing !== null) this.#unsynced.fail(error);
    this.#finishClose();
  }

  /** Reports a synchronous failure asynchronously, like a disk error. */
  #failSoon(error: Error): void {
    this.#enqueue([], () => this.#fail(error));
  }

  #finishClose(): void {
    const done = this.#closing;
    if (done === null || this.#inFlight) return;
    const { disk } = this.#options;
    const ops = this.#preparer.discard();
    for (const segment of this.#segments) {
      if (segment.file !== null) ops.push({ op: "close", file: segment.file });
      segment.file = null;
    }
    if (ops.length === 0) return;
    this.#enqueue(ops, (error) => afterSubmitted(disk, () => done(this.#failure ?? error)));
  }
}
