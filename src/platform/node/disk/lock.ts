import { loadModule } from "../assets.ts";
import { DiskError } from "../../disk.ts";
import type { LockKind } from "../../disk.ts";
import { callLibc } from "../libc.ts";
import { IS_WINDOWS } from "../system.ts";
import { loadLockLibrary, runsOnMusl } from "./musl.ts";
import { posixCode } from "./posix.ts";
import { LOCKED_BYTE } from "./windows.ts";

/** LOCK_EX | LOCK_NB of flock(2). */
const EXCLUSIVE_NONBLOCKING = 6;
const F_OFD_SETLK = 37;

/**
 * A command that locks descriptor 3. Node has neither flock(2) nor fcntl(2), but both kinds of lock
 * belong to the open file and not to the process. So a child process inherits our descriptor, takes
 * the lock and exits. The lock is held until we close the descriptor or are killed.
 */
interface LockCommand {
  readonly command: string;
  readonly args: readonly string[];
  /** BusyBox's flock exits with 1 for a held lock and for errors, but prints only the errors. */
  readonly isSilentIfHeld?: true;
}

/** The exit code by which a command reports a held lock, if we can choose it: EX_TEMPFAIL. */
const EXIT_HELD = 75;

/**
 * The fields of struct flock: F_WRLCK, SEEK_SET, start 0, length 0 (the whole file), pid 0. 37 is
 * F_OFD_SETLK.
 */
const PERL_RECORD = [
  'open(my $f, "+<&=", 3) or exit 3;',
  'my $l = pack("s s x4 q q l x4", 1, 0, 0, 0, 0);',
  "exit 0 if fcntl($f, 37, $l);",
  `exit($!{EAGAIN} || $!{EACCES} ? ${EXIT_HELD} : 3)`,
].join(" ");

const PERL_FLOCK = [
  'open(my $f, "+<&=", 3) or exit 3;',
  "exit 0 if flock($f, 6);",
  `exit($!{EAGAIN} ? ${EXIT_HELD} : 3)`,
].join(" ");

const LOCK_COMMANDS: Readonly<Record<LockKind, readonly LockCommand[]>> = {
  flock: [
    { command: "flock", args: ["-x", "-n", "3"], isSilentIfHeld: true },
    { command: "perl", args: ["-e", PERL_FLOCK] },
  ],
  record: [
    { command: "perl", args: ["-e", PERL_RECORD] },
    { command: "flock", args: ["--fcntl", "-x", "-n", "-E", `${EXIT_HELD}`, "3"] },
  ],
};

/**
 * What we use of the optional package fs-native-extensions. It calls F_OFD_SETLK on Linux, in
 * 1.4 µs, and flock(2) on macOS.
 */
export interface NativeLock {
  tryLock(fd: number, offset?: number, length?: number): boolean;
}

/** The package, or else the next best way to take the kind of lock that it takes on this system. */
function loadNative(kind: LockKind, path: string): NativeLock {
  try {
    if (kind === "flock" || !runsOnMusl()) return loadModule("fs-native-extensions") as NativeLock;
  } catch {
    // The single executable has no native packages, and may run where there is no Perl.
  }
  if (kind === "flock") return { tryLock: (fd) => tryLockByChild(fd, kind, path) };
  return {
    tryLock: (fd) =>
      tryRecordLock(fd) ?? loadLockLibrary()?.tryLock(fd) ?? tryLockByChild(fd, kind, path),
  };
}

/** Returns null if this Node cannot call fcntl(2). */
function tryRecordLock(fd: number): boolean | null {
  // A struct flock for the whole file: F_WRLCK (1), and all other fields 0.
  const lock = Buffer.alloc(32);
  lock.writeInt16LE(1);
  try {
    return callLibc("fcntl", fd, F_OFD_SETLK, lock) === null ? null : true;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "EAGAIN") return false;
    throw error;
  }
}

/** Errors of fcntl(2) on systems without open-file-description locks: old kernels, sandboxes. */
const NO_SUCH_LOCK: ReadonlySet<unknown> = new Set([
  "EINVAL",
  "ENOSYS",
  "ENOTSUP",
  "EOPNOTSUPP",
  "ENOLCK",
]);
/** Exit code of the Perl scripts when the system does not support the lock. */
const PERL_NO_SUCH_LOCK = 3;

/**
 * Takes the lock on `fd`; false when another open file has it. A child process takes 2 to 4 ms at
 * start-up, but would block a large process for 20 to 90 ms, as fork copies page tables. With the
 * native package it takes almost no time.
 * @throws DiskError ENOTSUP when the system has no such lock, ENOLCK when this machine has no way
 * to take it.
 */
export function tryLock(fd: number, kind: LockKind, path: string): boolean {
  if (IS_WINDOWS) return tryLockOnWindows(fd, path);
  if (kind === "flock") return tryFlock(fd, path);
  const native = process.platform === "linux" ? loadNative(kind, path) : null;
  return native === null ? tryLockByChild(fd, kind, path) : tryLockBy(native, fd, path);
}

/** Windows has one kind of lock, LockFileEx, and only the native package can take it. */
function tryLockOnWindows(fd: number, path: string): boolean {
  let native: NativeLock;
  try {
    native = loadModule("fs-native-extensions") as NativeLock;
  } catch (error) {
    const [cause] = String(error).split("\n");
    const detail = `the npm package fs-native-extensions must be installed: ${cause}`;
    throw new DiskError("ENOLCK", path, "lock", detail);
  }
  try {
    return native.tryLock(fd, LOCKED_BYTE, 1);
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
  if (process.platform === "darwin") return loadNative("flock", path).tryLock(fd);
  return tryLockByChild(fd, "flock", path);
}

/** Takes a record lock with the native package; otherwise as `tryLock`. */
export function tryLockBy(native: NativeLock, fd: number, path: string): boolean {
  try {
    return native.tryLock(fd);
  } catch (error) {
    // ENOLCK from a stand-in for the package means that a tool is missing, not the kind of lock.
    if (error instanceof DiskError) throw error;
    const code = posixCode(error);
    // POSIX allows EACCES as well as EAGAIN for a lock that is taken.
    if (code === "EACCES") return false;
    if (NO_SUCH_LOCK.has(code)) throw new DiskError("ENOTSUP", path, "lock");
    throw error;
  }
}

/**
 * Takes a lock with a child process, for machines without the native package; otherwise as
 * `tryLock`. After a result that says neither "taken" nor "held", the next command is tried.
 */
export function tryLockByChild(
  fd: number,
  kind: LockKind,
  path: string,
  tools = LOCK_COMMANDS[kind],
): boolean {
  if (kind === "record" && process.platform !== "linux") {
    throw new DiskError("ENOTSUP", path, "lock");
  }
  for (const tool of tools) {
    const { spawnSync } = process.getBuiltinModule("node:child_process");
    const result = spawnSync(tool.command, tool.args, {
      stdio: ["ignore", "pipe", "pipe", fd],
      env: { ...process.env, PATH: process.env["PATH"] || "/usr/bin:/bin" },
    });
    if (result.status === 0) return true;
    const isHeld = tool.isSilentIfHeld
      ? result.status === 1 && result.stdout.length + result.stderr.length === 0
      : result.status === EXIT_HELD;
    if (isHeld) return false;
    if (result.status === PERL_NO_SUCH_LOCK && tool.command === "perl") {
      throw new DiskError("ENOTSUP", path, "lock");
    }
  }
  throw new DiskError("ENOLCK", path, "lock");
}
