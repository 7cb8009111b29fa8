import { type Disk, DiskError, syncParentIfAllowed } from "../../platform/disk.ts";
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

/**
 * Creates and removes a file. No lock is held yet, so another server may do the same. The name
 * differs from etcd's `.touch`, because etcd fails if another process removes that file.
 */
function tryWriting(disk: Disk, dir: string): void {
  const touch = `${dir}/.touch-skein`;
  disk.closeSync(disk.openSync(touch, { write: true, create: true }));
  try {
    disk.unlinkSync(touch);
  } catch (error) {
    if (!(error instanceof DiskError) || error.code !== "ENOENT") throw error;
  }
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
