import { TRIM_INTERVAL_MS } from "../../../base/buffer-pool.ts";
import { copyBytes } from "../../../base/byte-writer.ts";
import type { Sliced } from "../../../base/sliced.ts";
import type { Clock } from "../../../platform/clock.ts";
import type { Disk, DiskOp, FileId } from "../../../platform/disk.ts";
import { ARENA_BYTES } from "../cache/page-arenas.ts";
import type { ChecksumFile } from "../checksums/checksum-file.ts";
import { pageChecksum } from "../checksums/page-checksum.ts";
import type { PageChecksums } from "../checksums/page-checksums.ts";
import type { FileLength } from "./file-length.ts";
import { NO_PAGE } from "./format.ts";
import { writeMark, writeMeta } from "./meta.ts";
import type { PageFile } from "./page-file.ts";

/** A staging buffer larger than this is kept only while the commits are large. */
const STAGING_KEPT_BYTES = 16 * 1024 * 1024;
/** Bytes of pages to checksum and copy between yields: about half a millisecond. */
export const STEP_BYTES = 512 * 1024;

/** What a commit writes. */
export interface CommitContent {
  readonly txid: number;
  readonly pages: Map<number, Uint8Array>;
  /** Free pages to overwrite with zeros. One may have been allocated since, and be in `pages`. */
  readonly zeroed: number[];
  rootPage: number;
  endPage: number;
}

export interface CommitWriterOptions {
  readonly disk: Disk;
  readonly file: FileId;
  readonly pages: PageFile;
  /** Gets the checksums of all pages that are written. */
  readonly checksums: PageChecksums;
  /** Makes the checksums durable with each commit; null: they are only in memory. */
  readonly checksumFile: ChecksumFile | null;
  readonly clock?: Clock | undefined;
}

/** Turns a commit into operations for the disk thread: pages, a sync, the meta page and a sync. */
export class CommitWriter {
  readonly #options: CommitWriterOptions;
  readonly #length: FileLength;
  /** Holds the bytes that the disk thread writes; only one commit at a time uses it. */
  #staging: Uint8Array;
  #largeCommitMs = 0;

  constructor(options: CommitWriterOptions, length: FileLength) {
    this.#options = options;
    this.#length = length;
    this.#staging = options.disk.sharedBuffer(ARENA_BYTES);
  }

  /** Computes and writes the checksums, and then gives the commit's operations to `submit`. */
  *preparing(commit: CommitContent, submit: (ops: DiskOp[]) => void): Sliced<void> {
    const { file, pages, checksums, checksumFile } = this.#options;
    const { pageBytes } = pages;
    const ops: DiskOp[] = [];
    const before = this.#length.bytes;
    const lengthBytes = this.#length.change(commit.endPage);
    if (lengthBytes !== null) ops.push({ op: "truncate", file, lengthBytes });
    // Shrinking needs no sync, because neither meta page references the removed pages.
    if (lengthBytes !== null && lengthBytes > before) ops.push({ op: "sync", file });
    const ids = [...commit.pages.keys()].sort((a, b) => a - b);
    const zeroBytes = commit.zeroed.length * pageBytes;
    let bytes = zeroBytes + pageBytes;
    for (const page of commit.pages.values()) bytes += page.length;
    const staging = this.#stage(bytes);
    ops.push(...this.#zeroingOps(commit.zeroed, staging.fill(0, 0, zeroBytes)));
    let at = zeroBytes;
    let stepEnd = STEP_BYTES;
    for (let i = 0; i < ids.length;) {
      const start = at;
      const first = ids[i]!;
      // Write contiguous pages with one operation.
      do {
        const page = commit.pages.get(ids[i]!)!;
        copyBytes(page, 0, page.length, staging, at);
        checksums.set(ids[i]!, pageChecksum(page));
        pages.note(ids[i]!, page);
        at += page.length;
        i += 1;
        if (at >= stepEnd) {
          stepEnd = at + STEP_BYTES;
          yield;
        }
      } while (i < ids.length && ids[i] === first + (at - start) / pageBytes);
      const offset = first * pageBytes;
      ops.push({ op: "write", file, bytes: staging, start, end: at, offset });
    }
    ops.push({ op: "sync", file });
    const { txid, rootPage, endPage } = commit;
    const end = at + pageBytes;
    const meta = { pageBytes, rootPage, freeListPage: NO_PAGE, endPage, txid };
    writeMeta(staging.subarray(at, end), txid % 2, meta);
    const summed = ids.flatMap((id) => (pages.outlines?.has(id) ? [id, id + 1] : id));
    const offset = (txid % 2) * pageBytes;
    ops.push({ op: "write", file, bytes: staging, start: at, end, offset }, { op: "sync", file });
    if (checksumFile === null) return submit(ops);
    checksumFile.commit({ txid, endPage, ids: summed }, (mark) => {
      writeMark(staging.subarray(at, end), mark);
      submit(ops);
    });
  }

  /** One write for each run of contiguous pages. Pages that the file has lost since need none. */
  #zeroingOps(ids: readonly number[], zeros: Uint8Array): DiskOp[] {
    const { file, pages } = this.#options;
    const runs: { readonly offset: number; end: number }[] = [];
    for (const id of ids) {
      const offset = id * pages.pageBytes;
      const last = runs.at(-1);
      if (offset >= this.#length.bytes) continue;
      if (last !== undefined && last.offset + last.end === offset) last.end += pages.pageBytes;
      else runs.push({ offset, end: pages.pageBytes });
    }
    return runs.map(({ offset, end }) => ({
      op: "write",
      file,
      bytes: zeros,
      start: 0,
      end,
      offset,
    }));
  }

  /** Call while no commit is in flight. Frees a large staging buffer that is no longer needed. */
  trimStaging(): void {
    if (this.#staging.length <= STAGING_KEPT_BYTES) return;
    const nowMs = this.#options.clock?.monotonicMs() ?? Number.POSITIVE_INFINITY;
    if (nowMs - this.#largeCommitMs < TRIM_INTERVAL_MS) return;
    this.#staging = this.#options.disk.sharedBuffer(ARENA_BYTES);
  }

  #stage(bytes: number): Uint8Array {
    if (2 * bytes > STAGING_KEPT_BYTES)
      this.#largeCommitMs = this.#options.clock?.monotonicMs() ?? 0;
    if (this.#staging.length < bytes) {
      this.#staging = this.#options.disk.sharedBuffer(Math.max(bytes, this.#staging.length * 2));
    }
    return this.#staging;
  }
}
