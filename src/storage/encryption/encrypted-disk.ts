import type { DiskReads } from "../../platform/disk-reads.ts";
import { assert } from "../../base/assert.ts";
import { DiskError } from "../../platform/disk.ts";
import type { Disk, DiskDone, DiskOp, DiskTimes, FileId, FileScan } from "../../platform/disk.ts";
import type { DiskQueue, LockKind, OpenOptions, PathTarget } from "../../platform/disk.ts";
import { performSync } from "../restore/blocking-disk.ts";
import { blockEnd, blockStart } from "./block-cipher.ts";
import { type Change, EncryptedFile, type Plan } from "./encrypted-file.ts";
import { planBytesMax, TRAILER_BYTES } from "./encrypted-file.ts";
import { HEADER_BYTES, type MasterKeys, readHeader } from "./header.ts";

/** Longer reads are decrypted in pieces of this size, which fit the CPU's cache. */
const READ_BYTES = 256 * 1024;
/** The smallest buffer for the ciphertext of a list. It holds a usual batch of the WAL. */
const STAGING_BYTES_MIN = 64 * 1024;
/** Unused buffers that are kept: enough for one commit of the database under full load. */
const STAGING_IDLE_BYTES_MAX = 12 * 1024 * 1024;

/** For offline tools, which also read plain snapshots. A member must never accept a plain file. */
export interface EncryptedDiskOptions {
  /** Plain files that are opened only for reading are read as they are. */
  readonly readsPlainFiles?: boolean;
}

/**
 * A Disk that encrypts the contents of all files (docs/design/storage.md#encryption).
 * Offsets and sizes refer to the plaintext. Using a file that is plain, or that none of the keys
 * opens, fails with ENOKEY.
 *
 * Blocks are rewritten whole, so a file may have only one writer at a time: one open file, which
 * makes no blocking change while it has submitted ones in flight.
 */
export class EncryptedDisk implements Disk {
  /** The disk that holds the ciphertext. */
  readonly inner: Disk;
  readonly headerBytes = HEADER_BYTES;
  /** Replacing the keys affects headers written from then on. See `rotateKeys`. */
  keys: MasterKeys;
  readonly #options: EncryptedDiskOptions;
  /** Plain files that are read as they are have no entry. */
  readonly #files = new Map<FileId, EncryptedFile>();
  readonly #readBuffer = new Uint8Array(READ_BYTES + TRAILER_BYTES);
  readonly #idle: Uint8Array[] = [];
  #renamingLists = 0;

  constructor(inner: Disk, keys: MasterKeys, options: EncryptedDiskOptions = {}) {
    this.inner = inner;
    this.keys = keys;
    this.#options = options;
  }

  get reads(): DiskReads {
    return this.inner.reads;
  }

  /** True while a submitted rename may run, which could hide a file from a directory listing. */
  get isRenaming(): boolean {
    return this.#renamingLists > 0;
  }

  submit(ops: readonly DiskOp[], done: DiskDone, queue?: DiskQueue): void {
    let bytes = 0;
    for (const op of ops) if (isChange(op)) bytes += planBytesMax(op);
    const staging = bytes === 0 ? null : this.#takeStaging(bytes);
    const plan = newPlan(staging ?? new Uint8Array(0));
    const files = new Set<EncryptedFile>();
    const failure = this.#plan(ops, plan, files);
    const renames = ops.some(({ op }) => op === "rename") ? 1 : 0;
    this.#renamingLists += renames;
    const settle: DiskDone = (innerError) => {
      const error = innerError ?? failure;
      this.#renamingLists -= renames;
      for (const file of files) file.settle(plan, error !== null);
      if (staging !== null) this.#recycle(staging);
      // A failed list may have skipped its close. The file then stays open, and needs its entry.
      for (const op of innerError === null ? plan.ops : []) {
        if (op.op === "close") this.#files.delete(op.file);
      }
      done(error);
    };
    this.inner.submit(plan.ops, settle, queue);
  }

  completedTimes(): DiskTimes {
    return this.inner.completedTimes();
  }

  operationAgeMs(): number {
    return this.inner.operationAgeMs();
  }

  scan(file: FileId): FileScan {
    const scan = this.inner.scan(file);
    const encrypted = this.#files.get(file);
    return encrypted === undefined ? scan : decryptingScan(scan, encrypted);
  }

  lookUp(path: string, done: (found: PathTarget) => void): void {
    if (this.inner.lookUp === undefined) done("unknown");
    else this.inner.lookUp(path, done);
  }

  openSync(path: string, options: OpenOptions): FileId {
    const { inner } = this;
    const file = inner.openSync(path, options);
    try {
      const mayBePlain = this.#options.readsPlainFiles === true && options.write !== true;
      if (mayBePlain && readHeader(inner, file, this.keys).kind === "plain") return file;
    } catch (error) {
      inner.closeSync(file);
      throw error;
    }
    this.#files.set(file, new EncryptedFile(inner, file, path, () => this.keys));
    return file;
  }

  closeSync(file: FileId): void {
    this.#files.delete(file);
    this.inner.closeSync(file);
  }

  readSync(
    file: FileId,
    target: Uint8Array,
    offset: number,
    start = 0,
    end = target.length,
  ): number {
    const encrypted = this.#files.get(file);
    if (encrypted === undefined) return this.inner.readSync(file, target, offset, start, end);
    const buffer = this.#readBuffer;
    let at = start;
    while (at < end) {
      const position = offset + at - start;
      const first = blockStart(position);
      const skipped = position - first;
      const wanted = Math.min(skipped + end - at, READ_BYTES);
      // Reading as far as a trailer would reach shows whether the contents end earlier.
      const read = this.inner.readSync(
        file,
        buffer,
        HEADER_BYTES + first,
        0,
        wanted + TRAILER_BYTES,
      );
      const found = read - TRAILER_BYTES;
      encrypted.decrypt(buffer.subarray(0, blockEnd(Math.max(0, found))), first);
      if (found <= skipped) break;
      target.set(buffer.subarray(skipped, found), at);
      at += found - skipped;
      if (found < wanted) break;
    }
    return at - start;
  }

  writeSync(file: FileId, bytes: Uint8Array, offset: number): void {
    this.#changeSync({ op: "write", file, bytes, start: 0, end: bytes.length, offset });
  }

  prepareAppendSync(file: FileId, offset: number): void {
    this.#writable(file).prepareAppend(offset);
  }

  truncateSync(file: FileId, lengthBytes: number): void {
    this.#changeSync({ op: "truncate", file, lengthBytes });
  }

  allocateSync(file: FileId, lengthBytes: number): void {
    this.#changeSync({ op: "allocate", file, lengthBytes });
  }

  sizeSync(file: FileId): number {
    return this.#files.get(file)?.size() ?? this.inner.sizeSync(file);
  }

  /** Ordinary memory, because the disk thread reads only the ciphertext. */
  sharedBuffer(sizeBytes: number): Uint8Array {
    return new Uint8Array(sizeBytes);
  }

  syncSync(file: FileId): void {
    this.inner.syncSync(file);
  }

  existsSync(path: string): boolean {
    return this.inner.existsSync(path);
  }

  freeBytesSync(path: string): number {
    return this.inner.freeBytesSync(path);
  }

  capacityBytesSync(path: string): number {
    return this.inner.capacityBytesSync(path);
  }

  listSync(path: string): string[] {
    return this.inner.listSync(path);
  }

  mkdirSync(path: string): void {
    this.inner.mkdirSync(path);
  }

  mkdirExclusiveSync(path: string): void {
    this.inner.mkdirExclusiveSync(path);
  }

  rmdirSync(path: string): void {
    this.inner.rmdirSync(path);
  }

  renameSync(from: string, to: string): void {
    this.inner.renameSync(from, to);
  }

  renameExclusiveSync(from: string, to: string): void {
    this.inner.renameExclusiveSync(from, to);
  }

  unlinkSync(path: string): void {
    this.inner.unlinkSync(path);
  }

  removeTreeSync(path: string): void {
    this.inner.removeTreeSync(path);
  }

  syncDirSync(path: string): void {
    this.inner.syncDirSync(path);
  }

  tryLockSync(file: FileId, kind?: LockKind): boolean {
    return this.inner.tryLockSync(file, kind);
  }

  /** Plans `ops` up to the first that fails, and returns its error. */
  #plan(ops: readonly DiskOp[], plan: Plan, files: Set<EncryptedFile>): DiskError | null {
    try {
      for (const op of ops) {
        if (isChange(op)) {
          const file = this.#writable(op.file);
          files.add(file);
          file.plan(op, plan);
        } else plan.ops.push(op);
      }
      return null;
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      return error;
    }
  }

  #changeSync(change: Change): void {
    const file = this.#writable(change.file);
    const plan = newPlan(new Uint8Array(planBytesMax(change)));
    let hasFailed = true;
    try {
      file.plan(change, plan);
      for (const op of plan.ops) performSync(this.inner, op);
      hasFailed = false;
    } finally {
      file.settle(plan, hasFailed);
    }
  }

  #writable(file: FileId): EncryptedFile {
    const encrypted = this.#files.get(file);
    assert(encrypted !== undefined, "the file is not open for writing");
    return encrypted;
  }

  #takeStaging(bytes: number): Uint8Array {
    const size = 2 ** Math.ceil(Math.log2(Math.max(bytes, STAGING_BYTES_MIN)));
    const at = this.#idle.findLastIndex(({ length }) => length === size);
    return at < 0 ? this.inner.sharedBuffer(size) : this.#idle.splice(at, 1)[0];
  }

  #recycle(staging: Uint8Array): void {
    if (staging.length > STAGING_IDLE_BYTES_MAX) return;
    this.#idle.push(staging);
    let bytes = this.#idle.reduce((sum, { length }) => sum + length, 0);
    while (bytes > STAGING_IDLE_BYTES_MAX) bytes -= this.#idle.shift()!.length;
  }
}

function isChange(op: DiskOp): op is Change {
  return op.op === "write" || op.op === "truncate" || op.op === "allocate";
}

function newPlan(memory: Uint8Array): Plan {
  let used = 0;
  return { ops: [], take: (sizeBytes) => memory.subarray(used, (used += sizeBytes)) };
}

function decryptingScan(scan: FileScan, file: EncryptedFile): FileScan {
  let buffer = new Uint8Array(0);
  return {
    bytesAt(offset, count, onReady) {
      const first = blockStart(offset);
      const wanted = offset - first + count;
      const raw = scan.bytesAt(HEADER_BYTES + first, wanted + TRAILER_BYTES, onReady);
      if (raw === null) return null;
      const found = Math.max(0, Math.min(wanted, raw.length - TRAILER_BYTES));
      if (buffer.length < blockEnd(found)) buffer = new Uint8Array(blockEnd(found));
      const blocks = buffer.subarray(0, blockEnd(found));
      blocks.set(raw.subarray(0, blocks.length));
      try {
        file.decrypt(blocks, first);
      } catch (error) {
        // A scan reports no errors. The caller falls back to an ordinary read.
        if (!(error instanceof DiskError)) throw error;
        return blocks.subarray(0, 0);
      }
      return blocks.subarray(offset - first, found);
    },
    close: () => scan.close(),
  };
}
