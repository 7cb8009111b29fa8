// Decides which errors call for a repair, and sets the damaged files aside.

import { trimAscii } from "../../base/text.ts";
import { assert } from "../../base/assert.ts";
import { parentOf } from "../../base/parent-of.ts";
import { type Disk, DiskError } from "../../platform/disk.ts";
import type { ClusterMember, Membership } from "../../state/membership/membership.ts";
import { DamagedStoreError } from "../../state/mvcc/store/restore.ts";
import { BoltError } from "../../storage/bolt/pages/error.ts";
import { DAMAGED_DIRECTORY, WalError } from "../../storage/wal/wal.ts";
import type { MemberConfig } from "../config.ts";
import {
  type DamagedPart,
  DamageError,
  MissingDataError,
  PlannedRepairError,
  RecheckError,
  StartError,
} from "../start-error.ts";
import { makeDurableDirectory } from "../storage/directories.ts";
import { RECOVER_REMEDY } from "../../storage/damage-remedy.ts";
import { walOwnerOf, walOwnerText } from "../../storage/wal-owner.ts";
import { Marks } from "../../storage/marks.ts";
import { quorumOf } from "./member-hashes.ts";

/**
 * The error codes that prove damage. Other codes mean a locked file, a newer format, or files of
 * two different members. Those need an operator.
 */
const DATABASE_CODES: readonly string[] = ["damaged", "invalid", "truncated"];
const LOG_CODES: readonly string[] = [
  ...["corrupt", "torn", "entry-gap", "file-gap", "unexpected-type", "snapshot-mismatch"],
];

/** The last line of the mark `needs-repair` after a PlannedRepairError. */
const PLANNED_LINE = "planned\n";

/** The part that `error` shows to be damaged. Null if the error does not prove damage. */
export function damagedPart(error: unknown): DamagedPart | null {
  if (error instanceof DamageError) return error.part;
  if (error instanceof BoltError) return DATABASE_CODES.includes(error.code) ? "database" : null;
  if (error instanceof WalError) return LOG_CODES.includes(error.code) ? "log" : null;
  return error instanceof StartError && error.cause instanceof DamagedStoreError
    ? "database"
    : null;
}

/** Whether the voters among `members` are a majority without member `id`. */
export function hasMajorityWithout(members: readonly ClusterMember[], id: bigint): boolean {
  const others = members.filter((member) => member.id !== id && !member.isLearner);
  return others.length >= quorumOf(members);
}

/**
 * Makes the next start repair the damage that stopped a running member. Returns false, and writes
 * nothing, if `error` does not prove damage or a repair is impossible in this cluster.
 */
export function markForRepair(
  disk: Disk,
  config: MemberConfig,
  replica: { readonly membership: Membership; readonly start: { readonly memberId: bigint } },
  error: Error,
): boolean {
  if (error instanceof RecheckError) return true;
  const part = damagedPart(error);
  if (part === null || config.selfRepair === "off") return false;
  if (!hasMajorityWithout(replica.membership.list(), replica.start.memberId)) return false;
  const plan = error instanceof PlannedRepairError ? PLANNED_LINE : "";
  try {
    new Marks(disk, config.dataDir).set("needs-repair", `${part}\n${reasonOf(error)}\n${plan}`);
    return true;
  } catch (failure) {
    if (failure instanceof DiskError) return false;
    throw failure;
  }
}

/** True if the member has stopped with a PlannedRepairError. @throws DiskError. */
export function isRepairPlanned(disk: Disk, dataDir: string): boolean {
  const marks = new Marks(disk, dataDir);
  return marks.has("needs-repair") && marks.read("needs-repair").endsWith(`\n${PLANNED_LINE}`);
}

/**
 * True if a planned repair has not touched the database yet. If that repair is refused, the member
 * may serve again as it did before. @throws DiskError.
 */
export function mayPostponeRepair(disk: Disk, dataDir: string): boolean {
  if (new Marks(disk, dataDir).has("rejoining")) return false;
  return isRepairPlanned(disk, dataDir) && disk.existsSync(`${dataDir}/member/snap/db`);
}

/**
 * The damage that an earlier run has left to repair, or null. Turning self-repair off or forcing a
 * new cluster discards it. @throws DiskError.
 */
export function pendingDamage(disk: Disk, config: MemberConfig): DamageError | null {
  const marks = new Marks(disk, config.dataDir);
  // A flag that was already set at the last start is no decision about this damage.
  const isNewForce = config.forceNewCluster && !marks.has("forced");
  if (config.selfRepair === "off" || isNewForce) {
    marks.clear("needs-repair");
    marks.clear("rejoining");
    return null;
  }
  const remedy =
    "Start it again when a majority of the other members is healthy, or remove it from the " +
    "cluster and add it again. If only its hash differs, one start with --self-repair=false " +
    `uses its data as it is. ${RECOVER_REMEDY}`;
  if (marks.has("rejoining")) {
    return new DamageError("log", "this member has lost its log, and has not rejoined yet", remedy);
  }
  if (wasLogDeleted(disk, config)) {
    return new DamageError("log", `${config.walDir} was deleted`, remedy);
  }
  if (!marks.has("needs-repair")) return null;
  const [part, reason] = marks.read("needs-repair").split("\n");
  const message = `this member needs a repair: ${reason}`;
  return new DamageError(part === "database" ? part : "log", message, remedy);
}

/** Whether `--wal-dir` names another place than the usual one in the data directory. */
function hasSeparateWal({ dataDir, walDir }: MemberConfig): boolean {
  return walDir !== `${dataDir}/member/wal`;
}

/**
 * Records whether the WAL is in a separate directory, and whose it is. Call it after the database
 * and the WAL have been opened together. @throws DiskError.
 */
export function noteWalPlace(disk: Disk, config: MemberConfig, memberId: bigint): void {
  const marks = new Marks(disk, config.dataDir);
  if (!hasSeparateWal(config)) marks.clear("separate-wal");
  else if (walOwnerOf(disk, config.dataDir) !== memberId) {
    marks.set("separate-wal", walOwnerText(memberId));
  }
}

/**
 * Returns `error`, which was thrown while the files were opened. Returns a MissingDataError instead
 * if a wrong `--data-dir` or `--wal-dir` explains the error. A database and a log that have never
 * been used together do not match, although neither is damaged.
 */
export function unlessMisplaced(disk: Disk, config: MemberConfig, error: Error): Error {
  const isAsBefore = hasSeparateWal(config) === new Marks(disk, config.dataDir).has("separate-wal");
  return error instanceof DamageError && !isAsBefore
    ? new MissingDataError(error.message, RECOVER_REMEDY)
    : error;
}

/**
 * True if the WAL directory has always been beside the database, and is now gone. In any other
 * case, the cause of a missing log may be a wrong flag or a volume that is not mounted.
 */
function wasLogDeleted(disk: Disk, config: MemberConfig): boolean {
  const marks = new Marks(disk, config.dataDir);
  const dir = `${config.dataDir}/member`;
  if (hasSeparateWal(config) || marks.has("separate-wal") || !marks.has("history")) return false;
  return disk.existsSync(`${dir}/snap/db`) && !disk.listSync(dir).includes("wal");
}

/** The message of `error` without the remedy that storage errors append. */
export function reasonOf(error: Error): string {
  return "remedy" in error
    ? trimAscii(error.message.replace(String(error.remedy), ""))
    : error.message;
}

/**
 * Moves those of `paths` that exist to `parent/damaged`, in their order. If that folder has been
 * used, they go to a new folder in it: `2`, `3` and so on. @throws DiskError.
 */
export function setAside(disk: Disk, parent: string, paths: readonly string[]): void {
  const present = paths.filter((path) => disk.existsSync(path));
  if (present.length === 0) return;
  const first = `${parent}/${DAMAGED_DIRECTORY}`;
  let aside = first;
  for (let serial = 2; disk.existsSync(aside); serial += 1) aside = `${first}/${serial}`;
  makeDurableDirectory(disk, first);
  makeDurableDirectory(disk, aside);
  for (const path of present) {
    const target = aside + path.slice(path.lastIndexOf("/"));
    assert(!disk.existsSync(target), "repair: a file that was set aside would be overwritten");
    trySync(disk, path);
    disk.renameSync(path, target);
    disk.syncDirSync(aside);
    disk.syncDirSync(parentOf(path));
  }
}

/**
 * Syncs a file, so that a later power loss cannot change it. Skips a folder, and a file that cannot
 * be synced.
 */
function trySync(disk: Disk, path: string): void {
  try {
    const file = disk.openSync(path, { write: true });
    try {
      disk.syncSync(file);
    } finally {
      disk.closeSync(file);
    }
  } catch (error) {
    if (!(error instanceof DiskError)) throw error;
  }
}

/**
 * Sets the database and its checksums aside, and then the files `others`, whose paths are relative
 * to `member/`. @throws DiskError.
 */
export function setDatabaseAside(
  disk: Disk,
  dataDir: string,
  others: readonly string[] = [],
): void {
  const dir = `${dataDir}/member`;
  // The database goes first: without its checksums, a start could take it for intact.
  const names = new Set(["snap/db", "db.sums", "db.index", ...others]);
  const paths = Array.from(names, (name) => `${dir}/${name}`);
  setAside(disk, dir, paths);
}
