import type { DiskReads } from "./disk-reads.ts";
import { parentOf } from "../base/parent-of.ts";

/** The id of an open file. Ids are never reused. */
export type FileId = number;

/** A failed file operation. `code` is the POSIX name of the error, such as ENOSPC or EIO. */
export class DiskError extends Error {
  override readonly name = "DiskError";
  readonly code: string;
  /** The path of the failed operation. For an open file, the path it was opened with. */
  readonly path: string;

  /** `detail` says more than the code, if the cause is not an error of the system. */
  constructor(code: string, path: string, operation: string, detail?: string) {
    super(`${operation} ${path}: ${code}${detail === undefined ? "" : ` (${detail})`}`);
    this.code = code;
    this.path = path;
  }
}

/**
 * What a path leads to: a file that this disk has `open` for writing, an `other` file or directory,
 * or `nothing`. It is `unknown` if the lookup has failed.
 */
export type PathTarget = "open" | "other" | "nothing" | "unknown";

/** True for the error of an operation whose file or directory does not exist. */
export function isMissingPath(error: unknown): boolean {
  return error instanceof DiskError && (error.code === "ENOENT" || error.code === "ENOTDIR");
}

/**
 * One operation of a list passed to `Disk.submit`. Offsets and lengths are in bytes.
 * - `write` writes all of `bytes[start, end)` at `offset`, or fails.
 * - `sync` is fdatasync: it makes the data and the file size durable.
 * - `syncDir` makes renames, creations and removals in a directory durable.
 * - `allocate` extends the file with zeros to `lengthBytes`, which reserves the space.
 */
export type DiskOp =
  | {
      readonly op: "write";
      readonly file: FileId;
      readonly bytes: Uint8Array;
      readonly start: number;
      readonly end: number;
      readonly offset: number;
    }
  | { readonly op: "sync"; readonly file: FileId }
  | { readonly op: "truncate"; readonly file: FileId; readonly lengthBytes: number }
  | { readonly op: "allocate"; readonly file: FileId; readonly lengthBytes: number }
  | { readonly op: "rename"; readonly from: string; readonly to: string }
  | { readonly op: "unlink"; readonly path: string }
  | { readonly op: "syncDir"; readonly path: string }
  | { readonly op: "close"; readonly file: FileId };

/**
 * "flock" is flock(2), which etcd takes on `snap/db`. "record" is an open-file-description lock
 * (F_OFD_SETLK), which etcd takes on WAL segments. The two kinds do not exclude each other.
 */
export type LockKind = "flock" | "record";

/** Receives the error of the first failed operation, or null. Later operations were skipped. */
export type DiskDone = (error: DiskError | null) => void;

/**
 * The queue in which `Disk.submit` runs a list of operations. The lists of one queue run in order,
 * but the two queues are independent (docs/design/storage.md#disk-queues). The WAL uses "log", and
 * all other files use "data". One open file must be used in only one queue.
 */
export type DiskQueue = "log" | "data";

/**
 * How long the disk worked on one list of operations, in ms. The times exclude the wait for earlier
 * lists, and the wait for the event loop to run the callback.
 */
export interface DiskTimes {
  /** The time of all operations of the list. */
  readonly totalMs: number;
  /** The time of the list's `sync` and `syncDir` operations. */
  readonly syncMs: number;
  /** The time of the list's last `sync` or `syncDir` operation. */
  readonly lastSyncMs: number;
}

/** How a file is opened; reading is always allowed. */
export interface OpenOptions {
  readonly write?: boolean;
  /** Create the file if it does not exist, with mode 0600. */
  readonly create?: boolean;
  /** With `create`: fail with EEXIST if the file exists. */
  readonly exclusive?: boolean;
}

/**
 * The largest `count` for callers of `FileScan.bytesAt`. An implementation accepts 32 bytes more,
 * which decryption needs.
 */
export const SCAN_BYTES_MAX = 512 * 1024;

/**
 * Reads a file sequentially without blocking on the disk. A scan reports no errors and may or may
 * not see concurrent writes, so the caller must validate the data.
 */
export interface FileScan {
  /**
   * Returns at least `count` bytes from `offset`, valid until the next call. Returns fewer at the
   * end of the file, on a read error, or while another scan waits for the disk.
   *
   * Returns null if the data must first be read from disk. `onReady` is then called asynchronously,
   * and the same request succeeds. Calls made in between return null and their `onReady` is
   * ignored.
   */
  bytesAt(offset: number, count: number, onReady: () => void): Uint8Array | null;
  /** Ends the scan and cancels a pending `onReady`. */
  close(): void;
}

/** A thread that reads the values for large Range replies. `storage/bolt/copy` defines its jobs. */
export interface Copier {
  /** Runs the job in a `sharedBuffer`. Calls `done` later, or never if the device hangs. */
  run(file: FileId, memory: ArrayBufferLike, done: () => void): void;
}

/**
 * Files. `submit` runs a list of operations on a disk thread. The lists of a queue run in the order
 * of submission, each until its first failure. Their callbacks are called on the caller's thread in
 * the same order, never inside `submit`. The blocking calls are for start-up, shutdown and small
 * cached reads; they throw DiskError. After a failed sync the caller must not trust the file any
 * more.
 */
export interface Disk {
  /** Lets `readSync` give up instead of waiting for the device. */
  readonly reads: DiskReads;
  /** The copier thread. It exists only with I/O threads, and only if files are not encrypted. */
  readonly copier?: Copier | undefined;
  /** The bytes before each file's contents, which `reads` counts in its offsets. Default: 0. */
  readonly headerBytes?: number;
  /**
   * A zeroed buffer that the disk thread can read without a copy. Until a list is done, the bytes
   * that it writes must not change.
   */
  sharedBuffer(sizeBytes: number): Uint8Array;
  /** Runs `ops` in order on a disk thread, and then calls `done`. `queue` defaults to "data". */
  submit(ops: readonly DiskOp[], done: DiskDone, queue?: DiskQueue): void;
  /** Inside a callback of `submit`: the times of that list. */
  completedTimes(): DiskTimes;
  /**
   * For how long the oldest submitted operation has been running, in ms; 0 if none is running. Time
   * in the queue does not count, so the age stays low on a slow disk that makes progress.
   */
  operationAgeMs(): number;
  /** Begins a scan of an open file. The caller closes it before the file. */
  scan(file: FileId): FileScan;
  /**
   * Finds out, without blocking, what `path` leads to, through links. `done` may be called at once,
   * or never if the device hangs.
   */
  lookUp?(path: string, done: (found: PathTarget) => void): void;

  openSync(path: string, options: OpenOptions): FileId;
  closeSync(file: FileId): void;
  /**
   * Reads the bytes at `offset` into `target[start, end)`, by default into all of it. Returns how
   * many were read: fewer only at the end of the file.
   * @throws DiskWait inside `reads.attempt`, if the bytes are not cached.
   */
  readSync(file: FileId, target: Uint8Array, offset: number, start?: number, end?: number): number;
  writeSync(file: FileId, bytes: Uint8Array, offset: number): void;
  /**
   * Prepares for appends from `offset` on. It reads now what those appends need from the file, so
   * that they do not block later. Any bytes after `offset` must be zero, or be truncated before the
   * next write.
   */
  prepareAppendSync?(file: FileId, offset: number): void;
  syncSync(file: FileId): void;
  truncateSync(file: FileId, lengthBytes: number): void;
  allocateSync(file: FileId, lengthBytes: number): void;
  sizeSync(file: FileId): number;
  existsSync(path: string): boolean;
  /**
   * Bytes that this user can still write on the file system of `path`; Infinity when that is not
   * known.
   */
  freeBytesSync(path: string): number;
  /** Size of the file system of `path`, bytes; Infinity when it is not known. */
  capacityBytesSync(path: string): number;
  /** Names (not paths) in a directory, sorted bytewise. */
  listSync(path: string): string[];
  /** Creates the directory and its parents with mode 0700; does nothing if it exists. */
  mkdirSync(path: string): void;
  /** Creates one directory with mode 0700, unless the name exists (EEXIST). */
  mkdirExclusiveSync(path: string): void;
  /** Removes a directory, unless it has entries (ENOTEMPTY). */
  rmdirSync(path: string): void;
  renameSync(from: string, to: string): void;
  /**
   * Renames a file unless `to` exists (EEXIST), even if another process makes it at this moment. A
   * crash may leave both names.
   */
  renameExclusiveSync(from: string, to: string): void;
  unlinkSync(path: string): void;
  /** Removes a directory and everything below it; does nothing if it does not exist. */
  removeTreeSync(path: string): void;
  syncDirSync(path: string): void;
  /**
   * Tries to take an exclusive lock on the whole file; returns false if another open file holds it.
   * The lock is released when the file is closed or the process exits. `kind` defaults to "flock".
   * The real disk also returns false if a rename has replaced the file since it was opened.
   * May spawn a child process, which takes milliseconds.
   * @throws DiskError ENOTSUP if the system lacks this kind of lock, ENOLCK if no tool to take it
   *   is installed.
   */
  tryLockSync(file: FileId, kind?: LockKind): boolean;
}

/** Reads nothing, but gives up as a `readSync` of these bytes would. @throws DiskWait */
export function admitRead(disk: Disk, file: FileId, offset: number, bytes: number): void {
  disk.reads.admit(file, offset + (disk.headerBytes ?? 0), bytes);
}

/** An operation of this age is far slower than any on a healthy disk. etcd warns at this age. */
export const DISK_STALLED_MS = 1000;
/** The disk counts as hung at this age of an operation. By then, etcdctl has given up its write. */
export const DISK_HUNG_MS = 5000;

/**
 * True while the disk makes no progress. A blocking call that changes a file would then stop the
 * event loop, so work that a timer or a peer starts must check this first, and try again later.
 */
export function isStalled(disk: Disk): boolean {
  return disk.operationAgeMs() >= DISK_STALLED_MS;
}

/** Calls `done` when the lists that were submitted so far have ended, in both queues. */
export function afterSubmitted(disk: Disk, done: () => void): void {
  disk.submit([], () => disk.submit([], () => done()), "log");
}

/**
 * Removes `path` on the disk thread, if it exists, and then calls `create`. Creating a file is a
 * blocking call. On a frozen file system the removal hangs in its place, and gives the hang an age.
 */
export function beforeCreating(disk: Disk, path: string, create: () => void): void {
  disk.submit([{ op: "unlink", path }], () => create());
}

/**
 * Makes the name of `dir` durable. Skips a parent that is unreadable or on a read-only file system:
 * then the operator has created `dir`, not the member.
 * @throws DiskError.
 */
export function syncParentIfAllowed(disk: Disk, dir: string): void {
  try {
    disk.syncDirSync(parentOf(dir));
  } catch (error) {
    if (!(error instanceof DiskError) || !["EACCES", "EINVAL"].includes(error.code)) throw error;
  }
}
