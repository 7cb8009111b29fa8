import { copyBytes } from "../../../base/byte-writer.ts";
import { type ByteSpan, newSpan } from "../../../base/span.ts";
import type { PageScan } from "../cache/page-scan.ts";
import { META_PAGES } from "./format.ts";
import { type Meta, writeMeta } from "./meta.ts";

export interface FileSnapshotOptions {
  /** Gives the pages of trees; the image closes it. */
  readonly source: Pick<PageScan, "pageBytes" | "prepare" | "once" | "close">;
  /** The meta page of the commit that the image shows. */
  readonly meta: Meta;
  /** Whether page `id` belongs to a tree of that commit, also as an overflow page. */
  readonly isUsed: (id: number) => boolean;
  /** Called when the pages are no longer needed. */
  readonly onClose: () => void;
}

/**
 * The database file at one commit as a stream of bytes, as etcd makes a snapshot: two meta pages
 * that differ in their transaction numbers only, then all pages. Pages that belong to no tree are
 * sent as zeros, so that deleted data does not get out.
 */
export class FileSnapshot {
  readonly totalBytes: number;
  readonly #options: FileSnapshotOptions;
  readonly #pageBytes: number;
  /** Page that is read next. */
  #next = 0;
  /** What the reader has not taken yet of the last page. */
  readonly #rest: ByteSpan = newSpan();
  readonly #zeros: Uint8Array;
  #isClosed = false;

  constructor(options: FileSnapshotOptions) {
    this.#options = options;
    this.#pageBytes = options.source.pageBytes;
    this.totalBytes = options.meta.endPage * this.#pageBytes;
    this.#zeros = new Uint8Array(this.#pageBytes);
  }

  /**
   * Fetches the next `bytes`, at most SCAN_BYTES_MAX, so that `read` seldom waits for the disk.
   * False when they are not there yet: `onReady` is called then. Reading works without this, too.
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
   * @throws BoltError when a page is damaged, DiskError.
   */
  read(into: Uint8Array): number {
    const rest = this.#rest;
    let at = 0;
    while (at < into.length) {
      if (rest.start === rest.end && !this.#nextPage()) break;
      const bytes = Math.min(into.length - at, rest.end - rest.start);
      copyBytes(rest.bytes, rest.start, rest.start + bytes, into, at);
      rest.start += bytes;
      at += bytes;
    }
    // The memory of a single page is used by others before the next call.
    const isShared = rest.bytes.length <= this.#pageBytes;
    if (isShared && rest.start < rest.end) this.#show(rest.bytes.slice(rest.start, rest.end));
    return at;
  }

  /** Releases the pages. May be called twice. */
  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#options.source.close();
    this.#options.onClose();
  }

  #nextPage(): boolean {
    const { meta, source, isUsed } = this.#options;
    const id = this.#next;
    if (id >= meta.endPage) return false;
    if (id < META_PAGES) {
      const page = new Uint8Array(this.#pageBytes);
      writeMeta(page, id, { ...meta, txid: meta.txid - id });
      this.#show(page);
    } else {
      this.#show(isUsed(id) ? source.once(id) : this.#zeros);
    }
    this.#next += (this.#rest.end - this.#rest.start) / this.#pageBytes;
    return true;
  }

  #show(bytes: Uint8Array): void {
    const rest = this.#rest;
    rest.bytes = bytes;
    rest.start = 0;
    rest.end = bytes.length;
  }
}
