import { copyBytes } from "../../../base/byte-writer.ts";
import { type ByteSpan, newSpan } from "../../../base/span.ts";
import type { PageScan } from "../cache/page-scan.ts";
import { META_PAGES } from "./format.ts";
import { type Meta, writeMeta } from "./meta.ts";
import type { ScanBuffer } from "./scan-buffer.ts";

export interface FileSnapshotOptions {
  /** The source of tree pages. Closed together with the snapshot. */
  readonly source: Pick<PageScan, "pageBytes" | "prepare" | "readUncached" | "close">;
  /** The meta page of the snapshot's commit. */
  readonly meta: Meta;
  /** Whether page `id` belongs to a tree of that commit, also as an overflow page. */
  readonly isUsed: (id: number) => boolean;
  /** Called when the pages are no longer needed. */
  readonly onClose: () => void;
}

/**
 * A database snapshot in etcd's format, as a byte stream: two meta pages that differ only in txid,
 * then all other pages. Free pages are sent as zeros, so deleted data does not leak.
 */
export class FileSnapshot {
  readonly totalBytes: number;
  readonly #options: FileSnapshotOptions;
  readonly #pageBytes: number;
  /** Page that is read next. */
  #next = 0;
  /** The unread part of the current page. */
  readonly #rest: ByteSpan = newSpan();
  readonly #zeros: Uint8Array;
  /** Memory for pages with overflow. A read that gives up must find its first page unchanged. */
  readonly #buffers: readonly ScanBuffer[] = [newSpan(), newSpan()];
  #isClosed = false;

  constructor(options: FileSnapshotOptions) {
    this.#options = options;
    this.#pageBytes = options.source.pageBytes;
    this.totalBytes = options.meta.endPage * this.#pageBytes;
    this.#zeros = new Uint8Array(this.#pageBytes);
  }

  /**
   * Optionally prefetches the next `bytes` (at most SCAN_BYTES_MAX), so that `read` rarely blocks.
   * Returns false if the read is pending, and calls `onReady` when it completes.
   */
  prepare(bytes: number, onReady: () => void): boolean {
    const { meta, source, isUsed } = this.#options;
    const missing = bytes - (this.#rest.end - this.#rest.start);
    const end = Math.min(this.#next + missing / this.#pageBytes, meta.endPage);
    for (let id = this.#next; id < end; id++) {
      if (isUsed(id)) return source.prepare(id, bytes, onReady);
    }
    return true;
  }

  /**
   * Fills `into` with the next bytes; returns how many, less than its length only at the end.
   * @throws BoltError when a page is damaged, DiskError; DiskWait, and then the position stays.
   */
  read(into: Uint8Array): number {
    const next = this.#next;
    const { bytes, start, end } = this.#rest;
    const spare = this.#buffers.find((each) => each.bytes.buffer !== bytes.buffer);
    try {
      return this.#fill(into, spare ?? this.#buffers[0]!);
    } catch (error) {
      this.#next = next;
      this.#setSpan(bytes.subarray(start, end));
      throw error;
    }
  }

  #fill(into: Uint8Array, buffer: ScanBuffer): number {
    const rest = this.#rest;
    let at = 0;
    while (at < into.length) {
      if (rest.start === rest.end && !this.#nextPage(buffer)) break;
      const bytes = Math.min(into.length - at, rest.end - rest.start);
      copyBytes(rest.bytes, rest.start, rest.start + bytes, into, at);
      rest.start += bytes;
      at += bytes;
    }
    // A single page's buffer may be reused before the next call, so copy the unread part.
    const isShared = rest.bytes.length <= this.#pageBytes;
    if (isShared && rest.start < rest.end) this.#setSpan(rest.bytes.slice(rest.start, rest.end));
    return at;
  }

  /** Releases the pages. May be called twice. */
  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#options.source.close();
    this.#options.onClose();
  }

  #nextPage(buffer: ScanBuffer): boolean {
    const { meta, source, isUsed } = this.#options;
    const id = this.#next;
    if (id >= meta.endPage) return false;
    if (id < META_PAGES) {
      const page = new Uint8Array(this.#pageBytes);
      writeMeta(page, id, { ...meta, txid: meta.txid - id });
      this.#setSpan(page);
    } else {
      this.#setSpan(isUsed(id) ? source.readUncached(id, buffer) : this.#zeros);
    }
    this.#next += (this.#rest.end - this.#rest.start) / this.#pageBytes;
    return true;
  }

  #setSpan(bytes: Uint8Array): void {
    const rest = this.#rest;
    rest.bytes = bytes;
    rest.start = 0;
    rest.end = bytes.length;
  }
}
