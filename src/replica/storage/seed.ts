import type { Disk } from "../../platform/disk.ts";
import { checksumsPathOf } from "../../storage/member-dirs.ts";

/** Where a standby puts a finished copy of the primary's database. */
export function seedPathOf(dataDir: string): string {
  return `${dataDir}/member/snap/seed`;
}

/**
 * Renames such a copy over the database. It runs whenever storage is opened, so it also completes
 * an install after a crash. Does nothing if another process holds the lock.
 * @throws DiskError.
 */
export function adoptSeed(disk: Disk, dataDir: string): void {
  const seed = seedPathOf(dataDir);
  if (!disk.existsSync(seed)) return;
  const own = `${dataDir}/member/snap/db`;
  const lock = disk.existsSync(own) ? disk.openSync(own, { write: true }) : null;
  try {
    if (lock !== null && !disk.tryLockSync(lock, "flock")) return;
    if (disk.existsSync(checksumsPathOf(own))) disk.unlinkSync(checksumsPathOf(own));
    disk.renameSync(seed, own);
    disk.syncDirSync(`${dataDir}/member/snap`);
  } finally {
    if (lock !== null) disk.closeSync(lock);
  }
}
