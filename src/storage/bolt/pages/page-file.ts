import { newestMeta } from "./newest-meta.ts";
import { copyBytes } from "../../../base/byte-writer.ts";
import { type ByteSpan, copyOf, copyOfSpan, newSpan } from "../../../base/span.ts";
import { admitRead, DiskError } from "../../../platform/disk.ts";
import type { Disk, FileId } from "../../../platform/disk.ts";
import type { MemoryAccount } from "../../../platform/sched/memory-budget.ts";
import { LeafIndex } from "../cache/leaf-index.ts";
import { LeafLengths } from "../cache/leaf-lengths.ts";
import { PageCache } from "../cache/page-cache.ts";
import { FRAME_LOADS_MIN, PageFrames } from "../cache/page-frames.ts";
import { PartialReads } from "../cache/partial-reads.ts";
import { pageChecksum, wordsChecksum } from "../checksums/page-checksum.ts";
import { type PageChecksums, UNKNOWN_CHECKSUM } from "../checksums/page-checksums.ts";
import { BoltError } from "./error.ts";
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
import { pageProblem, reserved } from "./page.ts";
import type { LeafInFile, PageSource, ScanBuffer } from "./page.ts";
import { ReadAhead } from "./read-ahead.ts";
import { isRevisionKey } from "./revision-key.ts";

/**
 * The size of the cache for branch pages and for leaves under cursors, relative to the frames that
 * hold the pages of single lookups.
 */
const CACHE_PER_FRAME_BYTE = 1 / 3;
/**
 * A separate cache for the `key` bucket leaves that a compaction or hash visits once. It is small
 * so that the pages die in V8's young generation and do not need a full GC.
 */
const WALKED_BYTES = 512 * 1024;
/**
 * Leaves of up to this many pages have pools of frames too. Most Kubernetes objects need such a
 * leaf, and a new buffer for each read caused a full garbage collection every second.
 */
const LONG_FRAME_PAGES = [2, 4];
/** The size of each such pool, relative to the frames for single pages. */
const LONG_FRAMES_PER_FRAME_BYTE = 1 / 8;
/** Memory for frames in offline tools, which have no budget and read most pages only once. */
const OFFLINE_FRAME_BYTES = 24 * 1024 * 1024;
/** The cache of a file that is opened while other files hold the whole account. */
const RESERVED_BYTES_MIN = 4 * 1024 * 1024;

/** Reserves the rest of `account` for the caches of one file. Returns its `frameBytesMax`. */
export function reservePageCache(account: MemoryAccount): number {
  const bytes = Math.max(account.capBytes - account.usedBytes, RESERVED_BYTES_MIN);
  account.take(bytes);
  return Math.round(bytes / (1 + CACHE_PER_FRAME_BYTE));
}

/**
 * Most bytes of neighbouring leaves that are read with one call; they stay in the processor's
 * cache.
 */
const RUN_BYTES_MAX = 64 * 1024;

type PageSet = Pick<ReadonlySet<number>, "has">;
const NO_PAGES: PageSet = { has: () => false };

/** The error message for a checksum mismatch. */
const WRONG_CHECKSUM = "page does not match its checksum";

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
  /** Cached pages with overflow. Each has its own buffer, which outlives eviction unchanged. */
  readonly immutablePages = new WeakSet<Uint8Array>();
  readonly #disk: Disk;
  readonly #file: FileId;
  readonly #fileBytes: number;
  readonly #metaOffset: number;
  readonly #cache: PageCache;
  readonly #walked: PageCache;
  readonly #frames: PageFrames;
  /** Pools for leaves with overflow pages, by ascending frame size. */
  readonly #longFrames: readonly PageFrames[];
  readonly #leafIndex = new LeafIndex();
  readonly #leafLengths: LeafLengths;
  readonly #parts: PartialReads;
  readonly #framed = newSpan();
  readonly #ahead: ReadAhead;
  #checksums: PageChecksums | null = null;
  #longLoads = 0;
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
    this.#leafLengths = new LeafLengths(this.pageBytes);
    // A pool also holds FRAME_LOADS_MIN evicted frames, which a small budget cannot afford.
    const longBytes = frameBytesMax * LONG_FRAMES_PER_FRAME_BYTE;
    this.#longFrames = LONG_FRAME_PAGES.map((pages) => pages * this.pageBytes)
      .filter((frameBytes) => frameBytes * FRAME_LOADS_MIN <= frameBytesMax / 2)
      .map((frameBytes) => new PageFrames(frameBytes, longBytes));
    const restBytes = frameBytesMax - this.#longFrames.length * longBytes;
    this.#frames = new PageFrames(this.pageBytes, restBytes);
    this.#parts = new PartialReads(this.#leafIndex, (target, at) => this.#readAt(target, at));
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
    return this.#frames.loads + this.#longLoads;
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
    if (bytes.length > this.pageBytes) this.immutablePages.add(bytes);
    const fitsFrame = bytes.length === this.pageBytes || this.#poolFor(bytes.length) !== undefined;
    const isWalked = fitsFrame && isLeafOfChanges(bytes);
    (isWalked ? this.#walked : this.#cache).set(id, bytes);
    return bytes;
  }

  pageForScan(id: number, buffer: ScanBuffer): Uint8Array {
    const length = this.#leafLengths.get(id) * this.pageBytes;
    if (length === 0 || this.#cache.has(id) || this.#walked.has(id)) return this.page(id);
    const bytes = reserved(buffer, length);
    this.#readLong(bytes, id);
    return bytes;
  }

  /** How another thread can read and check a leaf. One of unknown length fails that check. */
  leafInFile(id: number): LeafInFile {
    const { pageBytes } = this;
    const usedBytes = this.#leafLengths.usedBytes(id) || pageBytes;
    const leafBytes = Math.ceil(usedBytes / pageBytes) * pageBytes;
    const checksum = this.#checksums?.get(id) ?? UNKNOWN_CHECKSUM;
    return { offset: id * pageBytes, usedBytes, leafBytes, checksum };
  }

  /** As in `TreePages`. */
  lonePages(id: number): number {
    return this.#leafLengths.isLone(id) ? this.#leafLengths.get(id) : 0;
  }

  /** Reads and checks a leaf that `#leafLengths` knows. The rest of `bytes` stays as it is. */
  #readLong(bytes: Uint8Array, id: number): void {
    const end = this.#leafLengths.usedBytes(id);
    this.#readAt({ bytes, start: 0, end }, id * this.pageBytes);
    if (this.#checksums?.get(id) === pageChecksum(bytes, end)) return;
    this.#read(bytes, id);
    this.#check(bytes, id);
  }

  borrow(id: number, out: ByteSpan): void {
    if (this.#frames.find(id, out)) return;
    const cached = this.#cache.get(id);
    if (cached !== null) {
      spanAll(cached, out);
      return;
    }
    for (const pool of this.#longFrames) {
      if (!pool.find(id, out)) continue;
      out.end = out.start + (1 + pageOverflow(out.bytes, out.start)) * this.pageBytes;
      return;
    }
    if (id >= this.endPage) throw this.damaged(id, "page is behind the end");
    const pages = this.#leafLengths.get(id);
    if (pages > 0) return this.#borrowLong(id, pages, out);
    this.#frames.load(id, out);
    try {
      this.#readAt(out, id * this.pageBytes);
      if (pageOverflow(out.bytes, out.start) === 0) {
        this.#checkFrame(this.#frames, out, id);
        return;
      }
    } catch (error) {
      this.#frames.delete(id);
      throw error;
    }
    this.#frames.delete(id);
    this.#borrowLong(id, 1 + pageOverflow(out.bytes, out.start), out);
  }

  /**
   * Continues `borrow` for a page that takes several `pages`.
   * Invariant: `loads` advances with each load of a pool, so no frame expires before `loads` says.
   */
  #borrowLong(id: number, pages: number, out: ByteSpan): void {
    const { pageBytes } = this;
    const pool = this.#poolFor(pages * pageBytes);
    if (pool === undefined || id + pages > this.endPage) return spanAll(this.page(id), out);
    this.#longLoads += 1;
    pool.load(id, out);
    out.end = out.start + pages * pageBytes;
    try {
      const { bytes, start } = out;
      const end = start + this.#leafLengths.usedBytes(id);
      if (end > start) {
        this.#readAt({ bytes, start, end }, id * pageBytes);
        const sum = wordsChecksum(pool.wordsOf(id), start >> 2, out.end >> 2, end >> 2);
        if (this.#checksums?.get(id) === sum) return;
      }
      this.#readAt(out, id * pageBytes);
      this.#checkFrame(pool, out, id);
    } catch (error) {
      pool.delete(id);
      throw error;
    }
  }

  #poolFor(bytes: number): PageFrames | undefined {
    return this.#longFrames.find(({ frameBytes }) => bytes <= frameBytes);
  }

  readPartial(id: number, main: number, sub: number, out: ByteSpan): boolean {
    if (this.#checksums === null || this.#leafLengths.get(id) > 0) return false;
    if (this.#frames.find(id, this.#framed))
      return this.#parts.pick(this.#framed, id, main, sub, out);
    // While there is space, the caller reads the whole page, which caches it.
    if (this.#cache.has(id) || this.#frames.canGrow) return false;
    const found = this.#parts.read(id, main, sub, out);
    if (found === "damaged") throw this.damaged(id, WRONG_CHECKSUM);
    return found === "found";
  }

  admit(id: number): void {
    const pages = Math.max(1, this.#leafLengths.get(id));
    admitRead(this.#disk, this.#file, id * this.pageBytes, pages * this.pageBytes);
  }

  /** As in `PageSource`. `unwritten`: pages that the file does not have yet. */
  prefetch(leaves: readonly number[], count: number, unwritten: PageSet = NO_PAGES): void {
    let touched = 0;
    // A run of adjacent leaves to read whole, because each holds several requested values.
    let first = 0;
    let end = 0;
    for (let i = 0; i < count; i++) {
      const id = leaves[i]!;
      if (id < 0 || (i > 0 && leaves[i - 1] === id) || this.#leafLengths.get(id) > 0) continue;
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
   * single page is valid until the next call only.
   */
  readUncached(id: number): Uint8Array {
    const framed = this.#framed;
    if (this.#frames.find(id, framed)) {
      const at = framed.bytes.byteOffset + framed.start;
      return new Uint8Array(framed.bytes.buffer, at, framed.end - framed.start);
    }
    const cached = this.#cache.get(id);
    if (cached !== null) return cached;
    const bytes = this.viewRaw(id);
    this.#check(bytes, id);
    return bytes;
  }

  /** Caches page `id`, which was just written. It is copied so that its arena can be reused. */
  keep(id: number, bytes: Uint8Array): void {
    this.forget(id);
    if (bytes.length !== this.pageBytes) {
      // Most such leaves are never read, and the others are read into a frame.
      if (this.#poolFor(bytes.length) !== undefined && isLeafOfChanges(bytes)) return;
      const copy = copyOf(bytes);
      this.immutablePages.add(copy);
      this.#cache.set(id, copy);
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
   * Updates the leaf index for page `id`. Call it for every written page, right after its
   * `pageChecksum` and before the page is read from disk.
   */
  note(id: number, bytes: Uint8Array): void {
    this.#leafLengths.set(id, isLeafOfChanges(bytes) ? bytes : null);
    if (bytes.length === this.pageBytes) this.#leafIndex.note(id, bytes, 0, this.pageBytes);
    else this.#leafIndex.forget(id);
  }

  /** Drops page `id` from all caches, because it is about to be overwritten. */
  forget(id: number): void {
    this.#cache.delete(id);
    this.#walked.delete(id);
    this.#frames.delete(id);
    for (const pool of this.#longFrames) pool.delete(id);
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

  /** An error about page `id`. */
  damaged(id: number, message: string): BoltError {
    return new BoltError({
      code: "damaged",
      message,
      file: this.path,
      page: id,
      pageBytes: this.pageBytes,
    });
  }

  #isOnDiskOnly(id: number, unwritten: PageSet): boolean {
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
    const pages = this.#leafLengths.get(id);
    const bytes = pages === 0 ? this.readRaw(id) : new Uint8Array(pages * this.pageBytes);
    if (pages === 0) this.#check(bytes, id);
    else this.#readLong(bytes, id);
    return bytes;
  }

  #check(bytes: Uint8Array, id: number): void {
    // A matching checksum means that the page's structure was validated earlier.
    if (this.#checksums !== null && this.#checksums.get(id) === pageChecksum(bytes)) return;
    const problem = this.problem(id, bytes);
    if (problem !== null) throw this.damaged(id, problem);
  }

  #checkFrame(pool: PageFrames, { bytes, start, end }: ByteSpan, id: number): void {
    const checksums = this.#checksums;
    if (checksums !== null) {
      const words = pool.wordsOf(id);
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
    this.#readAt(newSpan(target), id * this.pageBytes);
  }

  #readAt(target: ByteSpan, offset: number): void {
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
