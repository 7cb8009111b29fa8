/** The id of an open file; it is never used again for another one. */
export type FileId = number;

/** `code` is the POSIX name of the error: ENOSPC, EIO, EROFS, ENOENT, EACCES, EEXIST … */
export class DiskError extends Error {
  override readonly name = "DiskError";
  readonly code: string;
  /** The path that the failed operation was about; for an open file, the path at its opening. */
  readonly path: string;

  constructor(code: string, path: string, operation: string) {
    super(`${operation} ${path}: ${code}`);
    this.code = code;
    this.path = path;
  }
}

/**
 * One operation of a list. Offsets and lengths are bytes. `write` writes `bytes[start, end)` at
 * `offset`, all of it or it fails. `sync` is fdatasync: it makes the data durable, and the size
 * that is needed to read it. `syncDir` makes renames, creations and removals in a directory
 * durable. `allocate` extends the file with zeros to `lengthBytes`, and reserves the space.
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
 * Kinds of locks, which do not see each other. "flock" is flock(2), which etcd takes on `snap/db`;
 * "record" is an open-file-description lock (F_OFD_SETLK), which it takes on segments of the log.
 */
export type LockKind = "flock" | "record";

/**
 * `error` is that of the first operation that failed, or null. Operations after it were not tried.
 */
export type DiskDone = (error: DiskError | null) => void;

/** How a file is opened; reading is always allowed. */
export interface OpenOptions {
  readonly write?: boolean;
  /** Create the file if it does not exist, with mode 0600. */
  readonly create?: boolean;
  /** With `create`: fail with EEXIST if the file exists. */
  readonly exclusive?: boolean;
}

/** Most bytes that a scan can be asked for at once. */
export const SCAN_BYTES_MAX = 512 * 1024;

/**
 * Reads much of a file once, from front to end, without waiting for the disk. It reports no errors,
 * and what is written while it is open may be seen or not: the reader has to check what it gets.
 */
export interface FileScan {
  /**
   * The bytes from `offset` on, valid until the next call: `count` or more, fewer at the end of the
   * file and where it cannot be read. Null when the disk has to deliver them first. Then `onReady`
   * is called, never inside this call, and the same question will get bytes. Until then every
   * question gets null, and no call of its own.
   */
  bytesAt(offset: number, count: number, onReady: () => void): Uint8Array | null;
  /** Also while it waits: `onReady` is not called then. */
  close(): void;
}

/**
 * Files. `submit` runs a list of operations on the member's disk thread. Lists run in the order of
 * submission, each until its first failure. Their callbacks are called on the caller's thread in
 * the same order, never inside `submit`. The blocking calls are for start-up, shutdown and small
 * cached reads; they throw DiskError. After a failed sync the caller must not trust the file any
 * more.
 */
export interface Disk {
  /**
   * A zeroed buffer that the disk thread can read without a copy. Until a list is done, the bytes
   * that it writes must not change.
   */
  sharedBuffer(sizeBytes: number): Uint8Array;
  submit(ops: readonly DiskOp[], done: DiskDone): void;
  /** Begins a scan of an open file. The caller closes it before the file. */
  scan(file: FileId): FileScan;

  openSync(path: string, options: OpenOptions): FileId;
  closeSync(file: FileId): void;
  /**
   * Reads the bytes at `offset` into `target[start, end)`, by default into all of it. Returns how
   * many were read: fewer only at the end of the file.
   */
  readSync(file: FileId, target: Uint8Array, offset: number, start?: number, end?: number): number;
  writeSync(file: FileId, bytes: Uint8Array, offset: number): void;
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
   * Takes an exclusive lock on the whole file without waiting; false when another open file has it.
   * The lock lasts until the file is closed or the process ends, in whatever way. Default for
   * `kind`: "flock". May take milliseconds (a child process).
   * @throws DiskError ENOTSUP when the system has no such lock, ENOLCK when there is no way to take
   * it on this machine.
   */
  tryLockSync(file: FileId, kind?: LockKind): boolean;
}
