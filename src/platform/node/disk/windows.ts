// The file operations that Windows does differently. Only `posix.ts` and `lock.ts` call them.
//
// Windows renames an open file, but does not replace one. So a replacement takes three steps:
//
//   1. db → db.replaced      2. new → db      3. remove db.replaced
//
// Invariant: whoever looks for `db` between steps 1 and 2, also after a crash, gets the old file
// with its lock, and never finds the name free.

import * as fs from "node:fs";

/** The end of the name that a file has while it is being replaced. */
export const REPLACED_SUFFIX = ".replaced";
/**
 * The position of the locked byte: the last one that a file could have. A lock on Windows also
 * blocks reads, so it must cover no data. bbolt locks the same byte, which keeps etcd out.
 */
export const LOCKED_BYTE = -1;
/** A virus scanner or an indexer opens a new file for a moment, and that blocks a rename. */
const RENAME_ATTEMPTS = 20;
const RENAME_PAUSE_MS = 50;
/** What Windows answers if a file is in use, or if it does not permit the operation. */
const REFUSALS: ReadonlySet<unknown> = new Set(["EPERM", "EACCES", "EBUSY"]);
/** What a file system answers that cannot sync a directory. */
const NO_DIRECTORY_SYNC: ReadonlySet<unknown> = new Set([...REFUSALS, "EISDIR", "EINVAL"]);

/** The calls that a replacement makes. Tests pass their own. */
export type Files = Pick<
  typeof fs,
  "renameSync" | "linkSync" | "rmSync" | "existsSync" | "statSync"
>;

const codeOf = (error: unknown): unknown => (error as NodeJS.ErrnoException).code;

/** Like rename(2), also if `to` is open. @throws Node's error; `to` is then unchanged. */
export function replace(from: string, to: string, files: Files = fs): void {
  const aside = to + REPLACED_SUFFIX;
  for (let attempt = 1; ; attempt += 1) {
    try {
      files.renameSync(from, to);
      break;
    } catch (error) {
      const isFinal = attempt === RENAME_ATTEMPTS || !REFUSALS.has(codeOf(error));
      if (isFinal) {
        endReplacement(to, files);
        throw error;
      }
    }
    if (!movesAside(to, aside, files)) pause();
  }
  endReplacement(to, files);
}

function movesAside(path: string, aside: string, files: Files): boolean {
  try {
    if (!files.statSync(path).isFile()) return false;
    files.renameSync(path, aside);
    return true;
  } catch {
    // The next attempt reports why the name cannot be taken.
    return false;
  }
}

function pause(): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, RENAME_PAUSE_MS);
}

/** Whether `path` exists before or after a replacement. @throws as `endReplacement`. */
export function existsBetweenReplacements(path: string, files: Files = fs): boolean {
  const look = (): boolean => {
    endReplacement(path, files);
    return files.existsSync(path);
  };
  // Another process may take its first step in the middle of the first look.
  return look() || look();
}

/**
 * Completes a replacement of `path` after its second step, and takes back one before that step. If
 * that replacement is still running, it then begins again.
 * @throws Node's error if the old file cannot be given its name back.
 */
export function endReplacement(path: string, files: Files = fs): void {
  const aside = path + REPLACED_SUFFIX;
  if (!files.existsSync(aside)) return;
  try {
    // A rename could overwrite the new file, if another process has just taken the second step.
    files.linkSync(aside, path);
  } catch (error) {
    const hasNoLinks = !["EEXIST", "ENOENT"].includes(codeOf(error) as string);
    if (hasNoLinks && !files.existsSync(path)) files.renameSync(aside, path);
  }
  try {
    if (files.existsSync(path)) files.rmSync(aside, { force: true });
  } catch {
    // Some file systems remove a file only after it was closed. The next call tries again.
  }
}

/** Syncs a directory if Windows permits it. NTFS does, through a handle that may write. */
export function syncDirectoryIfPermitted(path: string): void {
  let fd: number | undefined;
  try {
    // Without the slash, "C:" would be the current directory on that drive.
    fd = fs.openSync(`${path}/`, fs.constants.O_RDWR);
    fs.fsyncSync(fd);
  } catch (error) {
    if (!NO_DIRECTORY_SYNC.has(codeOf(error))) throw error;
  } finally {
    if (fd !== undefined) fs.closeSync(fd);
  }
}
