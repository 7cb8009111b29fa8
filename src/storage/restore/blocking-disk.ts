import { DiskReads } from "../../platform/disk-reads.ts";
import { unreachable } from "../../base/assert.ts";
import { DiskError } from "../../platform/disk.ts";
import type { Disk, DiskDone, DiskOp, DiskTimes, FileId, FileScan } from "../../platform/disk.ts";
import type { LockKind, OpenOptions } from "../../platform/disk.ts";

/**
 * A Disk wrapper that lets offline tools use the backend, WAL and snapshot code without an event
 * loop. `submit` runs the operations at once on this thread, and `settle` runs the callbacks.
 */
export class BlockingDisk implements Disk {
  /** How many bytes were read so far, for showing progress. */
  readBytes = 0;
  /** Not those of the inner disk, so every read blocks. */
  readonly reads = new DiskReads();
  readonly #disk: Disk;
  #completions: (() => void)[] = [];

  constructor(disk: Disk) {
    this.#disk = disk;
  }

  /** Runs all pending callbacks, including those of lists that the callbacks submit. */
  settle(): void {
    while (this.#completions.length > 0) {
      const due = this.#completions;
      this.#completions = [];
      for (const complete of due) complete();
    }
  }

  submit(ops: readonly DiskOp[], done: DiskDone): void {
    let failure: DiskError | null = null;
    try {
      for (const op of ops) performSync(this.#disk, op);
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      failure = error;
    }
    this.#completions.push(() => done(failure));
  }

  sharedBuffer(sizeBytes: number): Uint8Array {
    return new Uint8Array(sizeBytes);
  }

  completedTimes(): DiskTimes {
    return { totalMs: 0, syncMs: 0, lastSyncMs: 0 };
  }

  operationAgeMs(): number {
    return 0;
  }

  scan(file: FileId): FileScan {
    return this.#disk.scan(file);
  }

  openSync(path: string, options: OpenOptions): FileId {
    return this.#disk.openSync(path, options);
  }

  closeSync(file: FileId): void {
    this.#disk.closeSync(file);
  }

  readSync(...read: Parameters<Disk["readSync"]>): number {
    const bytes = this.#disk.readSync(...read);
    this.readBytes += bytes;
    return bytes;
  }

  writeSync(file: FileId, bytes: Uint8Array, offset: number): void {
    this.#disk.writeSync(file, bytes, offset);
  }

  syncSync(file: FileId): void {
    this.#disk.syncSync(file);
  }

  truncateSync(file: FileId, lengthBytes: number): void {
    this.#disk.truncateSync(file, lengthBytes);
  }

  allocateSync(file: FileId, lengthBytes: number): void {
    this.#disk.allocateSync(file, lengthBytes);
  }

  sizeSync(file: FileId): number {
    return this.#disk.sizeSync(file);
  }

  existsSync(path: string): boolean {
    return this.#disk.existsSync(path);
  }

  freeBytesSync(path: string): number {
    return this.#disk.freeBytesSync(path);
  }

  capacityBytesSync(path: string): number {
    return this.#disk.capacityBytesSync(path);
  }

  listSync(path: string): string[] {
    return this.#disk.listSync(path);
  }

  mkdirSync(path: string): void {
    this.#disk.mkdirSync(path);
  }

  mkdirExclusiveSync(path: string): void {
    this.#disk.mkdirExclusiveSync(path);
  }

  rmdirSync(path: string): void {
    this.#disk.rmdirSync(path);
  }

  renameSync(from: string, to: string): void {
    this.#disk.renameSync(from, to);
  }

  renameExclusiveSync(from: string, to: string): void {
    this.#disk.renameExclusiveSync(from, to);
  }

  unlinkSync(path: string): void {
    this.#disk.unlinkSync(path);
  }

  removeTreeSync(path: string): void {
    this.#disk.removeTreeSync(path);
  }

  syncDirSync(path: string): void {
    this.#disk.syncDirSync(path);
  }

  tryLockSync(file: FileId, kind?: LockKind): boolean {
    return this.#disk.tryLockSync(file, kind);
  }
}

/** Runs one operation with blocking calls. @throws DiskError. */
export function performSync(disk: Disk, op: DiskOp): void {
  switch (op.op) {
    case "write":
      return disk.writeSync(op.file, op.bytes.subarray(op.start, op.end), op.offset);
    case "sync":
      return disk.syncSync(op.file);
    case "truncate":
      return disk.truncateSync(op.file, op.lengthBytes);
    case "allocate":
      return disk.allocateSync(op.file, op.lengthBytes);
    case "rename":
      return disk.renameSync(op.from, op.to);
    case "unlink":
      return disk.unlinkSync(op.path);
    case "syncDir":
      return disk.syncDirSync(op.path);
    case "close":
      return disk.closeSync(op.file);
    default:
      return unreachable(op);
  }
}
