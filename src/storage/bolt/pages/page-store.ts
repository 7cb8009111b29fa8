import type { BufferPool } from "../../../base/buffer-pool.ts";
import { assert } from "../../../base/assert.ts";
import { type ByteSpan, copyOf } from "../../../base/span.ts";
import { inOneGo, type Sliced } from "../../../base/sliced.ts";
import type { DiskError } from "../../../platform/disk.ts";
import type { Scheduler, StepOutcome } from "../../../platform/sched/scheduler.ts";
import type { CommitGate } from "../../backend/backend.ts";
import { PageScrub } from "../checksums/page-scrub.ts";
import { PageScan } from "../cache/page-scan.ts";
import {
  type CommitContent,
  CommitWriter,
  type CommitWriterOptions,
  STEP_BYTES,
} from "./commit-writer.ts";
import { NO_PAGE, PAGE_HEADER_BYTES } from "./format.ts";
import { BatchSpace, FileLength } from "./file-length.ts";
import { FileSnapshot } from "./file-snapshot.ts";
import { FreedPages, type FreedRun, FreePages } from "./free-pages.ts";
import type { PageFile } from "./page-file.ts";
import type { TreePages } from "./page-builder.ts";
import type { PageSource } from "./page.ts";
import type { ScanBuffer } from "./scan-buffer.ts";
import { StalePages } from "./stale-pages.ts";
import { UnwrittenPages } from "./unwritten-pages.ts";
import type { LeafOutlines } from "../values/leaf-outlines.ts";
import { LongLeaves } from "../values/long-leaves.ts";

/**
 * Freed runs that are looked at after each commit, in about 2 ms. Nearly all commits free fewer.
 */
const RELEASE_RUNS_MAX = 16 * 1024;
/** The pages of one write of zeros: enough to make the cost of the system call small. */
const ZEROED_PAGES_MAX = 256;
/** Freed runs that are looked at in one step of `release`, for those that are left over. */
const RELEASE_STEP_RUNS = 2048;

/** How long a commit took, in ms. */
export interface CommitTimes {
  /** Merging the batch into the trees. */
  readonly spillMs: number;
  /** Preparing the pages, and the disk's work on them. */
  readonly writeMs: number;
  /** From its beginning until it was durable, with the waits for queues and the event loop. */
  readonly waitMs: number;
}

/** Called when a commit is durable. */
export type CommitObserver = (times: CommitTimes) => void;

/** A commit on its way to the disk. */
interface Commit extends CommitContent {
  batch: number;
  spillMs: number;
  prepareMs: number;
  readonly beganMs: number;
  gate?: CommitGate | undefined;
}

export interface PageStoreOptions extends CommitWriterOptions {
  readonly outlines: LeafOutlines;
  readonly buffers: BufferPool;
  /** True for pages below `endPage` that belong to no tree. */
  readonly isFree: (id: number) => boolean;
  /** Called when page `id` is allocated, so that caches can drop its old content. */
  readonly onNewPage: (id: number) => void;
  /** Runs large commits in steps. Without it each commit is prepared at once. */
  readonly scheduler?: Scheduler | undefined;
  readonly onCommit?: CommitObserver | undefined;
  /** Called once, when nothing can be made durable any more. */
  readonly onFailure: (error: DiskError) => void;
}

/**
 * Allocates, frees and commits the pages of one file for a single writer. New pages stay in memory
 * until they are written. A commit writes its pages, syncs, writes the meta page and syncs again.
 * Commits that arrive meanwhile are merged into one.
 *
 * Invariant: a page is never overwritten while the last durable tree or an open root references it.
 */
export class PageStore implements TreePages, PageSource {
  readonly pageBytes: number;
  /** From this page on, the file is only the working space of a running defragmentation. */
  borrowedFrom = Infinity;
  /** Non-null while a defragmentation erases deleted data. Each commit updates it. */
  stale: StalePages | null = null;
  readonly longLeaves: LongLeaves;
  /** Batch number of the last commit that is on the disk. */
  durableBatch = 0;
  /** See `Backend.syncMs`. It is the lower of two measurements, so one outlier does not count. */
  syncMs = 0;
  #lastSyncMs = 0;
  readonly #options: PageStoreOptions;
  readonly #file: PageFile;
  readonly #free = new FreePages();
  readonly #memory: UnwrittenPages;
  readonly #unwritten: ReadonlyMap<number, Uint8Array>;
  /** New pages that the next commit has to write. */
  #dirty = new Map<number, Uint8Array>();
  /** Free pages that the next commit has to overwrite with zeros. */
  readonly #zeroed: number[] = [];
  readonly #freed = new FreedPages();
  #space = new BatchSpace();
  #pins = 0;
  #version = 0;
  #batch = 0;
  #txid: number;
  readonly #length: FileLength;
  #inFlight: Commit | null = null;
  #waiting: Commit | null = null;
  #failed = false;
  readonly #writer: CommitWriter;

  constructor(options: PageStoreOptions) {
    const { disk, file, pages, isFree, outlines, buffers } = options;
    this.#options = options;
    this.#file = pages;
    this.pageBytes = pages.pageBytes;
    this.#txid = pages.meta.txid;
    this.#length = new FileLength(disk.sizeSync(file), pages.pageBytes);
    this.#writer = new CommitWriter(options, this.#length);
    this.#memory = new UnwrittenPages(pages.pageBytes, buffers, () => pages.expireBorrowed());
    this.#unwritten = this.#memory.pages;
    this.longLeaves = new LongLeaves({
      file: pages,
      outlines,
      unwritten: this.#unwritten,
      buffers,
      cacheBytesMax: pages.valueBytesMax,
    });
    for (let id = 0; id < pages.endPage; id++) if (isFree(id)) this.#free.add(id, 1);
  }

  /** Bytes of the file. */
  get fileBytes(): number {
    return Math.max(this.#length.bytes, this.#file.endPage * this.pageBytes);
  }

  /** First page number that does not exist, so the size of the database in pages. */
  get endPage(): number {
    return this.#file.endPage;
  }

  /** Number of pages in the current trees, plus the two meta pages. */
  get usedPages(): number {
    return this.#file.endPage - this.#free.count - this.#freed.count;
  }

  /** `usedPages` in bytes. */
  get usedBytes(): number {
    return this.usedPages * this.pageBytes;
  }

  /** Bytes of memory held by pages that are not yet on disk. */
  get unwrittenBytes(): number {
    return this.#memory.heldBytes;
  }

  /** True when no commit is on its way to the disk, or when commits have failed for good. */
  get isIdle(): boolean {
    return this.#failed || (this.#inFlight === null && this.#waiting === null);
  }

  get isGrowingNeedlessly(): boolean {
    return this.#space.isGrowingNeedlessly(this.endPage);
  }

  get loads(): number {
    return this.#file.loads;
  }

  page(id: number): Uint8Array {
    const page = this.#unwritten.get(id);
    return page === undefined ? this.#file.page(id) : copyOf(page);
  }

  pageForScan(id: number, buffer: ScanBuffer): Uint8Array {
    return this.longLeaves.outline(id)?.keysPage(buffer) ?? this.page(id);
  }

  /** The checksum of page `id` in the file; null if the page is only in memory. */
  checksumInFile(id: number): number | null {
    return this.#unwritten.has(id) ? null : this.#options.checksums.get(id);
  }

  borrow(id: number, out: ByteSpan): void {
    const page = this.#unwritten.size === 0 ? undefined : this.#unwritten.get(id);
    if (page === undefined) {
      this.#file.borrow(id, out);
      return;
    }
    out.bytes = page.length === this.pageBytes ? page : copyOf(page);
    out.start = 0;
    out.end = page.length;
  }

  readPartial(id: number, main: number, sub: number, out: ByteSpan): boolean {
    if (this.#unwritten.size > 0 && this.#unwritten.has(id)) return false;
    return this.#file.readPartial(id, main, sub, out);
  }

  admit(id: number): void {
    if (!this.#unwritten.has(id)) this.#file.admit(id);
  }

  prefetch(leaves: readonly number[], count: number): void {
    this.#file.prefetch(leaves, count, this.#unwritten);
  }

  /**
   * As `page`, but does not cache the page: for pages that are not needed again. A single page is
   * valid until the next call only; one with overflow pages stays as it is, unless
   * it was read into `buffer`.
   */
  readUncached(id: number, buffer?: ScanBuffer): Uint8Array {
    const page = this.#unwritten.get(id);
    if (page === undefined) return this.#file.readUncached(id, buffer);
    return page.length > this.pageBytes ? this.page(id) : page;
  }

  damaged(id: number, message: string): Error {
    return this.#file.damaged(id, message);
  }

  newPage(bytes: number): { readonly id: number; readonly page: Uint8Array } {
    assert(bytes >= PAGE_HEADER_BYTES, "bolt: a page without a header");
    const count = Math.ceil(bytes / this.pageBytes);
    let id = this.#free.take(count);
    if (id < 0) {
      id = this.#file.endPage;
      this.#file.endPage = id + count;
      this.#space.hasGrown = true;
    }
    const page = this.#memory.add(id, bytes);
    this.#dirty.set(id, page);
    this.#freed.made(id, this.#version + 1);
    this.#options.onNewPage(id);
    return { id, page };
  }

  free(id: number, count: number): void {
    // Crash recovery never needs an uncommitted page, so it need not wait for a commit.
    const batch = this.#dirty.delete(id) ? 0 : this.#batch + 1;
    if (batch !== 0) this.#space.freedPages += count;
    this.#freed.add({ id, count, version: this.#version + 1, batch });
  }

  /** Call after the trees change. Roots opened from now on do not pin the pages freed so far. */
  nextVersion(): void {
    this.#version += 1;
  }

  /** Keeps the present trees readable until `unpin` is called with the returned number. */
  pin(): number {
    this.#pins += 1;
    this.#freed.pin(this.#version);
    return this.#version;
  }

  unpin(version: number): void {
    this.#pins -= 1;
    this.#freed.unpin(version);
    this.release();
  }

  /**
   * Moves freed pages to the freelist once neither crash recovery nor an open root needs them.
   * Returns true if more remain to be examined.
   */
  release(runsMax = RELEASE_STEP_RUNS): boolean {
    if (this.isIdle) this.#writer.trimStaging();
    return this.#freed.release(this.durableBatch, runsMax, this.#onRelease);
  }

  readonly #onRelease = {
    free: ({ id, count }: FreedRun): void => {
      this.#free.add(id, count);
      this.#memory.drop(id);
      this.#file.forget(id);
      this.#file.damage.delete(id);
      this.#options.outlines.delete(id);
    },
    // A pinned page that was never committed exists only in memory.
    hold: ({ id }: FreedRun): void => this.#memory.detach(id),
  };

  /** False for a page that is free, or lies beyond the last one. */
  isUsed(id: number): boolean {
    return id < this.endPage && !this.#free.has(id);
  }

  /** Overwrites all pages that are not used with zeros. The next commit makes that durable. */
  zeroFreePages(): void {
    this.release(Number.POSITIVE_INFINITY);
    const { disk, file } = this.#options;
    const { pageBytes } = this;
    const zeros = new Uint8Array(ZEROED_PAGES_MAX * pageBytes);
    const fileEnd = Math.floor(disk.sizeSync(file) / pageBytes);
    for (let id = 0; id < fileEnd;) {
      const countMax = Math.min(ZEROED_PAGES_MAX, fileEnd - id);
      let count = 0;
      while (count < countMax && !this.isUsed(id + count)) count++;
      if (count > 0) disk.writeSync(file, zeros.subarray(0, count * pageBytes), id * pageBytes);
      id += Math.max(count, 1);
    }
  }

  /** Sets `stale` to all pages whose content on the disk is not part of the present trees. */
  markStale(): void {
    const unused = this.#unusedPages();
    const dirty = this.#dirtyPages();
    const isLive = (id: number): boolean => id < this.endPage && !unused.has(id) && !dirty.has(id);
    this.stale = new StalePages(this.#filePages, isLive);
  }

  /**
   * Makes the next commit zero up to `countMax` stale pages; false if it can zero none. New
   * content of such a page is written after the zeros, so it may be allocated now or later.
   */
  zeroStale(countMax: number): boolean {
    const dirty = this.#dirtyPages();
    const ids = this.stale!.take(countMax, (id) => this.isUsed(id) && !dirty.has(id));
    this.#zeroed.push(...ids);
    return ids.length > 0;
  }

  get #filePages(): number {
    return Math.floor(this.#length.bytes / this.pageBytes);
  }

  /** The pages of the open batch. One that is freed before the commit is never written. */
  #dirtyPages(): FreePages {
    const dirty = new FreePages();
    for (const [id, page] of this.#dirty) dirty.add(id, page.length / this.pageBytes);
    return dirty;
  }

  /** The pages below `endPage` that the present trees do not have. */
  #unusedPages(): FreePages {
    const unused = this.#free.copy();
    this.#freed.forEach(({ id, count }) => unused.add(id, count));
    return unused;
  }

  /** Number of free pages below `end`; counts no further than `enough`. */
  freeBelow(end: number, enough: number): number {
    return this.#free.countBelow(end, enough);
  }

  /** Whether the next allocation of `count` pages lies below `end`. */
  fitsBelow(count: number, end: number): boolean {
    return this.#free.fitsBelow(count, end);
  }

  /** The first of the free pages right below `end`; `end` if there is none. */
  startOfFreeRun(end: number): number {
    return this.#free.startOfRun(end);
  }

  /** While this is not 0, new pages lie at or above this page. */
  set floor(id: number) {
    this.#free.floor = id;
  }

  /** True while an open root or a snapshot keeps pages from being reused. */
  get isPinned(): boolean {
    return this.#pins > 0;
  }

  /** Whether any page at or above `id` is freed but not yet reusable. */
  isHeldFrom(id: number): boolean {
    return this.#freed.reaches(id);
  }

  /** True to shorten the file to its last page with each commit, a part at a time. */
  set isShrinking(value: boolean) {
    this.#length.isShrinking = value;
  }

  /** Opens a database snapshot of the last commit, whose root bucket is at `rootPage`. */
  snapshot(rootPage: number): FileSnapshot {
    const unused = this.#unusedPages();
    const { endPage } = this.#file;
    const { pageBytes } = this;
    const pin = this.pin();
    const { disk, file, checksums } = this.#options;
    const unwritten = new Set(this.#unwritten.keys());
    const scan = { pageBytes, checksums, unwritten, openScan: () => disk.scan(file) };
    return new FileSnapshot({
      source: new PageScan({
        ...scan,
        readUncached: (id, buffer) => this.readUncached(id, buffer),
      }),
      meta: { pageBytes, rootPage, freeListPage: NO_PAGE, endPage, txid: this.#txid },
      isUsed: (id) => !unused.has(id),
      onClose: () => this.unpin(pin),
    });
  }

  newScrub(): PageScrub {
    const isFree = (id: number): boolean => this.#free.has(id);
    return new PageScrub({ ...this.#options, isFree, unwritten: this.#unwritten });
  }

  /**
   * Commits the tree at `rootPage`; returns the number of the batch. `spillMs`: how long it took to
   * write the tree in memory.
   */
  commit(rootPage: number, spillMs = 0, gate?: CommitGate): number {
    const batch = (this.#batch += 1);
    const endPage = this.#free.trim(this.#file.endPage);
    this.#file.endPage = endPage;
    const pages = this.#dirty;
    this.#dirty = new Map();
    this.#space = new BatchSpace();
    const zeroed = this.#zeroed.splice(0);
    if (this.stale !== null) {
      this.stale.truncated(this.#filePages);
      for (const [id, page] of pages) this.stale.overwritten(id, page.length / this.pageBytes);
    }
    if (this.#waiting === null) {
      this.#txid += 1;
      const txid = this.#txid;
      const beganMs = this.#nowMs() - spillMs;
      const prepareMs = 0;
      this.#waiting = {
        batch,
        txid,
        pages,
        zeroed,
        rootPage,
        endPage,
        spillMs,
        prepareMs,
        beganMs,
      };
    } else {
      // Merge into the commit that has not started yet. Keep its txid: the next txid would select
      // the slot of the last durable meta page and overwrite it.
      for (const [id, page] of pages) this.#waiting.pages.set(id, page);
      this.#waiting.zeroed.push(...zeroed);
      Object.assign(this.#waiting, { batch, rootPage, endPage });
      this.#waiting.spillMs += spillMs;
    }
    this.#waiting.gate = gate ?? this.#waiting.gate;
    this.#start();
    return batch;
  }

  /** Commits a batch without changes: it is durable as soon as those before it are. */
  commitNothing(): number {
    const batch = (this.#batch += 1);
    const last = this.#waiting ?? this.#inFlight;
    if (last === null) this.durableBatch = batch;
    else last.batch = batch;
    return batch;
  }

  #start(): void {
    const commit = this.#waiting;
    if (commit === null || this.#inFlight !== null || this.#failed) return;
    this.#waiting = null;
    this.#inFlight = commit;
    const write = (error: Error | null): void => {
      if (error === null) this.#runSliced(this.#submitting(commit));
      else this.#failed = true;
    };
    if (commit.gate === undefined) write(null);
    else commit.gate(write);
  }

  /** Runs the first step of `work` now, and the others at the priority of apply, which needs it. */
  #runSliced(work: Sliced<void>): void {
    const { scheduler } = this.#options;
    if (scheduler === undefined) return inOneGo(work);
    const step = (): StepOutcome => (work.next().done === true ? "done" : "again");
    if (step() === "again") scheduler.add({ step }, "apply");
  }

  #nowMs(): number {
    return this.#options.clock?.monotonicMs() ?? 0;
  }

  *#submitting(commit: Commit): Sliced<void> {
    const preparing = this.#writer.preparing(commit, (ops) => {
      this.#options.disk.submit(ops, (error) => this.#done(commit, error));
    });
    for (;;) {
      const beganMs = this.#nowMs();
      const step = preparing.next();
      commit.prepareMs += this.#nowMs() - beganMs;
      if (step.done === true) return;
      yield step.value;
    }
  }

  #done(commit: Commit, error: DiskError | null): void {
    if (error !== null) {
      this.#failed = true;
      this.#options.onFailure(error);
      return;
    }
    this.#writer.trimStaging();
    const { totalMs, lastSyncMs } = this.#options.disk.completedTimes();
    this.syncMs = Math.min(lastSyncMs, this.#lastSyncMs);
    this.#lastSyncMs = lastSyncMs;
    this.#options.onCommit?.({
      spillMs: commit.spillMs,
      writeMs: commit.prepareMs + totalMs,
      waitMs: this.#nowMs() - commit.beganMs,
    });
    this.durableBatch = commit.batch;
    this.#length.committed(commit.txid, commit.endPage, this.syncMs);
    this.#options.checksumFile?.committed(commit);
    this.#runSliced(this.#finishing(commit));
  }

  /** Ends a commit: its pages are now read from the disk. Then starts the next commit. */
  *#finishing(commit: Commit): Sliced<void> {
    let bytes = 0;
    for (const [id, page] of commit.pages) {
      if (this.#unwritten.get(id) !== page) continue;
      this.#file.keep(id, page);
      this.#memory.drop(id);
      bytes += page.length;
      if (bytes < STEP_BYTES) continue;
      bytes = 0;
      yield;
    }
    this.release(RELEASE_RUNS_MAX);
    // `commit.batch` may have grown, because empty batches join the commit in flight.
    this.durableBatch = commit.batch;
    this.#inFlight = null;
    this.#start();
  }
}
