import { crc32cUpdate } from "../../../base/crc32c.ts";
import { type Disk, DiskError, type DiskOp, type FileId } from "../../../platform/disk.ts";
import type { Logger } from "../../../platform/logger.ts";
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

/** When and how the file of checksums is written anew. */
export interface ChecksumTuning {
  /** It is written anew when it has more than this many bytes per page of the database, */
  readonly outgrownPageBytes: number;
  /** and more than this many bytes. */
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

/** Options of `ChecksumFile`: where it is, and the log for when it cannot be used or written. */
export interface ChecksumFileOptions {
  readonly disk: Disk;
  /** Path of the file. No other program may write it or `<path>.new`. */
  readonly path: string;
  readonly logger?: Logger;
  /** What differs from the tuning for a running member. */
  readonly tuning?: Partial<ChecksumTuning>;
}

/** A commit that is about to be written. */
export interface ChecksummedCommit {
  readonly txid: number;
  readonly endPage: number;
  /** The numbers of all pages that it writes, ascending; without overflow pages. */
  readonly ids: readonly number[];
}

/** A file that records are appended to. */
interface Target {
  readonly file: FileId;
  endBytes: number;
  /** Checksum of the last record. */
  crc: number;
  /** True when there may be old bytes behind the end. */
  hasTail: boolean;
}

/**
 * Keeps checksums of the database's pages in a file beside it. Without that file, pages are
 * accepted as they are, and it is written anew. Each commit appends a record, which is synced
 * before the commit's own meta page is written. The meta page has the same mark as the record,
 * which shows that the two belong together: another program that writes the database leaves no
 * mark, or another one. A failure here never harms the commit; the file then just has no record for
 * it.
 */
export class ChecksumFile {
  readonly #options: ChecksumFileOptions;
  readonly #tuning: ChecksumTuning;
  readonly #checksums: PageChecksums;
  readonly #pageBytes: number;
  readonly #directory: string;
  /** The file in use, whose last record is that of the last commit; null when there is none. */
  #current: Target | null = null;
  /**
   * The file that is written to replace it, and the first page whose checksum it does not have yet.
   */
  #next: Target | null = null;
  #nextPage = 0;
  #mark = 0;
  #txid = 0;
  /** Number of lists of operations that are with the disk. */
  #pending = 0;
  #restCommits = 0;
  /** Rises with each failure, so that later errors from files given up then are ignored. */
  #life = 0;

  /**
   * Loads the checksums for the commit that the database file holds into `checksums`; blocks. From then
   * on the caller must keep `checksums` right for the newest tree.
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
      const { reason, isExpected } = loaded;
      const level = isExpected ? "info" : "warn";
      logger?.log(level, "page checksums are made anew", { path, reason });
    } else if (loaded !== null) {
      this.#current = { ...loaded, hasTail: true };
      this.#mark = last.mark;
      this.#txid = last.txid;
    }
  }

  /** Names the last commit and all that it holds; null while the file does not vouch for that. */
  get fingerprint(): string | null {
    return this.#current === null ? null : `${this.#txid}.${this.#mark}`;
  }

  /** True when no operation is with the disk. */
  get isIdle(): boolean {
    return this.#pending === 0;
  }

  /**
   * Submits the writes that make the checksums of a commit durable; the caller submits the commit
   * after them. Returns the mark for its meta page, 0 for none.
   */
  commit(commit: ChecksummedCommit): number {
    this.#txid = commit.txid;
    if (this.#restCommits > 0) {
      this.#restCommits -= 1;
      return 0;
    }
    this.#beginIfDue(commit.endPage);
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
    // Opening is done at once, while earlier renames and deletions of the file may still wait.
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
   * Adds the checksums of some more pages to the new file. They count once a commit record follows
   * the last of them.
   */
  #addPart({ txid, endPage }: ChecksummedCommit, ops: DiskOp[]): void {
    const next = this.#next;
    if (next === null || this.#nextPage >= endPage) return;
    const end = Math.min(endPage, this.#nextPage + this.#tuning.partPages);
    const runs = runOf(this.#nextPage, end, this.#checksums);
    ops.push(...append(next, { kind: RecordKind.part, txid, mark: 0 }, runs));
    this.#nextPage = end;
  }

  /**
   * The mark continues that of the last commit, so it depends on everything since the file was
   * made.
   */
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
    // The old file has the record of the last durable commit, so it keeps its name until the new
    // one is durable.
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
    const life = this.#life;
    this.#pending += 1;
    this.#options.disk.submit(ops, (error) => {
      this.#pending -= 1;
      if (error !== null && life === this.#life) this.#fail(error);
    });
  }

  /** Runs an operation whose failure does not matter. */
  #attempt(op: DiskOp): void {
    this.#pending += 1;
    this.#options.disk.submit([op], () => {
      this.#pending -= 1;
    });
  }

  /** Gives up the files: commits have no mark until a new file is made. */
  #fail(error: DiskError): void {
    const { path, logger } = this.#options;
    logger?.log("warn", "page checksums cannot be kept", { path, reason: error.message });
    this.#life += 1;
    this.#restCommits = this.#tuning.retryCommits;
    for (const target of [this.#current, this.#next]) {
      if (target !== null) this.#attempt({ op: "close", file: target.file });
    }
    for (const each of [path, this.#newPath]) this.#attempt({ op: "unlink", path: each });
    this.#current = null;
    this.#next = null;
  }
}

/** The operations that write a record behind the last one. */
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
