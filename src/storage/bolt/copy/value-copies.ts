// The main thread's side of the copier. See docs/design/threads.md#the-main-thread.

import { assert } from "../../../base/assert.ts";
import { copyBytes } from "../../../base/byte-writer.ts";
import { newSpan } from "../../../base/span.ts";
import type { Clock } from "../../../platform/clock.ts";
import { DiskWait, readingAhead } from "../../../platform/disk-reads.ts";
import type { Disk, FileId } from "../../../platform/disk.ts";
import type { BackendReader, ValueCopy } from "../../backend/backend.ts";
import type { PageStore } from "../pages/page-store.ts";
import { CopyJob, Field, JOB_BYTES } from "./copy-job.ts";

/** The jobs of all replies together take 4 MiB. Further replies are read by the main thread. */
export const JOBS_MAX = 12;
/** A job takes a millisecond, unless the device is slow. Cached values must not wait for that. */
export const OVERDUE_MS = 50;

export interface ValueCopiesOptions {
  readonly disk: Disk;
  readonly file: FileId;
  readonly clock: Clock;
  readonly pages: Pick<PageStore, "pageBytes" | "checksumInFile" | "longLeaves">;
  readonly reader: Pick<BackendReader, "getChange">;
  /** The leaf where a revision belongs; negative if the tree has no branch. @throws DiskWait */
  readonly leafOf: (main: number, sub: number) => number;
}

/** The copies of one database file. */
export class ValueCopies {
  readonly options: ValueCopiesOptions;
  /** Invariant: the copier has finished with these jobs. */
  readonly free: CopyJob[] = [];
  readonly overdue = new Set<CopyJob>();
  #made = 0;

  constructor(options: ValueCopiesOptions) {
    this.options = options;
  }

  /** See `Backend.newCopy`. */
  take(): ValueCopy | null {
    const { disk } = this.options;
    if (disk.copier === undefined || this.overdue.size > 0) return null;
    if (this.free.length === 0 && this.#made < JOBS_MAX) {
      this.#made += 1;
      this.free.push(new CopyJob(disk.sharedBuffer(JOB_BYTES).buffer));
    }
    const job = this.free.pop();
    return job === undefined ? null : new JobCopy(this, job);
  }
}

/** Both threads may write a value of an overdue job. They then write the same bytes. */
class JobCopy implements ValueCopy {
  readonly bytes: Uint8Array;
  readonly #pool: ValueCopies;
  readonly #job: CopyJob;
  readonly #wait = new DiskWait();
  readonly #found = newSpan();
  #isRunning = false;
  #isReleased = false;
  /** The values before this one are in their places. */
  #finished = 0;

  constructor(pool: ValueCopies, job: CopyJob) {
    this.#pool = pool;
    this.#job = job;
    this.bytes = job.bytes;
    job.count = 0;
  }

  add(main: number, sub: number, start: number, end: number): void {
    const job = this.#job;
    const value = job.count++;
    job.set(value, Field.main, main);
    job.set(value, Field.sub, sub);
    job.set(value, Field.start, start);
    job.set(value, Field.end, end);
    job.set(value, Field.readBytes, 0);
    job.set(value, Field.isCopied, 0);
  }

  start(): void {
    const { options, overdue } = this.#pool;
    const { disk, file, clock } = options;
    readingAhead(() => {
      for (let value = 0; value < this.#job.count; value += 1) this.#locate(value);
    });
    this.#isRunning = true;
    const timer = clock.startTimer(OVERDUE_MS, () => {
      overdue.add(this.#job);
      this.#wait.end();
    });
    disk.copier!.run(file, this.#job.memory, () => {
      if (!overdue.delete(this.#job)) clock.cancelTimer(timer);
      this.#isRunning = false;
      if (this.#isReleased) this.release();
      this.#wait.end();
    });
  }

  finish(): boolean {
    const { count } = this.#job;
    if (this.#finished === count) return true;
    this.#pool.options.disk.reads.waitFor(this.#wait);
    try {
      while (this.#finished < count && this.#complete(this.#finished)) this.#finished += 1;
    } catch (error) {
      if (!(error instanceof DiskWait)) throw error;
      for (let at = this.#finished + 1; at < count; at += 1) readingAhead(() => this.#complete(at));
      throw error;
    }
    return this.#finished === count;
  }

  release(): void {
    this.#isReleased = true;
    if (!this.#isRunning) this.#pool.free.push(this.#job);
  }

  /** Tells the copier where a value is, unless the file does not have it. */
  #locate(value: number): void {
    const job = this.#job;
    const { pages, leafOf } = this.#pool.options;
    const main = job.get(value, Field.main);
    const sub = job.get(value, Field.sub);
    const id = leafOf(main, sub);
    const pageChecksum = id < 0 ? null : pages.checksumInFile(id);
    if (pageChecksum === null) return;
    const outline = pages.longLeaves.outline(id);
    job.set(value, Field.isLeaf, outline === null ? 1 : 0);
    if (outline === null) {
      job.set(value, Field.offset, id * pages.pageBytes);
      job.set(value, Field.readBytes, pages.pageBytes);
      job.set(value, Field.checksum, pageChecksum);
      return;
    }
    const index = outline.indexOf(main, sub);
    if (index < 0 || !outline.hasChecksums) return;
    job.set(value, Field.offset, id * pages.pageBytes + outline.valueStart(index));
    job.set(value, Field.readBytes, outline.valueBytes(index));
    job.set(value, Field.checksum, outline.checksum(index));
  }

  /** Reads a value, unless the copier has. False if it was compacted. */
  #complete(value: number): boolean {
    const job = this.#job;
    const found = this.#found;
    // Only the end of the job makes the copier's writes visible in their order.
    if (!this.#isRunning && job.get(value, Field.isCopied) === 1) return true;
    const { reader } = this.#pool.options;
    if (!reader.getChange(job.get(value, Field.main), job.get(value, Field.sub), found))
      return false;
    const start = job.get(value, Field.start);
    const hasLength = found.end - found.start === job.get(value, Field.end) - start;
    assert(hasLength, "bolt: a value does not have the length that the index names");
    copyBytes(found.bytes, found.start, found.end, job.bytes, start);
    job.set(value, Field.isCopied, 1);
    return true;
  }
}
