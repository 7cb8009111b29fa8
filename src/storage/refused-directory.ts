import { type Disk, DiskError } from "../platform/disk.ts";
import { listMember } from "./encryption/directory.ts";
import { dataFolderOf, replicaDirsOf } from "./member-dirs.ts";
import { markPath } from "./marks.ts";

/**
 * The folder `member` or `shards` of `dataDir`, if its only file is the mark `data-missing`. Such a
 * directory counts as empty. Null in any other case, also if the folder cannot be read.
 */
export function refusedFolderOf(disk: Disk, dataDir: string): string | null {
  const dirs = { dataDir, walDir: `${dataDir}/member/wal` };
  try {
    const mark = markPath(replicaDirsOf(disk, dirs).dataDir, "data-missing");
    const files = listMember(disk, dirs).files.filter((path) => path !== `${mark}.tmp`);
    return files.length === 1 && files[0] === mark ? dataFolderOf(disk, dirs) : null;
  } catch (error) {
    if (error instanceof DiskError) return null;
    throw error;
  }
}
