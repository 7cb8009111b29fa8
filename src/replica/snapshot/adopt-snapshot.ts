import type { Sliced } from "../../base/sliced.ts";
import type { Disk } from "../../platform/disk.ts";
import { checksumsPathOf } from "../../storage/member-dirs.ts";
import { parseSnapDatabaseName } from "../../storage/snap/names.ts";
import { lastDurableSnapshot } from "../../storage/wal/wal.ts";
import { Marks } from "../../storage/marks.ts";

/** The directories of a member. */
export interface MemberDirectories {
  readonly disk: Disk;
  readonly dataDir: string;
  readonly walDir: string;
}

/**
 * The last step of installing a Raft snapshot: renames the received database over the old one. It
 * runs whenever storage is opened, so it also completes an install after a crash. Does nothing
 * if another process holds the lock. Returns true if it has replaced the database.
 * @throws DiskError, WalError.
 */
export function* adoptReceivedSnapshot(directories: MemberDirectories): Sliced<boolean> {
  const { disk, dataDir } = directories;
  const dir = `${dataDir}/member/snap`;
  if (!disk.existsSync(dir)) return false;
  const received = receivedIn(disk, dir);
  if (received.length === 0) return false;
  const own = `${dir}/db`;
  const lock = disk.existsSync(own) ? disk.openSync(own, { write: true }) : null;
  try {
    if (lock !== null && !disk.tryLockSync(lock, "flock")) return false;
    return yield* adoptOne(directories, dir, received);
  } finally {
    if (lock !== null) disk.closeSync(lock);
  }
}

/** Pauses after its syncs, because each one blocks the event loop. */
function* adoptOne(
  { disk, dataDir, walDir }: MemberDirectories,
  dir: string,
  received: readonly string[],
): Sliced<boolean> {
  // This syncs the WAL, because the snapshot record must be durable before the rename.
  const index = lastDurableSnapshot({ disk, dir: walDir })?.index;
  // The newest file may be another snapshot that arrived during the install.
  const adopted = received.find((name) => parseSnapDatabaseName(name) === index);
  if (adopted === undefined) return false;
  yield;
  new Marks(disk, dataDir).set("copied");
  yield;
  // The checksums belong to the old database.
  const checksums = checksumsPathOf(`${dir}/db`);
  if (disk.existsSync(checksums)) disk.unlinkSync(checksums);
  disk.renameSync(`${dir}/${adopted}`, `${dir}/db`);
  disk.syncDirSync(dir);
  yield;
  return true;
}

/**
 * Removes the received databases that were not adopted. Call it only after the storage has opened:
 * if that is damaged, a recovery can begin from one of them. @throws DiskError.
 */
export function removeReceivedSnapshots(disk: Disk, dataDir: string): void {
  const dir = `${dataDir}/member/snap`;
  const received = receivedIn(disk, dir);
  for (const name of received) disk.unlinkSync(`${dir}/${name}`);
  if (received.length > 0) disk.syncDirSync(dir);
}

function receivedIn(disk: Disk, dir: string): string[] {
  return disk.listSync(dir).filter((name) => parseSnapDatabaseName(name) !== null);
}
