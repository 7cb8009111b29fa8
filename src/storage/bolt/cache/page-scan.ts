import { copyOf } from "../../../base/span.ts";
import { type FileScan, SCAN_BYTES_MAX } from "../../../platform/disk.ts";
import { pageOverflow } from "../pages/format.ts";
import { pageChecksum } from "../checksums/page-checksum.ts";
import type { PageChecksums } from "../checksums/page-checksums.ts";

const NO_BYTES = new Uint8Array(0);

export interface PageScanOptions {
  readonly pageBytes: number;
  readonly checksums: PageChecksums;
  readonly openScan: () => FileScan;
  /**
   * Pages that the file does not have at the beginning. In their places it may have older ones,
   * which `checksums` still vouches for.
   */
  readonly unwritten: ReadonlySet<number>;
  /** Reads a page in the usual way: it waits for the disk, and reports damage. */
  readonly once: (id: number) => Uint8Array;
}

/**
 * Reads pages that do not change meanwhile, for somebody who goes through the whole file and would
 * rather pause than hold the event loop. What a scan of the file brings counts only if it has its
 * checksum; all other pages are read in the usual way.
 */
export class PageScan {
  readonly pageBytes: number;
  readonly #options: PageScanOptions;
  #scan: FileScan | null = null;
  /** The bytes of the file from page `#first` on. */
  #window: Uint8Array = NO_BYTES;
  #first = 0;
  /** The last page was too long for a scan. The next may be too, and would be read twice. */
  #wasLong = false;

  constructor(options: PageScanOptions) {
    this.#options = options;
    this.pageBytes = options.pageBytes;
  }

  /**
   * Fetches `bytes` from page `id` on, at most SCAN_BYTES_MAX. False when they are not there yet:
   * `onReady` is called then.
   */
  prepare(id: number, bytes: number, onReady: () => void): boolean {
    if (this.#wasLong) return true;
    this.#scan ??= this.#options.openScan();
    const window = this.#scan.bytesAt(id * this.pageBytes, bytes, onReady);
    this.#window = window ?? NO_BYTES;
    this.#first = id;
    return window !== null;
  }

  /**
   * Page `id` with its overflow pages. A single page is valid until the next call of either method
   * only; several stay as they are.
   * @throws BoltError when it is damaged, DiskError.
   */
  once(id: number): Uint8Array {
    const page = this.#scanned(id) ?? this.#options.once(id);
    this.#wasLong = page.length > SCAN_BYTES_MAX;
    return page;
  }

  close(): void {
    this.#scan?.close();
  }

  #scanned(id: number): Uint8Array | null {
    const { pageBytes, checksums, unwritten } = this.#options;
    const window = this.#window;
    const start = (id - this.#first) * pageBytes;
    if (start < 0 || start + pageBytes > window.length || unwritten.has(id)) return null;
    const end = start + (1 + pageOverflow(window, start)) * pageBytes;
    if (end > window.length) return null;
    const page = window.subarray(start, end);
    if (pageChecksum(page) !== checksums.get(id)) return null;
    return page.length === pageBytes ? page : copyOf(page);
  }
}
