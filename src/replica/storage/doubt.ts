// A database that has probably lost keys still has them in its free pages, which the next commits
// would overwrite. So a start first copies the database and the WAL
// (docs/design/damage.md#a-likely-loss).
//
// The copy is the only record of the doubt. The operator dismisses the doubt by moving the copy.
//
// Invariant: the folder of the copy gets its name only when all its files are durable.

import type { Sliced } from "../../base/sliced.ts";
import { commandLine } from "../../base/terminal/shell.ts";
import { type Disk, DiskError } from "../../platform/disk.ts";
import { DiskReserve } from "../../platform/disk-reserve.ts";
import type { ProcessPlatform } from "../../platform/sched/resources.ts";
import {
  DOUBTED_COPY,
  doubtedCopyOf,
  hasStandingDoubt,
  type MemberDirs,
} from "../../storage/member-dirs.ts";
import { DamagedPages } from "../../storage/salvage/damaged-pages.ts";
import { listSegments } from "../../storage/wal/segments.ts";
import type { MemberConfig } from "../config.ts";
import { diskFault } from "../disk-fault.ts";
import { Marks } from "../../storage/marks.ts";
import { StartError } from "../start-error.ts";
import { makeDurableDirectory } from "./directories.ts";

/** The bytes that are copied between two pauses. They take about a millisecond. */
const STEP_BYTES = 1024 * 1024;
/** A sync blocks the event loop, and with it `/livez`. So none has to write more than this. */
const SYNC_BYTES = 16 * STEP_BYTES;

/** The database is in doubt, and its disk cannot hold a copy. No file of the member has changed. */
export class NoRoomForCopyError extends StartError {
  /** The size of the database. */
  readonly neededBytes: number;
  /** True if the name of the copy exists, and leads to no whole database. */
  readonly isTaken: boolean;

  constructor(neededBytes: number, isTaken = false) {
    const obstacle = isTaken
      ? `${DOUBTED_COPY} has no whole copy of it in member/snap/db`
      : `there is no room for a copy of its ${neededBytes} bytes`;
    const remedy = isTaken
      ? `Finish that copy, mount its volume, or remove ${DOUBTED_COPY}`
      : "Free space in the data directory. Or copy that directory to another volume, and make " +
        `${DOUBTED_COPY} a symbolic link to the copy`;
    super(
      `the database has probably lost keys, and ${obstacle}. ` +
        "A write could overwrite the free pages that still have those keys",
      `${remedy}. To get the keys back, stop this member, ` +
        "and run skeinutl recover on its data directory.",
    );
    this.neededBytes = neededBytes;
    this.isTaken = isTaken;
  }
}

/** True if files of this size fit into the data directory, and leave room for the next writes. */
function hasRoomForCopy(disk: Disk, dataDir: string, bytes: number): boolean {
  return bytes <= new DiskReserve(disk, [dataDir]).availableBytes;
}

/** True while a start would only end with the same error again. */
export function isStillBlocked(disk: Disk, dataDir: string, error: NoRoomForCopyError): boolean {
  if (hasStandingDoubt(disk, dataDir) !== error.isTaken) return false;
  return error.isTaken
    ? !hasWholeCopy(disk, dataDir)
    : !hasRoomForCopy(disk, dataDir, error.neededBytes);
}

/** An operator's link may lead to nothing, or to a copy that is still being written. */
function hasWholeCopy(disk: Disk, dataDir: string): boolean {
  const path = `${doubtedCopyOf(dataDir)}/member/snap/db`;
  if (!disk.existsSync(path)) return false;
  const file = disk.openSync(path, {});
  try {
    const bytes = disk.sizeSync(file);
    if (bytes >= sizeOf(disk, `${dataDir}/member/snap/db`)) return true;
    // The database may have grown since the copy was made.
    const [meta] = new DamagedPages({ disk, file, path }).metas;
    return meta !== undefined && bytes >= meta.endPage * meta.pageBytes;
  } finally {
    disk.closeSync(file);
  }
}

/**
 * Makes the copy, unless it exists. It has the layout of a data directory. It lacks the WAL if only
 * the database fits. The caller holds the lock of the database.
 * @throws NoRoomForCopyError, DiskError.
 */
export function* copyingAside(disk: Disk, { dataDir, walDir }: MemberDirs): Sliced<void> {
  const copy = doubtedCopyOf(dataDir);
  const partial = `${copy}.tmp`;
  disk.removeTreeSync(partial);
  const database = `${dataDir}/member/snap/db`;
  if (hasStandingDoubt(disk, dataDir)) {
    if (!hasWholeCopy(disk, dataDir)) throw new NoRoomForCopyError(sizeOf(disk, database), true);
  } else {
    const segments = listSegments(disk, walDir).map(({ name }) => `${walDir}/${name}`);
    if (!(yield* copyingIfRoom(disk, dataDir, [database], `${partial}/member/snap`))) {
      disk.removeTreeSync(partial);
      throw new NoRoomForCopyError(sizeOf(disk, database));
    }
    // The commands that `recover` prints must replace the member's WAL, and not the copy's.
    if (walDir !== `${dataDir}/member/wal`) new Marks(disk, partial).set("separate-wal", walDir);
    // Without the WAL, a recovery is only partial. And the member purges its own segments.
    yield* copyingIfRoom(disk, dataDir, segments, `${partial}/member/wal`);
    disk.renameSync(partial, copy);
  }
  // An earlier start may have been killed between the rename and this sync.
  disk.syncDirSync(`${dataDir}/member`);
}

/** Copies all `paths` into the new folder `target`. Without room, it leaves none of them. */
function* copyingIfRoom(
  disk: Disk,
  dataDir: string,
  paths: readonly string[],
  target: string,
): Sliced<boolean> {
  const bytes = paths.reduce((sum, path) => sum + sizeOf(disk, path), 0);
  if (!hasRoomForCopy(disk, dataDir, bytes)) return false;
  try {
    makeDurableDirectory(disk, target);
    for (const path of paths) {
      yield* copyingFile(disk, path, target + path.slice(path.lastIndexOf("/")));
    }
    disk.syncDirSync(target);
    return true;
  } catch (error) {
    // The free space does not show a user's quota, and another program may take it meanwhile.
    if (!(error instanceof DiskError) || diskFault(error).kind !== "no space") throw error;
    disk.removeTreeSync(target);
    return false;
  }
}

function* copyingFile(disk: Disk, from: string, to: string): Sliced<void> {
  const source = disk.openSync(from, {});
  try {
    const target = disk.openSync(to, { write: true, create: true, exclusive: true });
    try {
      const buffer = new Uint8Array(STEP_BYTES);
      const bytes = disk.sizeSync(source);
      for (let offset = 0; offset < bytes; offset += STEP_BYTES) {
        disk.writeSync(target, buffer.subarray(0, disk.readSync(source, buffer, offset)), offset);
        if ((offset + STEP_BYTES) % SYNC_BYTES === 0) disk.syncSync(target);
        yield;
      }
      disk.syncSync(target);
    } finally {
      disk.closeSync(target);
    }
  } finally {
    disk.closeSync(source);
  }
}

function sizeOf(disk: Disk, path: string): number {
  const file = disk.openSync(path, {});
  try {
    return disk.sizeSync(file);
  } finally {
    disk.closeSync(file);
  }
}

/** Logs the doubt if there is a copy, and registers the metric from which the doctor learns it. */
export function reportDoubt(
  { disk, logger, metrics }: ProcessPlatform,
  config: MemberConfig,
): void {
  const copy = doubtedCopyOf(config.dataDir);
  const wasInDoubt = hasStandingDoubt(disk, config.dataDir);
  const help = "1 while the copy of a database that has probably lost keys is at this path.";
  metrics.collected(
    { name: "skein_database_in_doubt", help, type: "gauge", labels: ["copy"] },
    (emit) =>
      wasInDoubt ? emit(hasStandingDoubt(disk, config.dataDir) ? 1 : 0, [copy]) : emit(0, [""]),
  );
  if (!wasInDoubt) return;
  if (!disk.existsSync(`${copy}/member/snap/db`))
    logger.log("warn", "the copy has no database; its volume may not be mounted", { copy });
  const remedy =
    "To dismiss this warning, move the copy out of the data directory. To get the keys that the " +
    `copy has, run: ${recoverCommand(copy, config)}`;
  logger.log("error", "the database has probably lost keys", { copy, remedy });
}

function recoverCommand(copy: string, { encryptionKey }: MemberConfig): string {
  const words = ["skeinutl", "recover", "--data-dir", copy];
  if (encryptionKey.file !== "") words.push("--encryption-key-file", encryptionKey.file);
  // The command that prints the key may have a secret in it, and this text goes to the log.
  if (encryptionKey.command !== "") words.push("--encryption-key-command", "COMMAND");
  return commandLine([...words, "recovered.db"]);
}
