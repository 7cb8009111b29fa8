import * as fs from "node:fs";
import type { FileScan } from "../../disk.ts";
import { SCAN_BYTES_MAX } from "../../disk.ts";
import { openFile } from "./posix.ts";

/** Offsets and lengths of direct reads are multiples of this. */
const BLOCK_BYTES = 4096;
const WASM_PAGE_BYTES = 64 * 1024;
/** Bytes of one direct read. Syncs of the log may have to wait behind it. */
const DIRECT_BYTES = 2 * SCAN_BYTES_MAX;

/** Missing from Node's type definitions. */
declare const WebAssembly: { Memory: new (size: { initial: number }) => { buffer: ArrayBuffer } };

export interface NodeScanOptions {
  /** Owned by the caller. Must be open during every `bytesAt` call. */
  readonly fd: number;
  readonly path: string;
  /** True if a read of these bytes is known not to wait. */
  readonly isCached: (offset: number, bytes: number) => boolean;
  /** Shared by a disk's scans. They use one thread of Node's pool, so a stall cannot fill it. */
  readonly pool: { isInUse: boolean };
}

/**
 * Reads cached data synchronously, and other data on the thread pool with O_DIRECT where supported.
 * Filling the OS page cache would cost ten times the CPU and evict pages that requests need
 * (docs/design/storage.md#sending-snapshots).
 */
export class NodeScan implements FileScan {
  readonly #options: NodeScanOptions;
  readonly #buffer = alignedBuffer(DIRECT_BYTES);
  /** The buffer covers file bytes [#start, #end). Only its first `#filled` bytes are valid. */
  #start = 0;
  #end = 0;
  #filled = 0;
  /** A separate descriptor for asynchronous reads, opened on first use. */
  #asyncFd: number | null = null;
  #canBeDirect = fs.constants.O_DIRECT !== undefined;
  #isReading = false;
  #isClosed = false;

  constructor(options: NodeScanOptions) {
    this.#options = options;
  }

  bytesAt(offset: number, count: number, onReady: () => void): Uint8Array | null {
    if (this.#isReading) return null;
    if (offset < this.#start || offset + count > this.#end) {
      this.#setWindow(offset, count, 0);
      if (this.#options.isCached(offset, count)) this.#readSync(offset, count);
      else if (this.#readAsync(offset - (offset % BLOCK_BYTES), onReady)) return null;
    }
    return this.#buffer.subarray(Math.min(offset - this.#start, this.#filled), this.#filled);
  }

  close(): void {
    this.#isClosed = true;
    // If we closed it now, the pending read could hit another file that reuses the descriptor.
    if (!this.#isReading) this.#closeAsyncFd();
  }

  #readSync(offset: number, count: number): void {
    try {
      this.#filled = fs.readSync(this.#options.fd, this.#buffer, 0, count, offset);
    } catch {
      // The caller falls back to an ordinary read, which reports the error.
    }
  }

  /** Begins a read on another thread; false if that is in use, or the file cannot be opened. */
  #readAsync(start: number, onReady: () => void): boolean {
    const { pool } = this.#options;
    if (pool.isInUse) return false;
    this.#asyncFd ??= this.#open();
    if (this.#asyncFd === null) return false;
    this.#isReading = pool.isInUse = true;
    fs.read(this.#asyncFd, this.#buffer, 0, DIRECT_BYTES, start, (error, filled) => {
      this.#isReading = pool.isInUse = false;
      this.#setWindow(start, DIRECT_BYTES, error === null ? filled : 0);
      // Some file systems accept O_DIRECT on open and then fail the reads.
      if (error !== null) this.#canBeDirect = false;
      if (error !== null || this.#isClosed) this.#closeAsyncFd();
      if (!this.#isClosed) onReady();
    });
    return true;
  }

  #setWindow(start: number, count: number, filled: number): void {
    this.#start = start;
    this.#end = start + count;
    this.#filled = filled;
  }

  #open(): number | null {
    const { O_RDONLY, O_DIRECT } = fs.constants;
    try {
      return openFile(this.#options.path, O_RDONLY | (this.#canBeDirect ? O_DIRECT : 0));
    } catch {
      if (!this.#canBeDirect) return null;
      this.#canBeDirect = false;
      return this.#open();
    }
  }

  #closeAsyncFd(): void {
    // Nothing was written, so an error here would mean nothing.
    if (this.#asyncFd !== null) fs.close(this.#asyncFd, () => {});
    this.#asyncFd = null;
  }
}

/**
 * Allocates page-aligned memory for direct reads. In Node only WebAssembly memory is aligned.
 * Without WebAssembly the first direct read fails, and later reads use the page cache.
 */
function alignedBuffer(bytes: number): Uint8Array {
  try {
    return new Uint8Array(new WebAssembly.Memory({ initial: bytes / WASM_PAGE_BYTES }).buffer);
  } catch {
    return new Uint8Array(bytes);
  }
}
