/** Entries of a catalog, for unit tests. */
import { type Backup, newBackupId, type Point } from "../catalog.ts";

/** The point whose index, revision and times are all `at`. */
export function pointAt(at: number): Point {
  return { index: at, term: 1, checksum: 0, revision: at, timeMs: at, completeMs: at };
}

/** A backup of the cluster `c1` and the history `h`, with one file. */
export function backupOf(start: number, end: number, fields: Partial<Backup> = {}): Backup {
  return {
    id: newBackupId(start),
    clusterId: "c1",
    history: "h",
    hasChanges: true,
    followsGap: false,
    start: pointAt(start),
    end: pointAt(end),
    snapshotFiles: 1,
    databaseBytes: 0,
    runs: [],
    storedBytes: 0,
    hashes: [],
    ...fields,
  };
}
