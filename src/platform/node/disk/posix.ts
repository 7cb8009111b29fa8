import * as fs from "node:fs";
import { constants } from "node:os";
import { dirname } from "node:path";
import { DiskError } from "../../disk.ts";
import { IS_WINDOWS } from "../system.ts";
import { endReplacement, existsBetweenReplacements, replace } from "./windows.ts";
import { REPLACED_SUFFIX, syncDirectoryIfPermitted } from "./windows.ts";

/**
 * Zeros for extending files, allocated once. Under load the WAL is extended 100 times a second, and
 * V8 runs a full GC (10 to 18 ms) for every 64 MiB of new buffers.
 */
const ZEROS = new Uint8Array(256 * 1024);

/** Errors of Linux file systems that Node's table lacks. */
const LINUX_ERRNOS = { EUCLEAN: 117, ENOMEDIUM: 123 } as const;

/**
 * The POSIX name of an error of Node; EIO if it has none. libuv has no name for some errors, such
 * as ENOLCK, EDQUOT and ESTALE. Node and native packages then report only their number.
 */
export function posixCode(error: unknown): string {
  if (!(error instanceof Error)) return "EIO";
  const { code, errno } = error as NodeJS.ErrnoException;
  if (typeof code !== "string") return "EIO";
  if (!/^unknown/iu.test(code)) return code;
  const number = Math.abs(errno ?? Number(/\d+$/u.exec(code)?.[0]));
  const known = { ...constants.errno, ...(process.platform === "linux" && LINUX_ERRNOS) };
  return Object.entries(known).find(([, each]) => each === number)?.[0] ?? code;
}

/** Runs a blocking call. @throws DiskError in place of Node's error. */
export function withDiskErrors<T>(operation: string, path: string, call: () => T): T {
  try {
    return call();
  } catch (error) {
    if (error instanceof DiskError && error.path === path) throw error;
    throw new DiskError(posixCode(error), path, operation);
  }
}

/**
 * Makes a directory and its parents, if they do not exist, accessible to their owner only. (Node's
 * own `recursive` never returns when the system refuses a directory with ENOENT, as /proc does.)
 */
export function makeDirectories(path: string): void {
  if (isDirectory(path)) return;
  // A drive that does not exist is its own parent.
  if (dirname(path) !== path) makeDirectories(dirname(path));
  try {
    fs.mkdirSync(path, { mode: 0o700 });
  } catch (error) {
    // Another process may have made it meanwhile.
    if (!isDirectory(path)) throw error;
  }
}

function isDirectory(path: string): boolean {
  return fs.statSync(path, { throwIfNoEntry: false })?.isDirectory() === true;
}

/**
 * Refuses a named pipe, a socket or a device, because opening one for reading can block for ever.
 * @throws DiskError EFTYPE, or Node's error.
 */
export function refuseSpecialFile(path: string): void {
  const stat = fs.statSync(path, { throwIfNoEntry: false });
  if (stat !== undefined && !stat.isFile() && !stat.isDirectory())
    throw new DiskError("EFTYPE", path, "open");
}

/**
 * Opens a file; a new file gets mode 0600. Uses O_NOATIME where permitted (on Linux, for the
 * owner), which saves a tenth of the cost of a small read.
 */
export function openFile(path: string, flags: number): number {
  const { O_CREAT, O_EXCL } = fs.constants;
  // On Windows, a name is free for a moment while its file is replaced. Nobody may take it then.
  if (IS_WINDOWS && exists(path) && (flags & O_EXCL) === 0)
    return fs.openSync(path, flags & ~O_CREAT);
  try {
    return fs.openSync(path, flags | (fs.constants.O_NOATIME ?? 0), 0o600);
  } catch (error) {
    if (posixCode(error) !== "EPERM") throw error;
    return fs.openSync(path, flags, 0o600);
  }
}

/** Writes all of `bytes[start, end)`, continuing after short writes. */
export function writeAll(
  fd: number,
  bytes: Uint8Array,
  at: { start: number; end: number; offset: number },
): void {
  let start = at.start;
  let offset = at.offset;
  while (start < at.end) {
    const written = fs.writeSync(fd, bytes, start, at.end - start, offset);
    start += written;
    offset += written;
  }
}

/**
 * Extends the file to `lengthBytes` by writing zeros. Node has no fallocate. Besides, after written
 * zeros a later fdatasync is cheaper than after fallocate or in a sparse file, as no extent has to
 * be allocated or converted: 154 µs against 248 and 254 µs for 16 KiB per sync on ext4.
 */
export function allocate(fd: number, lengthBytes: number): void {
  let size = fs.fstatSync(fd).size;
  if (size >= lengthBytes) return;
  while (size < lengthBytes) {
    const end = Math.min(ZEROS.length, lengthBytes - size);
    writeAll(fd, ZEROS, { start: 0, end, offset: size });
    size += end;
  }
}

/** Syncs a directory, which makes its renames, creations and removals durable. */
export function syncDirectory(path: string): void {
  if (IS_WINDOWS) return syncDirectoryIfPermitted(path);
  const fd = fs.openSync(path, fs.constants.O_RDONLY);
  try {
    fs.fsyncSync(fd);
  } finally {
    fs.closeSync(fd);
  }
}

/** Like `syncDirectory`, but it does not block the event loop, except on Windows. */
export async function syncDirectoryInPool(path: string): Promise<void> {
  if (IS_WINDOWS) return syncDirectoryIfPermitted(path);
  await using handle = await fs.promises.open(path, "r");
  await handle.sync();
}

/** Like rename(2): it replaces `to`, also if that file is open. */
export function rename(from: string, to: string): void {
  if (IS_WINDOWS) replace(from, to);
  else fs.renameSync(from, to);
}

/** True if the open file has lost its name `path` to another file. */
export function isReplaced(fd: number, path: string): boolean {
  const { nlink, ino } = fs.fstatSync(fd);
  return nlink === 0 && (fs.statSync(path, { throwIfNoEntry: false })?.ino ?? ino) !== ino;
}

/** Whether `path` exists. It shows no step of a `rename`. */
export function exists(path: string): boolean {
  return IS_WINDOWS ? existsBetweenReplacements(path) : fs.existsSync(path);
}

/** The names in a directory, sorted bytewise. It shows no step of a `rename`. */
export function listNames(path: string): string[] {
  const list = (): string[] =>
    fs
      .readdirSync(path, { encoding: "buffer" })
      .toSorted((a, b) => a.compare(b))
      .map((name) => name.toString());
  const names = list();
  const isAside = (name: string): boolean => IS_WINDOWS && name.endsWith(REPLACED_SUFFIX);
  if (!names.some(isAside)) return names;
  for (const name of names.filter(isAside))
    endReplacement(`${path}/${name.slice(0, -REPLACED_SUFFIX.length)}`);
  return list().filter((name) => !isAside(name));
}

/** Errors of link(2) on a file system without hard links. */
const NO_LINKS: ReadonlySet<string> = new Set([
  ...["EPERM", "ENOTSUP", "EOPNOTSUPP", "ENOSYS"],
  // libuv's name for the answer of FAT and exFAT on Windows.
  ...(IS_WINDOWS ? ["EISDIR"] : []),
]);

/** See `Disk.renameExclusiveSync`. Without hard links, the check and the rename are not atomic. */
export function renameExclusive(from: string, to: string): void {
  try {
    fs.linkSync(from, to);
  } catch (error) {
    if (!NO_LINKS.has(posixCode(error)) || fs.existsSync(to)) throw error;
    fs.renameSync(from, to);
    return;
  }
  fs.rmSync(from, { force: true });
}

/** ext4's number in `statfs`, and the most free blocks that it keeps even from root. */
const EXT4 = { type: 0xef53, ownBlocksMax: 4096 } as const;

/**
 * The size and the free space of the file system of `path`, in bytes. Both are Infinity if they are
 * unknown. A tmpfs without a limit, ramfs and many FUSE file systems report a size of 0. The blocks
 * that ext4 reserves count only for root, which they protect from other users' files.
 */
export function spaceOf(
  path: string,
  statfs: (path: string) => Omit<fs.StatsFs, "files" | "ffree"> = fs.statfsSync,
  mayUseReserve = isRootOfHost,
): { readonly capacityBytes: number; readonly freeBytes: number } {
  const unknown = { capacityBytes: Infinity, freeBytes: Infinity };
  try {
    const { type, blocks, bavail, bfree, bsize, frsize } = statfs(path);
    // bsize is the preferred size of a transfer. It stands in where a runtime reports no frsize.
    const blockBytes = frsize || bsize;
    const forRoot = type === EXT4.type && mayUseReserve() ? bfree - EXT4.ownBlocksMax : 0;
    const freeBytes = Math.max(bavail, forRoot) * blockBytes;
    const capacityBytes = blocks * blockBytes;
    return capacityBytes > 0 ? { capacityBytes, freeBytes } : unknown;
  } catch {
    return unknown;
  }
}

/** The root of a user namespace is another user to the file system. */
function isRootOfHost(): boolean {
  if (process.geteuid?.() !== 0) return false;
  const map = "/proc/self/uid_map";
  return !fs.existsSync(map) || /^ *0 +0 /u.test(fs.readFileSync(map, "utf8"));
}
