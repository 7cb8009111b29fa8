import { openedPath } from "../platform/node/disk/resolve-path.ts";
import { DiskError } from "../platform/disk.ts";
import type { FileId } from "../platform/disk.ts";
import { BoltError } from "../storage/bolt/pages/error.ts";
import { EncryptedDisk } from "../storage/encryption/encrypted-disk.ts";
import { checksumsPathOf } from "../storage/member-dirs.ts";
import { CountedPages } from "../storage/restore/counted-pages.ts";
import { Exit, ToolError } from "../base/terminal/exit.ts";
import { checkFile, notEncrypted } from "../storage/encryption/directory.ts";
import type { World } from "./world.ts";

/** How often the lock is tried again, as by bbolt, ms. */
const RETRY_MS = 50;
/** Errors on machines without a way to lock, and on file systems without locks. */
const NO_LOCKS: ReadonlySet<string> = new Set(["ENOTSUP", "ENOLCK"]);

/** The file to open and how to lock it. */
export interface OpenRequest {
  readonly path: string;
  /** How long to wait for the lock, ms; 0: for ever. */
  readonly timeoutMs: number;
  readonly write?: boolean;
}

/**
 * Opens a database or snapshot and locks it, so that no server writes to it meanwhile. (Readers
 * with bbolt can share the lock; here it is exclusive, so two tools wait for each other.) If the
 * machine cannot lock files this is a warning, and for writing an error.
 * @throws ToolError when the lock cannot be had in time; EncryptionError, DiskError.
 */
export async function openLocked(world: World, request: OpenRequest): Promise<FileId> {
  const { path, write = false } = request;
  const file = await lockFile(world, request);
  try {
    if (!matchesKeys(world, path) && write) throw notEncrypted(path);
    warnOfChecksums(world, path);
    return file;
  } catch (error) {
    world.disk.closeSync(file);
    throw error;
  }
}

/** As `openLocked`, without looking at the contents. */
export async function lockFile(world: World, request: OpenRequest): Promise<FileId> {
  const { path, timeoutMs, write = false } = request;
  if (!world.disk.existsSync(path)) refuseSharded(world, path);
  // Checked first, to have the error text of etcdutl.
  if (!world.disk.existsSync(path)) throw new DiskError("ENOENT", path, "stat");
  const deadlineMs = world.clock.monotonicMs() + (timeoutMs === 0 ? Infinity : timeoutMs);
  for (;;) {
    // The holder may replace the file, as a defragmentation does. The old file's lock is then free.
    const file = world.disk.openSync(path, { write });
    let isLocked = false;
    try {
      isLocked = tryLock(world, file, request);
      if (isLocked) return file;
    } finally {
      if (!isLocked) world.disk.closeSync(file);
    }
    if (world.clock.monotonicMs() >= deadlineMs) throw lockedError(path);
    await world.sleep(RETRY_MS);
  }
}

/**
 * Refuses a database of a sharded member, and the path where an ordinary member has its database.
 * @throws ToolError
 */
export function refuseSharded({ disk }: World, path: string): void {
  const match = /^(.*\/)?shards\/(?:groups\/[\d-]+\.db|control\/member\/snap\/db)$/u.exec(
    openedPath(path),
  );
  const [, dir] = match ?? /^(.*\/)member\/snap\/db$/u.exec(openedPath(path)) ?? [];
  if (dir === undefined || !disk.existsSync(`${dir}shards/layout`)) return;
  throw new ToolError(
    Exit.error,
    `${openedPath(dir)} belongs to a sharded cluster, and has no database of etcd's format. ` +
      "Run skeinctl snapshot save against the cluster, or skeinutl shard export if that is down, " +
      "and use that file.",
  );
}

/** Warns if a member's database has checksums beside it which cannot be used. @throws DiskError. */
export function warnOfChecksums({ disk, err }: World, path: string): void {
  const checksumsPath = checksumsPathOf(path);
  if (!disk.existsSync(checksumsPath) || !disk.existsSync(path)) return;
  const file = disk.openSync(path, {});
  try {
    const { checksumsProblem } = new CountedPages(disk, file, path);
    if (checksumsProblem === null) return;
    const risk = "a changed value is not noticed";
    err(`Warning: ${checksumsPath} is of no use (${checksumsProblem}): ${risk}.\n`);
  } catch (error) {
    // The command will say what is wrong with the database.
    if (!(error instanceof BoltError)) throw error;
  } finally {
    disk.closeSync(file);
  }
}

function tryLock(world: World, file: FileId, { path, write = false }: OpenRequest): boolean {
  try {
    return world.disk.tryLockSync(file, "flock");
  } catch (error) {
    if (write || !(error instanceof DiskError) || !NO_LOCKS.has(error.code)) throw error;
    world.err(`Warning: ${path} cannot be locked here: no server may use it meanwhile.\n`);
    return true;
  }
}

/** bbolt's "timeout" error, extended with a remedy. */
function lockedError(path: string): ToolError {
  const why = `${path} is locked by a server or another tool`;
  const what = "Stop it, wait longer (--timeout), or work on a snapshot (snapshot save)";
  return new ToolError(Exit.error, `timeout: ${why}. ${what}.`);
}

/**
 * Checks that the command has the key of `path`, if that is encrypted. Returns false for a plain
 * file although a key was given. @throws EncryptionError, DiskError.
 */
export function matchesKeys({ disk }: World, path: string): boolean {
  if (disk instanceof EncryptedDisk) return checkFile(disk.inner, path, disk.keys) !== "plain";
  checkFile(disk, path, null);
  return true;
}
