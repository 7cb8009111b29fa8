// Chooses the backup that reaches a goal, and makes a data directory from it.

import {
  type Backup,
  beforeHistoryOf,
  chainOf,
  isAhead,
  latestMs,
} from "../../programs/backup/catalog.ts";
import { BackupError } from "../../programs/backup/target.ts";
import { beginRestore } from "../../storage/restore/half-restored.ts";
import { restore, type Restore } from "../../storage/restore/restore.ts";
import { ADVISED_BUMP, restoredRevision } from "../../storage/restore/restored-revisions.ts";
import { hasMoreRevisionsThanEntries } from "../../storage/salvage/log-point.ts";
import { Creations } from "../creations.ts";
import { type Goal, rebuild, type Rebuild, type Rebuilt } from "./rebuild.ts";
import { timeText } from "./times.ts";

/** Only a wrong clock gets there, and far more must be left below 2^53. */
const RESTORED_REVISION_MAX = 2 ** 50;

/** The `restoredRevision` for a target whose backups end at `endMs`. @throws BackupError */
export function revisionBeyond(revisionMax: number, nowMs: number, endMs: number): number {
  const revision = restoredRevision(revisionMax, nowMs, endMs);
  if (revision <= RESTORED_REVISION_MAX) return revision;
  throw new BackupError(
    `at this time, the restore would begin at revision ${revision}, which is too high. ` +
      "Check the clock, or give --bump-revision",
  );
}

/** True if a replay of the backup's changes can stop at `revision`. */
export function recordsRevision({ start, end }: Backup, revision: number): boolean {
  return start.revision <= revision && revision <= end.revision;
}

/**
 * The newest backup that reaches the goal. A revision means one of the newest history.
 * @throws BackupError, also if the goal is ambiguous.
 */
export function choose(backups: readonly Backup[], { revision, timeMs }: Goal): Backup {
  const hasRevision = (backup: Backup): boolean => recordsRevision(backup, revision);
  const chosen = backups.findLast((backup) =>
    revision === Infinity ? backup.start.timeMs <= timeMs : hasRevision(backup),
  );
  if (chosen !== undefined) {
    if (revision !== Infinity && chosen.history !== backups.at(-1)!.history) {
      throw new BackupError(
        `no backup of the newest history has revision ${revision}. ${chosen.id} has such a ` +
          "revision, but the cluster was emptied, restored or replaced after that backup. " +
          `To use it anyway, add --backup ${chosen.id}`,
      );
    }
    const other = beforeHistoryOf(backups, chosen).findLast(hasRevision);
    if (other === undefined) return chosen;
    throw new BackupError(
      `${other.id} and ${chosen.id} both have a revision ${revision}, because the cluster was ` +
        "restored, replaced or switched over between them; choose one with --backup",
    );
  }
  if (revision === Infinity) {
    const oldest = new Date(backups[0]!.start.timeMs).toISOString();
    throw new BackupError(`no backup is that old; the oldest is from ${oldest}`);
  }
  const remedy = "backup list shows the revisions and gaps";
  throw new BackupError(`no backup has revision ${revision}; ${remedy}`);
}

/** True if the cluster of this backup cannot have counted its revisions up from an empty store. */
function hasInheritedRevisions({ start, isWatched, isSharded }: Backup): boolean {
  const hasLogPosition = isWatched !== true && isSharded !== true;
  return start.revision >= ADVISED_BUMP || (hasLogPosition && hasMoreRevisionsThanEntries(start));
}

/**
 * A cluster that has lost its disks may start empty, and is then backed up like any other. A script
 * would continue after a warning, and put that cluster in the place of the lost one.
 * @throws BackupError if an earlier history has data, unless the history of `backup` provably
 * began with data too, and its revision is not lower.
 */
export function requireNotEmptied(backups: readonly Backup[], backup: Backup): void {
  const withData = beforeHistoryOf(backups, backup).filter(({ end }) => end.revision > 1);
  const higher = withData.findLast(({ end }) => end.revision > backup.end.revision);
  const beganWithData = backups.some(
    (each) => each.history === backup.history && hasInheritedRevisions(each),
  );
  const earlier = higher ?? (beganWithData ? undefined : withData.at(-1));
  if (earlier === undefined) return;
  const evidence = higher === undefined ? "may have begun empty" : "its revision fell";
  throw new BackupError(
    `the cluster was emptied, restored or replaced after ${timeText(earlier.end.completeMs)}, ` +
      `and ${evidence}. Nothing was restored. For its data from before ` +
      `(revision ${earlier.end.revision}), add --backup ${earlier.id}. For its newest data ` +
      `(revision ${backup.end.revision}), add --backup ${backup.id}`,
  );
}

/** What `restoreBackup` needs. The cluster may depend on the state that was reached. */
export interface BackupRestore extends Omit<Rebuild, "path"> {
  readonly destination: Omit<Restore, "source" | "skipDigest" | "cluster">;
  readonly cluster: (rebuilt: Rebuilt) => Restore["cluster"];
  /** Replaces the `bumpRevision` of the destination. */
  readonly bump?: (rebuilt: Rebuilt) => number | null;
  /** Makes a sharded directory instead of an ordinary one. */
  readonly restoreShards?: typeof restore | undefined;
}

/** Makes a data directory, or removes all that it has made. @throws as `rebuild` and `restore`. */
export async function restoreBackup(
  work: BackupRestore,
): Promise<Rebuilt & { readonly clusterId: bigint }> {
  const { destination, progress } = work;
  const { disk, dataDir } = destination;
  // In the data directory, which has capacity for a database and is as private as one.
  const replicaDir = work.restoreShards === undefined ? dataDir : `${dataDir}/shards/control`;
  const path = `${replicaDir}/member/replay.db`;
  using made = new Creations({ ...work.world, disk });
  made.member(destination, work.restoreShards !== undefined);
  try {
    disk.mkdirSync(`${replicaDir}/member`);
    beginRestore(disk, replicaDir);
    const rebuilt = await rebuild({ ...work, path, appliesQueue: true });
    progress.end();
    const cluster = work.cluster(rebuilt);
    const bumpRevision = work.bump?.(rebuilt) ?? destination.bumpRevision;
    const replayed = {
      ...destination,
      source: path,
      sourceClusterId: work.backup.clusterId,
      skipDigest: true,
      cluster,
      bumpRevision,
    };
    const clusterId = (work.restoreShards ?? restore)(replayed);
    disk.unlinkSync(path);
    made.keep();
    return { ...rebuilt, clusterId };
  } finally {
    progress.end();
  }
}

/** Names the last backup of the history before `backup`, if there is one. */
export function historyWarning(backups: readonly Backup[], backup: Backup): string {
  const certain = beforeHistoryOf(backups, backup).at(-1);
  const possible = backups[backups.findIndex((each) => chainOf(each) === chainOf(backup)) - 1];
  const warning = (earlier: Backup | undefined, verb: string): string =>
    earlier === undefined
      ? ""
      : `Warning: the cluster ${verb} restored, emptied or replaced after ` +
        timeText(earlier.end.completeMs) +
        (earlier.clusterId === backup.clusterId ? "" : ", or a standby took its place") +
        ". For its data from before " +
        `(revision ${earlier.end.revision}), use --backup ${earlier.id}.\n`;
  return warning(certain, "was") + (possible === certain ? "" : warning(possible, "may have been"));
}

/** True if a wrong clock may have dated `backup`, or may have made it the choice for the goal. */
export function hasDoubtfulTimes(
  backups: readonly Backup[],
  backup: Backup,
  { timeMs }: Goal,
  nowMs: number,
): boolean {
  if (isAhead(latestMs(backup), nowMs)) return true;
  if (timeMs === Infinity) return false;
  const at = backups.indexOf(backup);
  if (at > 0 && isAhead(backups[at - 1]!.start.timeMs, backup.start.timeMs)) return true;
  return backups.slice(at + 1).some((later) => isAhead(latestMs(backup), latestMs(later)));
}
