import { newestMeta } from "./newest-meta.ts";
import { copyBytes } from "../../../base/byte-writer.ts";
import { type ByteSpan, copyOf, copyOfSpan, newSpan } from "../../../base/span.ts";
import { admitRead, DiskError } from "../../../platform/disk.ts";
import type { Disk, FileId } from "../../../platform/disk.ts";
import type { MemoryAccount } from "../../../platform/sched/memory-budget.ts";
import { LeafIndex } from "../cache/leaf-index.ts";
import { PageCache } from "../cache/page-cache.ts";
import { FRAME_LOADS_MIN, PageFrames } from "../cache/page-frames.ts";
import { PartialReads } from "../cache/partial-reads.ts";
import { pageChecksum, wordsChecksum } from "../checksums/page-checksum.ts";
import { type PageChecksums, UNKNOWN_CHECKSUM } from "../checksums/page-checksums.ts";
import { BoltError, WRONG_CHECKSUM } from "./error.ts";
import {
  elementAt,
  leafKeyBytes,
  leafKeyStart,
  pageCount,
  PageFlag,
  pageFlags,
  pageOverflow,
} from "./format.ts";
import { META_PAGE_BYTES } from "./meta.ts";
import type { Meta } from "./meta.ts";
import { pageProblem, type PageSource } from "./page.ts";
import { reserved, type ScanBuffer } from "./scan-buffer.ts";
import { type LeafOutlines, holdsChanges } from "../values/leaf-outlines.ts";
import { ReadAhead } from "./read-ahead.ts";
import { isRevisionKey } from "./revision-key.ts";
import { keysChecksum } from "../checksums/keys-checksum.ts";

/**
 * The size of the cache for branch pages and for leaves under cursors, relative to the frames that
 * hold the pages of single lookups.
 */
const CACHE_PER_FRAME_BYTE = 1 / 3;
/**
 * The size of a separate cache for the `key` bucket leaves that a compaction or hash visits once.
 * It is small so that the pages die in V8's young generation and do not need a full GC.
 */
const WALKED_BYTES = 512 * 1024;
/** The longest leaf that the `#walked` cache takes. A longer one would evict too many others. */
const WALKED_LEAF_BYTES_MAX = WALKED_BYTES / 4;
/** The share of `frameBytesMax` that caches the values of long leaves instead of pages. */
const VALUES_PER_FRAME_BYTE = 1 / 4;
/** Memory for frames in offline tools, which have no budget and read most pages only once. */
const OFFLINE_FRAME_BYTES = 24 * 1024 * 1024;
/** The least memory for a file's caches, even if other files have used up the memory account. */
const RESERVED_BYTES_MIN = 4 * 1024 * 1024;

/** Reserves the rest of `account` for the caches of one file. Returns its `frameBytesMax`. */
export function reservePageCache(account: MemoryAccount): number {
  const bytes = Math.max(account.capBytes - account.usedBytes, RESERVED_BYTES_MIN);
  account.take(bytes);
  return Math.round(bytes / (1 + CACHE_PER_FRAME_BYTE));
}

/**
 * The most bytes of neighbouring leaves that one call reads. This many bytes still fit into the
 * processor's cache.
 */
const RUN_BYTES_MAX = 64 * 1024;

/** The most damaged pages that are remembered. Their errors take about a megabyte. */
const DAMAGED_PAGES_MAX = 1024;

type PageSet = Pick<ReadonlySet<number>, "has">;
const NO_PAGES: PageSet = { has: () => false };

/** Reads and verifies the pages of a database file, with bounded caches. */
export class PageFile implements PageSource {
  readonly pageBytes: number;
  /** The newest valid meta page at the time the file was opened. */
  readonly meta: Meta;
  /** The mark on that meta page; see `readMark`. */
  readonly mark: number;
  /** First page number that was never allocated; a writer raises it. */
  endPage: number;
  readonly path: string;
  readonly longLeaves = null;
  /** The error of each page that a read has found damaged, until it is free or reads correctly. */
  readonly damage = new Map<number, BoltError>();
  /** The share of this file's memory that is left for a `ValueCache`. */
  readonly valueBytesMax: number;
  /** If set, it gets the outline of each long leaf that is verified or written. */
  outlines: LeafOutlines | null = null;
  /** See `BoltOptions.survivesDamage`. */
  survivesDamage = false;
  readonly #disk: Disk;
  readonly #file: FileId;
  readonly #fileBytes: number;
  readonly #metaOffset: number;
  readonly #cache: PageCache;
  readonly #walked: PageCache;
  readonly #frames: PageFrames;
  readonly #leafIndex = new LeafIndex();
  readonly #parts: PartialReads;
  readonly #framed = newSpan();
  readonly #ahead: ReadAhead;
  #checksums: PageChecksums | null = null;
  #runWords: Int32Array | null = null;
  /** Receives prefetch results, so that V8 does not optimize the reads away. */
  touched = 0;

  /**
   * Looks for the meta pages of an open file.
   * @throws BoltError when neither is valid, or the file is shorter than they say.
   */
  constructor(disk: Disk, file: FileId, path: string, frameBytesMax = OFFLINE_FRAME_BYTES) {
    this.#disk = disk;
    this.#file = file;
    this.path = path;
    this.#cache = new PageCache(Math.ceil(frameBytesMax * CACHE_PER_FRAME_BYTE));
    this.#walked = new PageCache(Math.min(WALKED_BYTES, frameBytesMax));
    this.#fileBytes = disk.sizeSync(file);
    const { meta, mark, offset } = newestMeta(disk, file, path);
    this.meta = meta;
    this.mark = mark;
    this.#metaOffset = offset;
    this.pageBytes = this.meta.pageBytes;
    this.valueBytesMax = frameBytesMax * VALUES_PER_FRAME_BYTE;
    this.#frames = new PageFrames(this.pageBytes, frameBytesMax - this.valueBytesMax);
    this.#parts = new PartialReads(this.#leafIndex, (target, at) => this.readAt(target, at));
    this.#ahead = new ReadAhead(this.pageBytes, (target, id) => this.#read(target, id));
    this.endPage = this.meta.endPage;
    const wanted = this.meta.endPage * this.pageBytes;
    if (this.#fileBytes < wanted) {
      throw new BoltError({
        code: "truncated",
        message: `database has ${this.#fileBytes} bytes of ${wanted}`,
        file: path,
      });
    }
  }

  get loads(): number {
    return this.#frames.loads;
  }

  /** Writes the newest meta page again, unchanged. */
  rewriteMeta(): void {
    const bytes = new Uint8Array(META_PAGE_BYTES);
    this.#disk.readSync(this.#file, bytes, this.#metaOffset);
    this.#disk.writeSync(this.#file, bytes, this.#metaOffset);
  }

  page(id: number): Uint8Array {
    const cached = this.#cache.get(id) ?? this.#walked.get(id);
    if (cached !== null) return cached;
    const bytes = this.#copyOfFrame(id) ?? this.#readVerified(id);
    const isWalked = bytes.length <= WALKED_LEAF_BYTES_MAX && isLeafOfChanges(bytes);
    (isWalked ? this.#walked : this.#cache).set(id, bytes);
    return bytes;
  }

  pageForScan(id: number, _buffer: ScanBuffer): Uint8Array {
    return this.page(id);
  }

  /** Reads and verifies page `id`, whose length with its overflow pages is that of `target`. */
  readInto(target: Uint8Array, id: number): void {
    this.#read(target, id);
    this.#check(target, id);
  }

  borrow(id: number, out: ByteSpan): void {
    if (this.#frames.find(id, out)) return;
    const cached = this.#cache.get(id) ?? this.#walked.get(id);
    if (cached !== null) {
      spanAll(cached, out);
      return;
    }
    if (id >= this.endPage) throw this.damaged(id, "page is behind the end");
    this.#frames.load(id, out);
    try {
      this.readAt(out, id * this.pageBytes);
      if (pageOverflow(out.bytes, out.start) === 0) {
        this.#checkFrame(out, id);
        return;
      }
    } catch (error) {
      this.#frames.delete(id);
      throw error;
    }
    this.#frames.delete(id);
    spanAll(this.page(id), out);
  }

  readPartial(id: number, main: number, sub: number, out: ByteSpan): boolean {
    if (this.#checksums === null) return false;
    if (this.#frames.find(id, this.#framed))
      return this.#parts.pick(this.#framed, id, main, sub, out);
    // While the frames have space, the caller reads the whole page, so that it is cached.
    if (this.#cache.has(id) || this.#frames.canGrow) return false;
    const found = this.#parts.read(id, main, sub, out);
    if (found === "damaged") throw this.damaged(id, WRONG_CHECKSUM);
    return found === "found";
  }

  admit(id: number): void {
    const pages = this.outlines?.get(id)?.pages ?? 1;
    admitRead(this.#disk, this.#file, id * this.pageBytes, pages * this.pageBytes);
  }

  /** See `PageSource.prefetch`. `unwritten` has the pages that are not yet in the file. */
  prefetch(leaves: readonly number[], count: number, unwritten: PageSet = NO_PAGES): void {
    let touched = 0;
    // A run of adjacent leaves to read whole, because each holds several requested values.
    let first = 0;
    let end = 0;
    for (let i = 0; i < count; i++) {
      const id = leaves[i]!;
      if (id < 0 || (i > 0 && leaves[i - 1] === id) || this.outlines?.has(id)) continue;
      if (i + 1 === count || leaves[i + 1] !== id) {
        touched |= this.#leafIndex.prefetch(id) | this.#frames.prefetch(id);
      } else if (this.#isOnDiskOnly(id, unwritten)) {
        if (id !== end || (end + 1 - first) * this.pageBytes > RUN_BYTES_MAX) {
          this.#loadRun(first, end);
          first = id;
        }
        end = id + 1;
      }
    }
    // Read ahead for later batches, but only by extending a read that is needed anyway.
    for (let i = count; i < leaves.length && leaves[i] === end && end > first; i++) {
      const isFull = (end + 1 - first) * this.pageBytes > RUN_BYTES_MAX;
      if (isFull || !this.#isOnDiskOnly(end, unwritten)) break;
      end += 1;
    }
    this.#loadRun(first, end);
    this.touched = touched;
  }

  /**
   * As `page`, but does not put the page into the cache: for pages that are not needed again. A
   * single page is valid until the next call only. A page with overflow may be read into `buffer`.
   */
  readUncached(id: number, buffer?: ScanBuffer): Uint8Array {
    const framed = this.#framed;
    if (this.#frames.find(id, framed)) {
      const at = framed.bytes.byteOffset + framed.start;
      return new Uint8Array(framed.bytes.buffer, at, framed.end - framed.start);
    }
    const cached = this.#cache.get(id);
    if (cached !== null) return cached;
    const bytes = this.viewRaw(id, buffer);
    this.#check(bytes, id);
    return bytes;
  }

  /** Caches page `id`, which was just written. It is copied so that its arena can be reused. */
  keep(id: number, bytes: Uint8Array): void {
    this.forget(id);
    if (bytes.length !== this.pageBytes) {
      if (!this.outlines?.has(id)) this.#cache.set(id, copyOf(bytes));
      return;
    }
    const framed = this.#framed;
    this.#frames.loadWritten(id, framed);
    framed.bytes.set(bytes, framed.start);
  }

  /** Advances `loads` so that all pages returned by `borrow` count as expired. */
  expireBorrowed(): void {
    this.#frames.loads += FRAME_LOADS_MIN;
  }

  /**
   * Updates the leaf index and the keys checksum for page `id`. Call it for every written page,
   * right after its `pageChecksum` is stored and before the page is read from disk.
   */
  note(id: number, bytes: Uint8Array): void {
    this.outlines?.add(id, bytes);
    if (bytes.length === this.pageBytes) this.#leafIndex.note(id, bytes, 0, this.pageBytes);
    else this.#leafIndex.forget(id);
    if (bytes.length === this.pageBytes || !holdsChanges(bytes)) return;
    // An overflow page has no checksum of its own, so its place in the table is free.
    this.#checksums?.set(id + 1, keysChecksum(bytes, this.#checksums.get(id)));
  }

  /**
   * Call with a page that has failed its checksum. Returns true if it is a long leaf in which only
   * the clients' values can be wrong. Its keys may then be used, and each read of a value fails.
   */
  acceptKeys(id: number, bytes: Uint8Array): boolean {
    const checksums = this.#checksums;
    if (!this.survivesDamage || checksums === null || this.outlines === null) return false;
    if (pageProblem(bytes, 0, bytes.length, { id, endPage: this.endPage }) !== null) return false;
    if (bytes.length === this.pageBytes || !holdsChanges(bytes)) return false;
    if (keysChecksum(bytes, checksums.get(id)) !== checksums.get(id + 1)) return false;
    this.outlines.add(id, bytes);
    this.outlines.get(id)!.forgetChecksums();
    this.damaged(id, WRONG_CHECKSUM);
    return true;
  }

  /** Drops page `id` from all caches, because it is about to be overwritten. */
  forget(id: number): void {
    this.#cache.delete(id);
    this.#walked.delete(id);
    this.#frames.delete(id);
    this.#ahead.forget(id);
  }

  /**
   * A copy of page `id` with its overflow pages, read without the cache; only its length is
   * checked.
   * @throws BoltError when it reaches beyond the last page.
   */
  readRaw(id: number): Uint8Array {
    const bytes = this.viewRaw(id);
    return bytes.length === this.pageBytes ? copyOf(bytes) : bytes;
  }

  /**
   * As `readRaw`, but the next call may change the bytes. Fast for pages in ascending order. A page
   * with overflow is read into `buffer`.
   */
  viewRaw(id: number, buffer?: ScanBuffer): Uint8Array {
    const { pageBytes } = this;
    if (id >= this.endPage) throw this.damaged(id, "page is behind the end");
    const first = this.#ahead.view(id, this.endPage);
    const pages = 1 + pageOverflow(first, 0);
    if (pages === 1) return first;
    if (id + pages > this.endPage) throw this.damaged(id, `page claims ${pages} pages`);
    const all = buffer ? reserved(buffer, pages * pageBytes) : new Uint8Array(pages * pageBytes);
    this.#read(all, id);
    return all;
  }

  /**
   * Verifies all later reads against `checksums`. A page with no known checksum is trusted on first
   * read, and its checksum is recorded.
   */
  verifyWith(checksums: PageChecksums): void {
    this.#checksums = checksums;
  }

  /** Validates `bytes` as page `id`. Returns the problem, or null. */
  problem(id: number, bytes: Uint8Array): string | null {
    const checksums = this.#checksums;
    const sum = checksums === null ? UNKNOWN_CHECKSUM : pageChecksum(bytes);
    const known = checksums === null ? UNKNOWN_CHECKSUM : checksums.get(id);
    if (known !== UNKNOWN_CHECKSUM && known !== sum) return WRONG_CHECKSUM;
    const problem = pageProblem(bytes, 0, bytes.length, { id, endPage: this.endPage });
    if (problem !== null || checksums === null) return problem;
    checksums.set(id, sum);
    this.note(id, bytes);
    return null;
  }

  /** Remembers that page `id` is damaged, and returns the error. */
  damaged(id: number, message: string): BoltError {
    const error = new BoltError({
      code: "damaged",
      message,
      file: this.path,
      page: id,
      pageBytes: this.pageBytes,
    });
    if (this.damage.size < DAMAGED_PAGES_MAX) this.damage.set(id, error);
    this.outlines?.get(id)?.markSuspect();
    return error;
  }

  #isOnDiskOnly(id: number, unwritten: PageSet): boolean {
    if (this.outlines?.has(id)) return false;
    return !this.#frames.has(id) && !this.#cache.has(id) && !unwritten.has(id);
  }

  /** Reads pages [first, end) in one call, and caches those whose checksums match. */
  #loadRun(first: number, end: number): void {
    const { pageBytes } = this;
    if (end - first < 2 || end > this.endPage || this.#checksums === null) return;
    const words = (this.#runWords ??= new Int32Array(RUN_BYTES_MAX / 4));
    const run = new Uint8Array(words.buffer, 0, (end - first) * pageBytes);
    this.#read(run, first);
    for (let id = first, at = 0; id < end; id++, at += pageBytes) {
      if (pageOverflow(run, at) !== 0) continue;
      if (this.#checksums.get(id) !== wordsChecksum(words, at >> 2, (at + pageBytes) >> 2))
        continue;
      this.#frames.load(id, this.#framed);
      copyBytes(run, at, at + pageBytes, this.#framed.bytes, this.#framed.start);
    }
  }

  #readVerified(id: number): Uint8Array {
    const bytes = this.readRaw(id);
    this.#check(bytes, id);
    return bytes;
  }

  #check(bytes: Uint8Array, id: number): void {
    // A matching checksum means that the page's structure was validated earlier.
    if (this.#checksums !== null && this.#checksums.get(id) === pageChecksum(bytes)) return;
    const problem = this.problem(id, bytes);
    if (problem !== null) throw this.damaged(id, problem);
  }

  #checkFrame({ bytes, start, end }: ByteSpan, id: number): void {
    const checksums = this.#checksums;
    if (checksums !== null) {
      const words = this.#frames.wordsOf(id);
      if (checksums.get(id) === wordsChecksum(words, start >> 2, end >> 2)) return;
    }
    const problem = this.problem(id, copyOf(bytes, start, end));
    if (problem !== null) throw this.damaged(id, problem);
  }

  #copyOfFrame(id: number): Uint8Array | null {
    const framed = this.#framed;
    return this.#frames.find(id, framed) ? copyOfSpan(framed) : null;
  }

  #read(target: Uint8Array, id: number): void {
    this.readAt(newSpan(target), id * this.pageBytes);
  }

  /** Fills `target` from the file, and verifies nothing. @throws DiskError, DiskWait */
  readAt(target: ByteSpan, offset: number): void {
    const read = this.#disk.readSync(this.#file, target.bytes, offset, target.start, target.end);
    if (read < target.end - target.start) throw new DiskError("EIO", this.path, "read");
  }
}

function isLeafOfChanges(page: Uint8Array): boolean {
  if (pageFlags(page, 0) !== PageFlag.leaf || pageCount(page, 0) === 0) return false;
  const first = elementAt(0, 0);
  const key = leafKeyStart(page, first);
  return isRevisionKey(page, key, key + leafKeyBytes(page, first));
}

function spanAll(bytes: Uint8Array, out: ByteSpan): void {
  out.bytes = bytes;
  out.start = 0;
  out.end = bytes.length;
}
