import { parentOf } from "../../base/parent-of.ts";
import type { Disk } from "../../platform/disk.ts";

/**
 * True when a restore into this data directory was interrupted, by a power loss for example. The
 * directory may then look like that of a new member, which would start without the snapshot's data.
 */
export function isHalfRestored(disk: Disk, dataDir: string): boolean {
  return disk.existsSync(markPath(dataDir));
}

/** Marks the directory as being restored; it must have a `member/`. Durable when it returns. */
export function beginRestore(disk: Disk, dataDir: string): void {
  disk.closeSync(disk.openSync(markPath(dataDir), { write: true, create: true }));
  for (const dir of [`${dataDir}/member`, dataDir, parentOf(dataDir)]) disk.syncDirSync(dir);
}

/** Durably removes the restore marker. All restored files must already be durable. */
export function endRestore(disk: Disk, dataDir: string): void {
  disk.unlinkSync(markPath(dataDir));
  disk.syncDirSync(`${dataDir}/member`);
}

/** Where `skeinutl restore apply` builds the new data. No member starts while it exists. */
export function stagingDirOf(dataDir: string): string {
  return `${dataDir}/unfinished-restore`;
}

function markPath(dataDir: string): string {
  return `${dataDir}/member/restoring`;
}
