import { NodeReadDevice } from "./disk/read-device.ts";
import { DiskReads } from "../disk-reads.ts";
import * as fs from "node:fs";
import type { Worker } from "node:worker_threads";
import { assert, unreachable } from "../../base/assert.ts";
import { DiskError, isMissingPath } from "../disk.ts";
import type { Disk, DiskDone, DiskOp, DiskTimes, FileId, FileScan } from "../disk.ts";
import type { DiskQueue, LockKind, OpenOptions, PathTarget } from "../disk.ts";
import { DiskChannel } from "./disk/channel.ts";
import { NodeCopier } from "./disk/copier.ts";
import { tryLock } from "./disk/lock.ts";
import {
  allocate,
  withDiskErrors,
  exists,
  listNames,
  isReplaced,
  makeDirectories,
  openFile,
  posixCode,
  spaceOf,
  refuseSpecialFile,
  rename,
  renameExclusive,
  syncDirectory,
  writeAll,
} from "./disk/posix.ts";
import { QueueThreads } from "./disk/queues.ts";
import { Code } from "./disk/ring.ts";
import type { FailureMessage } from "./disk/ring.ts";
import { NodeScan } from "./disk/scan.ts";
import { IS_WINDOWS } from "./system.ts";

export interface NodeDiskOptions {
  /** See `DiskChannel`. */
  readonly mayBlock?: boolean;
  /** Starts the thread of `Disk.copier`, whose code belongs to a higher layer. */
  readonly startCopier?: (() => Worker) | undefined;
  /** Called when a file was opened with `create`. */
  readonly onCreate?: () => void;
}

interface OpenFile {
  readonly fd: number;
  readonly path: string;
  /** See `identityOf`. No other file can get it while this one is open. Null if it is read-only. */
  readonly identity: string | null;
  /** True once a close has been submitted. The descriptor may then be reused for another file. */
  closing: boolean;
  /** True once it has a lock. */
  isLocked: boolean;
}

const OPERATION: Readonly<Record<DiskOp["op"], string>> = {
  write: "write",
  sync: "fdatasync",
  truncate: "truncate",
  allocate: "allocate",
  rename: "rename",
  unlink: "unlink",
  syncDir: "fsync directory",
  close: "close",
};

/**
 * The real file system. Blocking calls run on the caller's thread. Submitted lists run on
 * dedicated disk threads, because password hashing in Node's thread pool could delay WAL writes. If
 * a disk thread dies, all its lists fail with EIO. Scans use the pool, since no write waits for
 * them.
 */
export class NodeDisk implements Disk {
  readonly #files = new Map<FileId, OpenFile>();
  readonly #queues: QueueThreads<DiskChannel>;
  #completedTimes: DiskTimes = { totalMs: 0, syncMs: 0, lastSyncMs: 0 };
  readonly #descriptorOf = (file: FileId): number => {
    const open = this.#files.get(file);
    return open === undefined || open.closing ? -1 : open.fd;
  };
  readonly #device = new NodeReadDevice(this.#descriptorOf);
  readonly copier: NodeCopier | undefined;
  readonly reads = new DiskReads(this.#device);
  readonly #scanPool = { isInUse: false };
  readonly #onCreate: () => void;
  #nextFile = 1;

  constructor({ mayBlock = true, startCopier, onCreate = () => {} }: NodeDiskOptions = {}) {
    this.#onCreate = onCreate;
    this.copier = startCopier && new NodeCopier(startCopier, this.#descriptorOf);
    this.#queues = new QueueThreads(new DiskChannel(mayBlock), startSecondThread);
  }

  sharedBuffer(sizeBytes: number): Uint8Array {
    return new Uint8Array(new SharedArrayBuffer(sizeBytes));
  }

  submit(ops: readonly DiskOp[], done: DiskDone, queue: DiskQueue = "data"): void {
    const channel = this.#queues.begin(queue);
    const { buffers } = channel;
    let staged: Uint8Array[] | null = null;
    for (const op of ops) {
      if (op.op !== "write") {
        channel.push(this.#encode(op));
        continue;
      }
      const { fd } = this.#open(op.file);
      if (op.bytes.buffer instanceof SharedArrayBuffer) {
        const id = buffers.idOf(op.bytes.buffer);
        const base = op.bytes.byteOffset;
        channel.push([Code.write, fd, id, base + op.start, base + op.end, op.offset]);
      } else {
        const copy = buffers.stage(op.bytes, op.start, op.end);
        (staged ??= []).push(copy);
        const id = buffers.idOf(copy.buffer as SharedArrayBuffer);
        channel.push([Code.write, fd, id, 0, op.end - op.start, op.offset]);
      }
    }
    channel.endList((failure) => {
      if (staged !== null) for (const copy of staged) buffers.recycle(copy);
      const error = failure === null ? null : this.#errorOf(failure, ops);
      this.#settleCloses(ops, failure?.step ?? ops.length);
      this.#completedTimes = channel.completedTimes();
      this.#queues.ended(queue, this.#completedTimes.syncMs);
      done(error);
    });
  }

  completedTimes(): DiskTimes {
    return this.#completedTimes;
  }

  operationAgeMs(): number {
    return Math.max(...this.#queues.threads.map((channel) => channel.operationAgeMs()));
  }

  scan(file: FileId): FileScan {
    const { fd, path } = this.#open(file);
    const isCached = this.#device.isCached.bind(this.#device, file);
    return new NodeScan({ fd, path, isCached, pool: this.#scanPool });
  }

  lookUp(path: string, done: (found: PathTarget) => void): void {
    fs.stat(path, { bigint: true }, (error, stats) => {
      if (error !== null) {
        const isMissing = isMissingPath(new DiskError(posixCode(error), path, "stat"));
        return done(isMissing ? "nothing" : "unknown");
      }
      const found = identityOf(stats);
      done(this.#files.values().some(({ identity }) => identity === found) ? "open" : "other");
    });
  }

  openSync(path: string, options: OpenOptions): FileId {
    const { O_RDONLY, O_RDWR, O_CREAT, O_EXCL } = fs.constants;
    const flags =
      (options.write === true ? O_RDWR : O_RDONLY) |
      (options.create === true ? O_CREAT : 0) |
      (options.exclusive === true ? O_EXCL : 0);
    if (flags === O_RDONLY) withDiskErrors("open", path, () => refuseSpecialFile(path));
    const fd = withDiskErrors("open", path, () => openFile(path, flags));
    if (options.create === true) this.#onCreate();
    const stats = () => fs.fstatSync(fd, { bigint: true });
    const identity = options.write ? identityOf(withDiskErrors("stat", path, stats)) : null;
    const file = this.#nextFile++;
    this.#files.set(file, { fd, path, identity, closing: false, isLocked: false });
    return file;
  }

  closeSync(file: FileId): void {
    const { fd, path } = this.#open(file);
    this.#device.forget(file);
    this.#files.delete(file);
    withDiskErrors("close", path, () => fs.closeSync(fd));
  }

  readSync(
    file: FileId,
    target: Uint8Array,
    offset: number,
    start = 0,
    end = target.length,
  ): number {
    const { fd, path } = this.#open(file);
    this.reads.admit(file, offset, end - start);
    let at = start;
    try {
      while (at < end) {
        const got = fs.readSync(fd, target, at, end - at, offset + at - start);
        if (got === 0) break;
        at += got;
      }
    } catch (error) {
      throw new DiskError(posixCode(error), path, "read");
    }
    return at - start;
  }

  writeSync(file: FileId, bytes: Uint8Array, offset: number): void {
    const { fd, path } = this.#open(file);
    withDiskErrors("write", path, () =>
      writeAll(fd, bytes, { start: 0, end: bytes.length, offset }),
    );
  }

  syncSync(file: FileId): void {
    const { fd, path } = this.#open(file);
    withDiskErrors("fdatasync", path, () => fs.fdatasyncSync(fd));
  }

  truncateSync(file: FileId, lengthBytes: number): void {
    const { fd, path } = this.#open(file);
    withDiskErrors("truncate", path, () => fs.ftruncateSync(fd, lengthBytes));
  }

  allocateSync(file: FileId, lengthBytes: number): void {
    const { fd, path } = this.#open(file);
    withDiskErrors("allocate", path, () => allocate(fd, lengthBytes));
  }

  sizeSync(file: FileId): number {
    const { fd, path } = this.#open(file);
    return withDiskErrors("stat", path, () => fs.fstatSync(fd).size);
  }

  existsSync(path: string): boolean {
    return withDiskErrors("stat", path, () => exists(path));
  }

  freeBytesSync(path: string): number {
    return spaceOf(path).freeBytes;
  }

  capacityBytesSync(path: string): number {
    return spaceOf(path).capacityBytes;
  }

  listSync(path: string): string[] {
    return withDiskErrors("list", path, () => listNames(path));
  }

  mkdirSync(path: string): void {
    withDiskErrors("mkdir", path, () => makeDirectories(path));
  }

  mkdirExclusiveSync(path: string): void {
    withDiskErrors("mkdir", path, () => fs.mkdirSync(path, { mode: 0o700 }));
  }

  rmdirSync(path: string): void {
    withDiskErrors("remove", path, () => fs.rmdirSync(path));
  }

  renameSync(from: string, to: string): void {
    withDiskErrors("rename", from, () => rename(from, to));
  }

  renameExclusiveSync(from: string, to: string): void {
    withDiskErrors("rename", from, () => renameExclusive(from, to));
  }

  unlinkSync(path: string): void {
    withDiskErrors("unlink", path, () => fs.unlinkSync(path));
  }

  removeTreeSync(path: string): void {
    withDiskErrors("remove", path, () => fs.rmSync(path, { recursive: true, force: true }));
  }

  syncDirSync(path: string): void {
    withDiskErrors("fsync directory", path, () => syncDirectory(path));
  }

  tryLockSync(file: FileId, kind: LockKind = "flock"): boolean {
    const open = this.#open(file);
    // Windows has one kind of lock, and refuses it even to the file that holds it.
    if (IS_WINDOWS && open.isLocked) return true;
    const { fd, path } = open;
    open.isLocked = withDiskErrors(
      "lock",
      path,
      () => tryLock(fd, kind, path) && !isReplaced(fd, path),
    );
    return open.isLocked;
  }

  /**
   * Waits for all submitted lists, ends the threads and closes all files, which releases their
   * locks; then calls `closed`. Nothing may be submitted afterwards.
   */
  close(closed: () => void): void {
    this.#device.close();
    this.copier?.close();
    this.#closeThreads(0, () => {
      for (const file of this.#files.keys()) this.#device.forget(file);
      for (const { fd } of this.#files.values()) fs.closeSync(fd);
      this.#files.clear();
      closed();
    });
  }

  #closeThreads(from: number, closed: () => void): void {
    const channel = this.#queues.threads.at(from);
    if (channel === undefined) closed();
    else channel.close(() => this.#closeThreads(from + 1, closed));
  }

  #open(file: FileId): OpenFile {
    const open = this.#files.get(file);
    // Every read passes here, so build the message only on failure.
    if (open === undefined || open.closing) assert(false, `file ${file} is not open`);
    return open;
  }

  /**
   * Forgets the files that a list has closed before it failed at step `failed`; the others stay
   * open.
   */
  #settleCloses(ops: readonly DiskOp[], failed: number): void {
    for (let i = 0; i < ops.length; i++) {
      const op = ops[i];
      if (op.op !== "close") continue;
      const file = this.#files.get(op.file);
      if (i < failed) this.#files.delete(op.file);
      else if (file !== undefined) file.closing = false;
    }
  }

  #errorOf(failure: FailureMessage, ops: readonly DiskOp[]): DiskError {
    const op = ops[failure.step];
    if (op === undefined) return new DiskError(failure.code, "", "disk thread");
    return new DiskError(failure.code, this.#pathOf(op), OPERATION[op.op]);
  }

  #pathOf(op: DiskOp): string {
    if (op.op === "rename") return op.from;
    return "path" in op ? op.path : (this.#files.get(op.file)?.path ?? "");
  }

  #encode(op: Exclude<DiskOp, { op: "write" }>): number[] {
    switch (op.op) {
      case "sync":
        return [Code.sync, this.#open(op.file).fd];
      case "close": {
        const file = this.#open(op.file);
        this.#device.forget(op.file);
        file.closing = true;
        return [Code.close, file.fd];
      }
      case "truncate":
        return [Code.truncate, this.#open(op.file).fd, op.lengthBytes];
      case "allocate":
        return [Code.allocate, this.#open(op.file).fd, op.lengthBytes];
      case "rename":
        return [Code.rename, ...units(op.from), ...units(op.to)];
      case "unlink":
        return [Code.unlink, ...units(op.path)];
      case "syncDir":
        return [Code.syncDir, ...units(op.path)];
      default:
        return unreachable(op);
    }
  }
}

/** What distinguishes a file from all others on this machine, whatever its name is. */
function identityOf({ dev, ino }: fs.BigIntStats): string {
  return `${dev}:${ino}`;
}

/** See `StartThread`. */
function startSecondThread(onRunning: () => void): DiskChannel | null {
  const warn = (cause: string): void =>
    process.emitWarning(`Skein continues with one disk thread, which delays the WAL: ${cause}`);
  try {
    const channel = new DiskChannel(false);
    channel.endList((failure) => (failure === null ? onRunning() : warn("the second has failed")));
    return channel;
  } catch (error) {
    warn(String(error));
    return null;
  }
}

/** Encodes a string for the ring: its length, then its UTF-16 code units. */
function units(text: string): number[] {
  return [text.length, ...Array.from({ length: text.length }, (_, i) => text.charCodeAt(i))];
}
