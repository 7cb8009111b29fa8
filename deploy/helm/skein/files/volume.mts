/**
 * What is on a pod's volume. Each function takes the volume's path, which only tests change.
 *
 * Invariant: a volume is empty only if the chart knows every file on it.
 * Invariant: the chart deletes no data. It moves data into a directory of its own on the volume.
 */
import { accessSync, closeSync, constants, existsSync, fsyncSync, lstatSync } from "node:fs";
import { mkdirSync, openSync, readdirSync, renameSync } from "node:fs";

/** Where the chart mounts the volume. */
export const VOLUME = "data";
const MEMBER = "skein";
const RESTORED = "skein-restored";
/** The member's data directory. */
export const DATA_DIR = `${VOLUME}/${MEMBER}`;
/** A restored data directory, until the volumes of all pods are empty. */
export const RESTORED_DIR = `${VOLUME}/${RESTORED}`;
/** Begins the name of a data directory that is still being made. */
export const PARTIAL_PREFIX = `${VOLUME}/skein-partial-`;
/** Exists from joining until the promotion. In a sharded cluster, a learner is ready too. */
export const UNPROMOTED_FILE = `${VOLUME}/skein-unpromoted`;
/** What may stay on a volume when the pod starts a new member. */
const KNOWN = /^(lost\+found|skein-(restored|unpromoted|partial-\w{6}|aside-\d{8}T\d{9}Z))$/;
const OWNER_REMEDY =
  "To give the volume to this user, upgrade with --set volumePermissions.enabled=true " +
  "(in a subchart, with its name and a dot in front)";
/** A message names at most this many files. */
const NAMED_FILES_MAX = 5;

/** True if `dir` is the data directory of a member of etcd or Skein. */
export function isDataDir(dir: string): boolean {
  const hasMember = (parent: string): boolean => {
    const wal = `${parent}/member/wal`;
    const hasWal = existsSync(wal) && readdirSync(wal).some((file) => file.endsWith(".wal"));
    return hasWal || existsSync(`${parent}/member/snap/db`);
  };
  return hasMember(dir) || hasMember(`${dir}/shards/control`) || existsSync(`${dir}/shards/log`);
}

/** True if the volume has the data of this pod's member. */
export function hasMember(volume = VOLUME): boolean {
  return isDataDir(`${volume}/${MEMBER}`);
}

/** True if the volume has a restored cluster that has not started yet. */
export function hasRestored(volume = VOLUME): boolean {
  return existsSync(`${volume}/${RESTORED}`);
}

/**
 * False for the directories, empty files and temporary files of a start that was interrupted, and
 * for the file in which a member without data notes that its peers have refused it.
 */
function hasContent(file: string): boolean {
  if (file.endsWith(".tmp") || file.endsWith("/member/data-missing")) return false;
  const stats = lstatSync(file);
  if (!stats.isDirectory()) return stats.size > 0;
  return readdirSync(file).some((name) => hasContent(`${file}/${name}`));
}

/**
 * The names of the files that keep the pod from starting a new member: those of an earlier member,
 * and all that the chart does not know. @throws Error if the volume cannot be read.
 */
export function occupants(volume = VOLUME): string[] {
  const isUnused = (name: string): boolean => {
    const dir = `${volume}/${name}`;
    return name === MEMBER && lstatSync(dir).isDirectory() && !isDataDir(dir) && !hasContent(dir);
  };
  return readdirSync(volume).filter((name) => !KNOWN.test(name) && !isUnused(name));
}

/** True if the volume has nothing from which a cluster could start. Unreadable is not empty. */
export function isEmpty(volume = VOLUME): boolean {
  try {
    return occupants(volume).length === 0 && !hasRestored(volume);
  } catch {
    return false;
  }
}

/** The first few of `names`, for a message. */
export function listOf(names: readonly string[]): string {
  const rest = names.length - NAMED_FILES_MAX;
  return (
    names.toSorted().slice(0, NAMED_FILES_MAX).join(", ") + (rest > 0 ? ` and ${rest} more` : "")
  );
}

/**
 * The server's own remedy would be another `--data-dir`, which the chart does not allow.
 * @throws Error with the remedy, unless this user may use the volume and the member's files.
 */
export function requireAccess(volume = VOLUME): void {
  const check = (file: string): void => {
    const stats = lstatSync(file, { throwIfNoEntry: false });
    if (stats === undefined) return;
    accessSync(file, constants.R_OK | constants.W_OK);
    if (stats.isDirectory()) for (const name of readdirSync(file)) check(`${file}/${name}`);
  };
  try {
    accessSync(volume, constants.R_OK | constants.W_OK | constants.X_OK);
    check(`${volume}/${MEMBER}`);
  } catch (cause) {
    const { code, path } = cause as NodeJS.ErrnoException;
    // A running member deletes files.
    if (code === "ENOENT" && path !== volume) return;
    const remedy = code === "EACCES" ? OWNER_REMEDY : "Repair the volume, and mount it for writing";
    const problem = `the user ${process.getuid!()} cannot write to ${path} (${code})`;
    throw new Error(`${problem}. ${remedy}`, { cause });
  }
}

/** Says why this user cannot look into `file`; null if it can, or if that is no directory. */
export function whyUnreadable(file: string): string | null {
  try {
    if (lstatSync(file).isDirectory()) accessSync(file, constants.R_OK | constants.X_OK);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "EACCES") return null;
    return `the user ${process.getuid!()} cannot read ${file}, which may have data. ${OWNER_REMEDY}`;
  }
  return null;
}

/** Renames a file, so that a power cut cannot undo it. */
export function moveDurably(from: string, to: string): void {
  renameSync(from, to);
  for (const file of [to, from]) {
    const parent = openSync(file.slice(0, file.lastIndexOf("/")), "r");
    fsyncSync(parent);
    closeSync(parent);
  }
}

/** Moves these files of the volume into a new directory, and returns its path. */
export function moveAside(names: readonly string[], volume = VOLUME): string {
  const aside = `${volume}/skein-aside-${new Date().toISOString().replaceAll(/[-:.]/g, "")}`;
  mkdirSync(aside);
  for (const name of names) moveDurably(`${volume}/${name}`, `${aside}/${name}`);
  return aside;
}
