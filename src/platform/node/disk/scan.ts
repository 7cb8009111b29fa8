import * as fs from "node:fs";
import type { FileScan } from "../../disk.ts";
import { SCAN_BYTES_MAX } from "../../disk.ts";
import { openFile } from "./posix.ts";

/** Offsets and lengths of direct reads are multiples of this. */
const BLOCK_BYTES = 4096;
const WASM_PAGE_BYTES = 64 * 1024;
/** Bytes of one direct read. Syncs of the log may have to wait behind it. */
const DIRECT_BYTES = 2 * SCAN_BYTES_MAX;
/** A read that is faster than this, 2 GB/s, has found its bytes in memory. */
const MEMORY_BYTES_PER_MS = 2_000_000;
/** On a slow machine so has one that takes less than this many times as long as its repetition. */
const REPETITION_FACTOR = 4;
/** One that is slower than 100 MB/s has not, and is not repeated: the disk may be failing. */
const DISK_BYTES_PER_MS = 100_000;
/** Slow reads before the first direct one: a single one may only have lost its core. */
const SLOW_READS_MIN = 2;
/** After n slow reads come 2^n direct ones; n is counted up to this. */
const SLOW_READS_MAX = 7;

/** What the types of Node lack. */
declare const WebAssembly: { Memory: new (size: { initial: number }) => { buffer: ArrayBuffer } };

export interface NodeScanOptions {
  /** Stays its owner's, and has to be open for each `bytesAt`. */
  readonly fd: number;
  readonly path: string;
  readonly monotonicMs: () => number;
}

/**
 * Reads on the spot what the system has in its cache. The rest is read on another thread, and past
 * the cache (O_DIRECT) where the system can: to fill the cache costs ten times the CPU time, and
 * pushes out pages that requests need. Node cannot ask what is cached, so it goes by how long reads
 * take (docs/decisions/0019-snapshots-bypass-the-cache.md).
 */
export class NodeScan implements FileScan {
  readonly #options: NodeScanOptions;
  readonly #buffer = alignedBuffer(DIRECT_BYTES);
  /** The buffer stands for the bytes [#start, #end) of the file, and has the first `#filled`. */
  #start = 0;
  #end = 0;
  #filled = 0;
  #slowReads = 0;
  #directReadsLeft = 0;
  /** A descriptor of its own for the other thread; null until it is needed. */
  #besideFd: number | null = null;
  #canBeDirect = fs.constants.O_DIRECT !== undefined;
  #isReading = false;
  #isClosed = false;

  constructor(options: NodeScanOptions) {
    this.#options = options;
  }

  bytesAt(offset: number, count: number, onReady: () => void): Uint8Array | null {
    if (this.#isReading) return null;
    if (offset < this.#start || offset + count > this.#end) {
      const start = offset - (offset % BLOCK_BYTES);
      if (this.#directReadsLeft > 0 && this.#readBeside(start, onReady)) return null;
      this.#readHere(offset, count);
    }
    return this.#buffer.subarray(Math.min(offset - this.#start, this.#filled), this.#filled);
  }

  close(): void {
    this.#isClosed = true;
    // Else the read could end in another file that gets the same descriptor.
    if (!this.#isReading) this.#closeBesideFd();
  }

  /** Reads on the spot, and decides how the next reads are made. */
  #readHere(offset: number, count: number): void {
    const tookMs = this.#timedRead(offset, count);
    const isSlow =
      tookMs > count / DISK_BYTES_PER_MS ||
      (tookMs > count / MEMORY_BYTES_PER_MS &&
        tookMs > REPETITION_FACTOR * this.#timedRead(offset, count));
    const slowReads = this.#slowReads + (isSlow ? 1 : -1);
    this.#slowReads = Math.min(Math.max(slowReads, 0), SLOW_READS_MAX);
    this.#directReadsLeft = isSlow && slowReads >= SLOW_READS_MIN ? 2 ** this.#slowReads : 0;
  }

  /** Reads through the cache; returns how long that took, ms. */
  #timedRead(offset: number, count: number): number {
    const { fd, monotonicMs } = this.#options;
    const beganMs = monotonicMs();
    this.#setWindow(offset, count, 0);
    try {
      this.#filled = fs.readSync(fd, this.#buffer, 0, count, offset);
    } catch {
      // Who needs the bytes will read them, and meet the error.
    }
    return monotonicMs() - beganMs;
  }

  /** Begins a read on another thread; false when the file cannot be opened for that. */
  #readBeside(start: number, onReady: () => void): boolean {
    this.#besideFd ??= this.#open();
    if (this.#besideFd === null) return false;
    this.#directReadsLeft -= 1;
    this.#isReading = true;
    fs.read(this.#besideFd, this.#buffer, 0, DIRECT_BYTES, start, (error, filled) => {
      this.#isReading = false;
      this.#setWindow(start, DIRECT_BYTES, error === null ? filled : 0);
      // Some file systems refuse only the reads.
      if (error !== null) this.#canBeDirect = false;
      if (error !== null || this.#isClosed) this.#closeBesideFd();
      if (!this.#isClosed) onReady();
    });
    return true;
  }

  #setWindow(start: number, count: number, filled: number): void {
    [this.#start, this.#end, this.#filled] = [start, start + count, filled];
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

  #closeBesideFd(): void {
    // Nothing was written, so an error here would mean nothing.
    if (this.#besideFd !== null) fs.close(this.#besideFd, () => {});
    this.#besideFd = null;
  }
}

/**
 * Memory that begins at a page, as direct reads need it. In Node only that of WebAssembly does;
 * where there is none, the first direct read fails, and the others go through the cache.
 */
function alignedBuffer(bytes: number): Uint8Array {
  try {
    return new Uint8Array(new WebAssembly.Memory({ initial: bytes / WASM_PAGE_BYTES }).buffer);
  } catch {
    return new Uint8Array(bytes);
  }
}
