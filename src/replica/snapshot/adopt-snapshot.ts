import type { Disk } from "../../platform/disk.ts";
import { checksumsPathOf } from "../../storage/bolt/checksums/load-checksums.ts";
import { parseSnapDatabaseName } from "../../storage/snap/names.ts";
import { lastDurableSnapshot } from "../../storage/wal/wal.ts";

/** The directories of a member. */
export interface StatePlaces {
  readonly disk: Disk;
  readonly dataDir: string;
  readonly walDir: string;
}

/**
 * Puts a database that a leader sent in place of the member's own, before either is opened. This
 * last step of taking over a state is done at the start, so that a crash at any moment ends here as
 * well. A database that the log does not know of was not completed, and is removed. Does nothing
 * while another process has the directory; opening the database will report that.
 * @throws DiskError, WalError.
 */
export function adoptReceivedState(places: StatePlaces): void {
  const { disk, dataDir } = places;
  const dir = `${dataDir}/member/snap`;
  if (!disk.existsSync(dir)) return;
  const received = disk.listSync(dir).filter((name) => parseSnapDatabaseName(name) !== null);
  if (received.length === 0) return;
  const own = `${dir}/db`;
  const lock = disk.existsSync(own) ? disk.openSync(own, { write: true }) : null;
  try {
    if (lock === null || disk.tryLockSync(lock, "flock")) adoptOne(places, dir, received);
  } finally {
    if (lock !== null) disk.closeSync(lock);
  }
}

function adoptOne({ disk, walDir }: StatePlaces, dir: string, received: readonly string[]): void {
  // The log has to be durable first: if power is lost now, it must know this database.
  const index = lastDurableSnapshot({ disk, dir: walDir })?.index;
  // Not simply the newest file: another state may have arrived while this one was being taken over.
  const adopted = received.find((name) => parseSnapDatabaseName(name) === index);
  if (adopted !== undefined) {
    // The checksums belong to the old database.
    const checksums = checksumsPathOf(`${dir}/db`);
    if (disk.existsSync(checksums)) disk.unlinkSync(checksums);
    disk.renameSync(`${dir}/${adopted}`, `${dir}/db`);
  }
  for (const name of received) if (name !== adopted) disk.unlinkSync(`${dir}/${name}`);
  disk.syncDirSync(dir);
}
