import { assert } from "../../../base/assert.ts";
import type { Prng } from "../../../base/prng.ts";
import { DiskError, type FileScan } from "../../../platform/disk.ts";

/** Probability that a read misses the OS page cache. */
const UNCACHED_CHANCE = 0.5;
/** Maximum read-ahead, as a multiple of the requested length. */
const AHEAD_FACTOR_MAX = 3;

export interface VirtualScanOptions {
  readonly prng: Prng;
  /** As `Disk.readSync`. */
  readonly read: (target: Uint8Array, offset: number) => number;
  /** Calls back after the time that an operation of the disk takes. */
  readonly later: (callback: () => void) => void;
}

/**
 * A sequential scan of a `VirtualDisk` file. To expose caller bugs, it reads as early as possible,
 * so its data can be stale. Each read also overwrites the previously returned buffer.
 */
export class VirtualScan implements FileScan {
  readonly #options: VirtualScanOptions;
  /** Result of the last read, which requested the range [#start, #end). */
  #bytes = new Uint8Array(0);
  #start = 0;
  #end = 0;
  #isWaiting = false;
  #isClosed = false;

  constructor(options: VirtualScanOptions) {
    this.#options = options;
  }

  bytesAt(offset: number, count: number, onReady: () => void): Uint8Array | null {
    assert(!this.#isClosed, "scan: used after it was closed");
    if (this.#isWaiting) return null;
    if (offset >= this.#start && offset + count <= this.#end) {
      return this.#bytes.subarray(offset - this.#start);
    }
    const { prng, later } = this.#options;
    this.#start = offset;
    this.#end = offset + count * (1 + prng.below(AHEAD_FACTOR_MAX));
    this.#bytes.fill(0xff);
    this.#bytes = this.#read(offset, this.#end - offset);
    if (!prng.chance(UNCACHED_CHANCE)) return this.#bytes;
    this.#isWaiting = true;
    later(() => {
      this.#isWaiting = false;
      if (!this.#isClosed) onReady();
    });
    return null;
  }

  close(): void {
    this.#isClosed = true;
  }

  #read(offset: number, count: number): Uint8Array<ArrayBuffer> {
    const bytes = new Uint8Array(count);
    try {
      return bytes.subarray(0, this.#options.read(bytes, offset));
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      return bytes.subarray(0, 0);
    }
  }
}
