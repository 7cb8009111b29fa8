// etcd's two kinds of file lock. Node has neither, so they come from `node:ffi` or from an addon.

import { loadModule } from "../assets.ts";
import { DiskError } from "../../disk.ts";
import type { LockKind } from "../../disk.ts";
import { callLibc } from "../libc.ts";
import { IS_WINDOWS } from "../system.ts";
import { posixCode } from "./posix.ts";
import { LOCKED_BYTE } from "./windows.ts";

/** LOCK_EX | LOCK_NB of flock(2). */
const EXCLUSIVE_NONBLOCKING = 6;
const F_OFD_SETLK = 37;

/** Errors of a system without this kind of lock: an old kernel, a sandbox, some file systems. */
const NO_SUCH_LOCK: ReadonlySet<unknown> = new Set([
  "EINVAL",
  "ENOSYS",
  "ENOTSUP",
  "EOPNOTSUPP",
  "ENOLCK",
]);

/**
 * What we use of the optional package fs-native-extensions. It calls F_OFD_SETLK on Linux, flock(2)
 * on macOS, and LockFileEx on Windows.
 */
export interface NativeLock {
  tryLock(fd: number, offset?: number, length?: number): boolean;
}

/** @throws DiskError ENOLCK if the package is missing, as in the single executable and on musl. */
function loadAddon(path: string): NativeLock {
  try {
    return loadModule("fs-native-extensions") as NativeLock;
  } catch (error) {
    const [cause] = String(error).split("\n");
    const detail = `the npm package fs-native-extensions must be installed: ${cause}`;
    throw new DiskError("ENOLCK", path, "lock", detail);
  }
}

/**
 * Takes the lock on `fd`; false when another open file has it. The lock is held until the
 * descriptor is closed or the process dies.
 * @throws DiskError ENOTSUP when the system has no such lock, ENOLCK when this machine has no way
 * to take it.
 */
export function tryLock(fd: number, kind: LockKind, path: string): boolean {
  if (IS_WINDOWS) return tryLockOnWindows(fd, path);
  if (kind === "flock") return tryFlock(fd, path);
  if (process.platform !== "linux") throw new DiskError("ENOTSUP", path, "lock");
  return tryLockBy({ tryLock: () => tryRecordLock(fd, path) }, fd, path);
}

/** Windows has only one kind of lock. */
function tryLockOnWindows(fd: number, path: string): boolean {
  const addon = loadAddon(path);
  try {
    return addon.tryLock(fd, LOCKED_BYTE, 1);
  } catch (error) {
    // This is libuv's name for ERROR_LOCK_VIOLATION.
    if (posixCode(error) === "EBUSY") return false;
    throw error;
  }
}

function tryFlock(fd: number, path: string): boolean {
  try {
    if (callLibc("flock", fd, EXCLUSIVE_NONBLOCKING) !== null) return true;
  } catch (error) {
    const code = posixCode(error);
    if (code === "EAGAIN") return false;
    // No other kind of lock is tried after this one, so the operator gets the system's own error.
    const isUnsupported = NO_SUCH_LOCK.has(code) && code !== "ENOLCK";
    throw new DiskError(isUnsupported ? "ENOTSUP" : code, path, "lock");
  }
  if (process.platform === "darwin") return loadAddon(path).tryLock(fd);
  // On Linux the addon takes a record lock, which would not keep etcd out of the database.
  throw new DiskError("ENOLCK", path, "lock", "this needs a Node with node:ffi, on x64 or arm64");
}

function tryRecordLock(fd: number, path: string): boolean {
  // A struct flock for the whole file: F_WRLCK (1), and all other fields 0.
  const lock = Buffer.alloc(32);
  lock.writeInt16LE(1);
  return callLibc("fcntl", fd, F_OFD_SETLK, lock) !== null || loadAddon(path).tryLock(fd);
}

/** Takes a record lock through `native`, and translates its errors as `tryLock` describes. */
export function tryLockBy(native: NativeLock, fd: number, path: string): boolean {
  try {
    return native.tryLock(fd);
  } catch (error) {
    // Our own ENOLCK means that the addon is missing, not the kind of lock.
    if (error instanceof DiskError) throw error;
    const code = posixCode(error);
    // POSIX allows both codes for a lock that is taken.
    if (code === "EAGAIN" || code === "EACCES") return false;
    if (NO_SUCH_LOCK.has(code)) throw new DiskError("ENOTSUP", path, "lock");
    throw error;
  }
}
