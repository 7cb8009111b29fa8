import { assert } from "../../../base/assert.ts";
import type { Prng } from "../../../base/prng.ts";
import { DiskError, type FileScan } from "../../../platform/disk.ts";

/** How likely the bytes that are asked for are not in the system's cache. */
const UNCACHED_CHANCE = 0.5;

/** Options of `VirtualScan`. */
export interface VirtualScanOptions {
  readonly prng: Prng;
  /** As `Disk.readSync`. */
  readonly read: (target: Uint8Array, offset: number) => number;
  /** Calls back after the time that an operation of the disk takes. */
  readonly later: (callback: () => void) => void;
}

/**
 * A scan of a file of `VirtualDisk`. It gives the oldest bytes that it may, those of the moment of
 * the question, and spoils them at the next one.
 */
export class VirtualScan implements FileScan {
  readonly #options: VirtualScanOptions;
  #bytes = new Uint8Array(0);
  /** The offset of `#bytes` if they were waited for, until they are fetched. */
  #awaitedAt: number | null = null;
  #isWaiting = false;
  #isClosed = false;

  constructor(options: VirtualScanOptions) {
    this.#options = options;
  }

  bytesAt(offset: number, count: number, onReady: () => void): Uint8Array | null {
    assert(!this.#isClosed, "scan: used after it was closed");
    if (this.#isWaiting) return null;
    const wasAwaited = this.#awaitedAt === offset;
    this.#awaitedAt = null;
    if (wasAwaited) return this.#bytes;
    const { prng, later } = this.#options;
    this.#bytes.fill(0xff);
    this.#bytes = this.#read(offset, count);
    if (!prng.chance(UNCACHED_CHANCE)) return this.#bytes;
    this.#awaitedAt = offset;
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
