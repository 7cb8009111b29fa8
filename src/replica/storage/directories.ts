import { type Disk, DiskError, syncParentIfAllowed } from "../../platform/disk.ts";
import { stagingDirOf } from "../../storage/restore/half-restored.ts";
import { walExists } from "../../storage/wal/wal.ts";
import type { MemberConfig } from "../config.ts";
import { diskFault } from "../disk-fault.ts";
import { StartError } from "../start-error.ts";

/**
 * Checks that the directories can be written, as etcd does, and creates them. @throws StartError.
 */
export function prepareDirectories(
  disk: Disk,
  config: Pick<MemberConfig, "dataDir" | "walDir">,
): void {
  refuseUnfinishedRestore(disk, config.dataDir);
  const memberDir = `${config.dataDir}/member`;
  const snapDir = `${memberDir}/snap`;
  const walParent = config.walDir.slice(0, Math.max(1, config.walDir.lastIndexOf("/")));
  // The parent of an existing WAL directory may belong to another user.
  const walHome = disk.existsSync(config.walDir) ? config.walDir : walParent;
  for (const dir of [config.dataDir, memberDir, snapDir, walHome]) {
    try {
      makeDurableDirectory(disk, dir);
      tryWriting(disk, dir);
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      const { kind, remedy } = diskFault(error);
      const name = kind === "other" ? error.code : `${error.code} (${kind})`;
      throw new StartError(
        `cannot write to data directory ${dir}: ${name}`,
        remedy === "" ? "Choose another with --data-dir." : remedy,
        error,
      );
    }
  }
}

/** The directory may have no data, or a database and a log that do not belong together. */
function refuseUnfinishedRestore(disk: Disk, dataDir: string): void {
  try {
    if (!disk.existsSync(stagingDirOf(dataDir))) return;
  } catch (error) {
    // The caller explains a directory that cannot be read.
    if (error instanceof DiskError) return;
    throw error;
  }
  throw new StartError(
    `the restore into ${dataDir} is running, or was interrupted`,
    "If it has ended, run skeinutl restore apply again.",
  );
}

/**
 * Refuses a separate `--wal-dir` while the data directory has a log of its own, as after a restore
 * without that flag. The old log would be applied to the restored database. @throws StartError.
 */
export function refuseSecondLog(
  disk: Disk,
  { dataDir, walDir }: Pick<MemberConfig, "dataDir" | "walDir">,
): void {
  const usual = `${dataDir}/member/wal`;
  if (walDir === usual || !walExists({ disk, dir: usual })) return;
  // A link or a mount can make both paths lead to one directory.
  if (disk.existsSync(walDir) && tryWriting(disk, walDir, usual)) return;
  throw new StartError(
    `--wal-dir is ${walDir}, but the data directory has a log in ${usual}`,
    `Check --data-dir and --wal-dir. After a restore without --wal-dir, move ${walDir} aside, ` +
      `and move ${usual} into its place. If ${usual} is an outdated copy, move it aside instead.`,
  );
}

/**
 * Creates and removes a file. No lock is held yet, so another server may do the same. The name
 * differs from etcd's `.touch`, because etcd fails if another process removes that file.
 * Returns whether the file has also appeared in `alias`.
 */
function tryWriting(disk: Disk, dir: string, alias = dir): boolean {
  const touch = `${dir}/.touch-skein`;
  disk.closeSync(disk.openSync(touch, { write: true, create: true }));
  const isAlias = disk.existsSync(`${alias}/.touch-skein`);
  try {
    disk.unlinkSync(touch);
  } catch (error) {
    if (!(error instanceof DiskError) || error.code !== "ENOENT") throw error;
  }
  return isAlias;
}

/**
 * Creates `dir` and its missing parents, and syncs each parent so that the directory survives a
 * power loss. An existing directory may come from an interrupted start, so its parent is synced
 * too, if permissions allow.
 */
export function makeDurableDirectory(disk: Disk, dir: string): void {
  const slash = dir.lastIndexOf("/");
  const parent = slash > 0 ? dir.slice(0, slash) : slash === 0 ? "/" : ".";
  const existed = disk.existsSync(dir);
  if (!existed && parent !== "." && parent !== "/") makeDurableDirectory(disk, parent);
  disk.mkdirSync(dir);
  if (existed) syncParentIfAllowed(disk, dir);
  else disk.syncDirSync(parent);
}
