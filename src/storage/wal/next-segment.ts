import { DiskError } from "../../platform/disk.ts";
import type { Disk, DiskDone, DiskOp, FileId } from "../../platform/disk.ts";
import { lockSegment } from "./segments.ts";
import { WalError } from "./types.ts";

/**
 * Segments are preallocated with zeros in steps of this size, which makes later syncs cheaper
 * (docs/design/storage.md#wal). One step and its sync take the disk thread about a millisecond.
 */
export const GROW_BYTES = 512 * 1024;

/**
 * Preallocated zeros get their own sync only if the last sync took at most this long. On a slower
 * disk they are synced with the next WAL batch, which delays that batch less than an extra sync.
 */
const OWN_SYNC_MS_MAX = 2;

/** How far past the end of the log a segment is preallocated. */
const AHEAD_BYTES = 4 * 1024 * 1024;

/** The segment being written, or the next one while it has a temporary name. */
export interface GrowingSegment {
  readonly file: FileId;
  readonly path: string;
  /** The file was preallocated up to this offset. Appends may have made it longer. */
  allocatedBytes: number;
  /** True if preallocation ran out of disk space. Writing continues until a write fails. */
  full: boolean;
}

/**
 * Between batches, preallocates the current segment and creates the next one, so that cutting a
 * segment does not have to wait.
 */
export class SegmentPreparer {
  readonly #disk: Disk;
  readonly #dir: string;
  readonly #segmentBytes: number;
  readonly #onFailure: (error: DiskError) => void;
  #next: GrowingSegment | null = null;
  #busy = false;
  /** Creating the next segment failed. `take` retries, and only its failure is reported. */
  #cannotCreate = false;
  #count = 0;

  constructor(options: {
    disk: Disk;
    dir: string;
    segmentBytes: number;
    onFailure: (error: DiskError) => void;
  }) {
    this.#disk = options.disk;
    this.#dir = options.dir;
    this.#segmentBytes = options.segmentBytes;
    this.#onFailure = options.onFailure;
  }

  /** True while the disk works on a step. */
  get isBusy(): boolean {
    return this.#busy;
  }

  /**
   * Does at most one step; call it in the callback of each batch. `offset` is the end of the log.
   * Without `wantsZeros` the next segment is only created, and the files grow by their appends.
   */
  step(current: GrowingSegment, offset: number, wantsZeros: boolean): void {
    if (this.#busy) return;
    if (wantsZeros && this.#grow(current, offset)) return;
    if (offset < this.#segmentBytes / 2 || this.#cannotCreate) return;
    try {
      this.#next ??= this.#create();
    } catch (error) {
      if (!(error instanceof DiskError || error instanceof WalError)) throw error;
      this.#cannotCreate = true;
      return;
    }
    if (wantsZeros) this.#grow(this.#next, 0);
  }

  /** The next segment's file, locked, under its temporary name; made now if it is not there. */
  take(): GrowingSegment {
    const next = this.#next ?? this.#create();
    this.#next = null;
    this.#cannotCreate = false;
    return next;
  }

  /** Operations that delete a prepared segment which is not needed. */
  discard(): DiskOp[] {
    if (this.#next === null) return [];
    const { file, path } = this.#next;
    this.#next = null;
    return [
      { op: "close", file },
      { op: "unlink", path },
    ];
  }

  #grow(segment: GrowingSegment, offset: number): boolean {
    const { file, allocatedBytes } = segment;
    const wanted = Math.min(this.#segmentBytes, offset + AHEAD_BYTES);
    if (segment.full || allocatedBytes >= wanted) return false;
    const lengthBytes = Math.min(this.#segmentBytes, Math.max(allocatedBytes, offset) + GROW_BYTES);
    this.#busy = true;
    this.#enqueue([{ op: "allocate", file, lengthBytes }], (error) => {
      if (error === null) segment.allocatedBytes = lengthBytes;
      else if (error.code === "ENOSPC" || error.code === "EDQUOT") segment.full = true;
      else this.#onFailure(error);
    });
    const isSyncCheap = this.#disk.completedTimes().lastSyncMs <= OWN_SYNC_MS_MAX;
    // A separate list, because ENOSPC during preallocation is harmless but a failed sync is fatal.
    this.#enqueue(isSyncCheap ? [{ op: "sync", file }] : [], (error) => {
      this.#busy = false;
      if (error !== null) this.#onFailure(error);
    });
    return true;
  }

  #enqueue(ops: readonly DiskOp[], done: DiskDone): void {
    this.#disk.submit(ops, done, "log");
  }

  /**
   * Each file gets a new name, as earlier ones may still wait to be renamed.
   * @throws WalError, DiskError.
   */
  #create(): GrowingSegment {
    const path = `${this.#dir}/${this.#count++}.tmp`;
    const file = this.#disk.openSync(path, { write: true, create: true, exclusive: true });
    lockSegment(this.#disk, file, path);
    return { file, path, allocatedBytes: 0, full: false };
  }
}
