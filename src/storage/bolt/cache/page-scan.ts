import { newSpan } from "../../../base/span.ts";
import { reserved, type ScanBuffer } from "../pages/scan-buffer.ts";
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
   * Pages not yet on disk when the scan starts. The file may hold older pages with these ids that
   * still match `checksums`.
   */
  readonly unwritten: ReadonlySet<number>;
  /** The fallback: a blocking page read that reports corruption. */
  readonly readUncached: (id: number, buffer: ScanBuffer) => Uint8Array;
}

/**
 * Reads pinned pages sequentially, mostly without blocking the event loop. A page from the FileScan
 * is used only if its checksum matches. Any other page is read with the blocking fallback.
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
   * Prefetches `bytes` (at most SCAN_BYTES_MAX) from page `id` on. Returns false if the read is
   * pending, and calls `onReady` when it completes.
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
   * Returns page `id` with its overflow pages. A page without overflow is valid only until the next
   * call on this scan; a longer one until `buffer` is used again.
   * @throws BoltError if it is corrupt; DiskError.
   */
  readUncached(id: number, buffer: ScanBuffer = newSpan()): Uint8Array {
    const page = this.#scanned(id, buffer) ?? this.#options.readUncached(id, buffer);
    this.#wasLong = page.length > SCAN_BYTES_MAX;
    return page;
  }

  close(): void {
    this.#scan?.close();
  }

  #scanned(id: number, buffer: ScanBuffer): Uint8Array | null {
    const { pageBytes, checksums, unwritten } = this.#options;
    const window = this.#window;
    const start = (id - this.#first) * pageBytes;
    if (start < 0 || start + pageBytes > window.length || unwritten.has(id)) return null;
    const end = start + (1 + pageOverflow(window, start)) * pageBytes;
    if (end > window.length) return null;
    const page = window.subarray(start, end);
    if (pageChecksum(page) !== checksums.get(id)) return null;
    if (page.length === pageBytes) return page;
    const copy = reserved(buffer, page.length);
    copy.set(page);
    return copy;
  }
}
