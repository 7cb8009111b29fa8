import { crc32cUpdate } from "../../../base/crc32c.ts";
import { type Disk, DiskError, type DiskOp, type FileId } from "../../../platform/disk.ts";
import type { Logger } from "../../../platform/logger.ts";
import { BoltError } from "../pages/error.ts";
import { type CommitId, loadChecksums } from "./load-checksums.ts";
import type { PageChecksums } from "./page-checksums.ts";
import {
  crcOf,
  encodeHead,
  encodeRecord,
  HEAD_BYTES,
  RecordKind,
  type RecordHead,
  runOf,
  runsOf,
} from "./checksum-records.ts";

/** When and how the checksum file is rewritten. */
export interface ChecksumTuning {
  /** The file is rewritten when it exceeds this many bytes per database page. */
  readonly outgrownPageBytes: number;
  /** A file up to this size is never rewritten. */
  readonly outgrownBytes: number;
  /** Pages whose checksums each commit adds to the new file. */
  readonly partPages: number;
  /** Commits to wait after a failure before the next try. */
  readonly retryCommits: number;
}

const TUNING: ChecksumTuning = {
  // Four times what is needed: the file stays below half a percent of the database.
  outgrownPageBytes: 16,
  outgrownBytes: 256 * 1024,
  // Takes half a millisecond.
  partPages: 64 * 1024,
  // About a minute under load.
  retryCommits: 600,
};

/** The checksum file's location, and a logger for failures to load or write it. */
export interface ChecksumFileOptions {
  readonly disk: Disk;
  /** Path of the file. No other program may write it or `<path>.new`. */
  readonly path: string;
  readonly logger?: Logger;
  /** Overrides for the default tuning. */
  readonly tuning?: Partial<ChecksumTuning>;
}

/** A commit that is about to be written. */
export interface ChecksummedCommit {
  readonly txid: number;
  readonly endPage: number;
  /**
   * The ids of the pages that the commit writes, in ascending order. An overflow page is listed
   * only if it has a `keysChecksum`.
   */
  readonly ids: readonly number[];
}

/** A file that records are appended to. */
interface Target {
  readonly file: FileId;
  endBytes: number;
  /** Checksum of the last record. */
  crc: number;
  /** True if the file may have stale bytes after `endBytes`. */
  hasTail: boolean;
}

/**
 * Persists page checksums in a file next to the database. If the file is missing, pages are trusted
 * as found and the file is rebuilt.
 *
 * Each commit appends a record, which is synced before the commit's meta page is written. Record
 * and meta page carry the same 32-bit mark. Any other writer of the database erases or changes the
 * mark, which invalidates the checksums. A failure here never fails the commit.
 *
 * Invariant: a meta page gets a mark only after its record is durable.
 */
export class ChecksumFile {
  readonly #options: ChecksumFileOptions;
  readonly #tuning: ChecksumTuning;
  readonly #checksums: PageChecksums;
  readonly #pageBytes: number;
  readonly #directory: string;
  /** The file in use, whose last record is that of the last commit; null when there is none. */
  #current: Target | null = null;
  /** The replacement file being written, and the first page that it does not cover yet. */
  #next: Target | null = null;
  #nextPage = 0;
  #mark = 0;
  #txid = 0;
  /** Number of disk lists in flight. */
  #pending = 0;
  #onIdle: (() => void) | null = null;
  #backoffCommits = 0;
  /** Incremented on each failure, so that late errors from abandoned files are ignored. */
  #generation = 0;

  /**
   * Loads the checksums of commit `last` into `checksums`, blocking. From then on the caller must
   * keep `checksums` up to date.
   * @throws BoltError if the file has lost the record of that commit.
   */
  constructor(options: ChecksumFileOptions, last: CommitId, checksums: PageChecksums) {
    this.#options = options;
    this.#tuning = { ...TUNING, ...options.tuning };
    this.#checksums = checksums;
    this.#pageBytes = last.pageBytes;
    const { disk, path, logger } = options;
    this.#directory = path.slice(0, path.lastIndexOf("/")) || "/";
    const loaded = loadChecksums({ disk, path, checksums }, last);
    if (loaded !== null && "reason" in loaded) {
      const { reason, isExpected, isLost } = loaded;
      if (isLost) {
        const cause = "the disk has lost synced writes, or the files were copied while in use";
        throw new BoltError({ code: "truncated", message: `${reason}: ${cause}`, file: path });
      }
      const level = isExpected ? "info" : "warn";
      logger?.log(level, "rebuilding page checksums", { path, reason });
    } else if (loaded !== null) {
      this.#current = { ...loaded, hasTail: true };
      this.#mark = last.mark;
      this.#txid = last.txid;
      try {
        disk.prepareAppendSync?.(loaded.file, loaded.endBytes);
      } catch (error) {
        // The first commit makes the same calls again, and handles their failure.
        if (!(error instanceof DiskError)) throw error;
      }
    }
  }

  /** Identifies the last commit and its content; null while there is no valid checksum file. */
  get fingerprint(): string | null {
    return this.#current === null ? null : `${this.#txid}.${this.#mark}`;
  }

  /** True if no disk operation is in flight. */
  get isIdle(): boolean {
    return this.#pending === 0;
  }

  /**
   * Submits the writes that make the checksums of a commit durable; the caller submits the commit
   * in `done`. That gets the mark for the meta page, 0 for none.
   */
  commit(commit: ChecksummedCommit, done: (mark: number) => void): void {
    const mark = this.#append(commit);
    if (mark === 0) return done(0);
    this.#onIdle = () => done(this.#current === null ? 0 : mark);
  }

  #append(commit: ChecksummedCommit): number {
    this.#txid = commit.txid;
    if (this.#backoffCommits > 0) {
      this.#backoffCommits -= 1;
      return 0;
    }
    if (this.#current === null) this.#beginIfDue(commit.endPage);
    if (this.#current === null && this.#next === null) return 0;
    const runs = runsOf(commit.ids, this.#checksums);
    const ops: DiskOp[] = [];
    this.#addPart(commit, ops);
    const mark = this.#nextMark(commit, runs);
    if (this.#current !== null) {
      const head = { kind: RecordKind.commit, txid: commit.txid, mark };
      ops.push(...append(this.#current, head, runs), { op: "sync", file: this.#current.file });
    }
    if (this.#next !== null) this.#appendToNext(commit, runs, mark, ops);
    this.#submit(ops);
    return mark;
  }

  /** To be called when the commit is durable. */
  committed({ endPage }: { readonly endPage: number }): void {
    const next = this.#next;
    // Creating a file blocks, so it is done when the file system has just completed a write.
    if (next === null && this.#current !== null) this.#beginIfDue(endPage);
    if (next === null || this.#nextPage < endPage) return;
    const { file } = this.#current!;
    this.#submit([{ op: "close", file }, ...this.#renameOps()]);
    this.#current = next;
    this.#next = null;
  }

  /** Closes the files; call it only when idle. */
  close(): void {
    for (const target of [this.#current, this.#next]) {
      if (target !== null) this.#options.disk.closeSync(target.file);
    }
    this.#current = null;
    this.#next = null;
  }

  #beginIfDue(endPage: number): void {
    // Opening is synchronous, so it must not overtake a pending rename or unlink of the same path.
    if (this.#next !== null || this.#pending > 0 || !this.#isOutgrown(endPage)) return;
    try {
      this.#begin();
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      this.#fail(error);
    }
  }

  #isOutgrown(endPage: number): boolean {
    if (this.#current === null) return true;
    const { outgrownBytes, outgrownPageBytes } = this.#tuning;
    return this.#current.endBytes > Math.max(outgrownBytes, endPage * outgrownPageBytes);
  }

  #begin(): void {
    const file = this.#options.disk.openSync(this.#newPath, { write: true, create: true });
    const head = encodeHead(this.#pageBytes);
    this.#next = { file, endBytes: HEAD_BYTES, crc: crcOf(head), hasTail: false };
    this.#nextPage = 0;
    this.#submit([
      { op: "truncate", file, lengthBytes: 0 },
      { op: "write", file, bytes: head, start: 0, end: head.length, offset: 0 },
    ]);
  }

  /**
   * Appends the next range of checksums to the new file. They become valid once a commit record
   * follows the last range.
   */
  #addPart({ txid, endPage }: ChecksummedCommit, ops: DiskOp[]): void {
    const next = this.#next;
    if (next === null || this.#nextPage >= endPage) return;
    const end = Math.min(endPage, this.#nextPage + this.#tuning.partPages);
    const runs = runOf(this.#nextPage, end, this.#checksums);
    ops.push(...append(next, { kind: RecordKind.part, txid, mark: 0 }, runs));
    this.#nextPage = end;
  }

  /** Marks are chained, so each depends on every commit since the file was created. */
  #nextMark({ endPage }: ChecksummedCommit, runs: Uint8Array): number {
    if (this.#current === null && this.#nextPage < endPage) return 0;
    const before = this.#current === null ? this.#next!.crc : this.#mark;
    this.#mark = crc32cUpdate(before, runs, 0, runs.length) || 1;
    return this.#mark;
  }

  #appendToNext(commit: ChecksummedCommit, runs: Uint8Array, mark: number, ops: DiskOp[]): void {
    const next = this.#next!;
    const { txid } = commit;
    const isWhole = this.#nextPage >= commit.endPage;
    const head = isWhole
      ? { kind: RecordKind.commit, txid, mark }
      : { kind: RecordKind.part, txid, mark: 0 };
    ops.push(...append(next, head, runs));
    if (!isWhole) return;
    ops.push({ op: "sync", file: next.file });
    // Only the old file covers the last durable commit, so it is replaced later, in `committed`.
    if (this.#current !== null) return;
    ops.push(...this.#renameOps());
    this.#current = next;
    this.#next = null;
  }

  #renameOps(): DiskOp[] {
    return [
      { op: "rename", from: this.#newPath, to: this.#options.path },
      { op: "syncDir", path: this.#directory },
    ];
  }

  get #newPath(): string {
    return `${this.#options.path}.new`;
  }

  #submit(ops: readonly DiskOp[]): void {
    const generation = this.#generation;
    this.#pending += 1;
    this.#options.disk.submit(ops, (error) => {
      if (error !== null && generation === this.#generation) this.#fail(error);
      this.#completed();
    });
  }

  /** Runs an operation whose failure does not matter. */
  #submitBestEffort(op: DiskOp): void {
    this.#pending += 1;
    this.#options.disk.submit([op], () => this.#completed());
  }

  #completed(): void {
    this.#pending -= 1;
    if (this.#pending > 0) return;
    const onIdle = this.#onIdle;
    this.#onIdle = null;
    onIdle?.();
  }

  /** Abandons both files. Commits carry no mark until a new file is complete. */
  #fail(error: DiskError): void {
    const { path, logger } = this.#options;
    logger?.log("warn", "page checksums cannot be kept", { path, reason: error.message });
    this.#generation += 1;
    this.#backoffCommits = this.#tuning.retryCommits;
    for (const target of [this.#current, this.#next]) {
      if (target !== null) this.#submitBestEffort({ op: "close", file: target.file });
    }
    for (const each of [path, this.#newPath]) this.#submitBestEffort({ op: "unlink", path: each });
    this.#current = null;
    this.#next = null;
  }
}

/** Returns the operations that append a record. */
function append(target: Target, head: RecordHead, runs: Uint8Array): DiskOp[] {
  const { file } = target;
  const bytes = encodeRecord(head, runs, target.crc);
  const ops: DiskOp[] = [];
  if (target.hasTail) ops.push({ op: "truncate", file, lengthBytes: target.endBytes });
  ops.push({ op: "write", file, bytes, start: 0, end: bytes.length, offset: target.endBytes });
  target.hasTail = false;
  target.endBytes += bytes.length;
  target.crc = crcOf(bytes);
  return ops;
}
