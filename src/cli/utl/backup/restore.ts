import { beginRestore } from "../../../storage/restore/half-restored.ts";
import { removeRestored, restore, type Restore } from "../../../storage/restore/restore.ts";
import { type Backup, beforeHistoryOf, chainOf } from "../../../programs/backup/catalog.ts";
import { DamagedBackupError } from "../../../programs/backup/envelope.ts";
import { BackupError } from "../../../programs/backup/target.ts";
import { Exit } from "../../common/exit.ts";
import { type FlagSet, type FlagSpec, UsageError } from "../../common/flags.ts";
import {
  clusterOfFlags,
  DESTINATION_FLAGS,
  destinationOf,
  shardedRestoreOf,
} from "../command/snapshot-restore.ts";
import { type Command, type Invocation, newProgress, textFlag } from "../world.ts";
import { END, type Goal, rebuild, type Rebuild, type Rebuilt } from "./rebuild.ts";
import { openSource, SOURCE_FLAGS, timeText } from "./source.ts";
import { watchNote } from "./watch-replay.ts";

/** RFC 3339. The zone is required, because the hosts of a cluster may differ in theirs. */
const TIME = /^(\d{4}-\d\d-\d\d)[T ]\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d:\d\d)$/;

const FLAGS: readonly FlagSpec[] = [
  { name: "to-revision", type: "int64", fallback: "0", usage: "stop at this revision" },
  {
    name: "to-time",
    type: "string",
    fallback: "",
    usage: "stop at this time, such as 2026-01-02T15:04:05Z",
  },
  {
    name: "bump-revision",
    type: "int64",
    fallback: "1000000000",
    usage: "amount to add to the revision, which is then marked as compacted",
  },
  {
    name: "no-bump",
    type: "bool",
    fallback: "false",
    usage: "keep the revision and the history; clients with caches can then miss changes",
  },
  {
    name: "skip-hash-check",
    type: "bool",
    fallback: "false",
    usage: "do not compare with the hashes that a member reported; files are still checked",
  },
];

/** Parses a time with a zone to ms since the epoch; null if it is invalid. */
export function parseTime(text: string): number | null {
  const timeMs = Date.parse(text);
  const day = TIME.exec(text)?.[1];
  if (day === undefined || Number.isNaN(timeMs)) return null;
  // Date.parse turns February 30 into a day of March.
  return timeText(Date.parse(day)).startsWith(day) ? timeMs : null;
}

function goalOf(flags: FlagSet): Goal {
  if (flags.changed("to-revision")) {
    if (flags.changed("to-time")) throw new UsageError("give --to-revision or --to-time, not both");
    return { ...END, revision: positive(flags, "to-revision") };
  }
  if (!flags.changed("to-time")) return END;
  const timeMs = parseTime(textFlag(flags, "to-time"));
  if (timeMs === null) {
    throw new UsageError("--to-time must be a time with a zone, such as 2026-01-02T15:04:05Z");
  }
  return { ...END, timeMs };
}

function bumpOf(flags: FlagSet): number | null {
  if (!flags.flag("no-bump")) return positive(flags, "bump-revision");
  if (!flags.changed("bump-revision")) return null;
  throw new UsageError("give --bump-revision or --no-bump, not both");
}

function positive(flags: FlagSet, name: string): number {
  const value = Number(flags.number(name));
  if (value < 1) throw new UsageError(`--${name} must be at least 1`);
  return value;
}

/**
 * Clients may have seen the revisions of an earlier restore, which was bumped too. Returns the
 * multiple of `step` that takes `backup` at least half a step beyond `revisionMax`.
 */
function bumpBeyond(revisionMax: number, backup: Backup, step: number): number {
  return step * (1 + Math.round((revisionMax - backup.start.revision) / step));
}

/** True if a replay of the backup's changes can stop at `revision`. */
export function recordsRevision({ start, end, hasChanges }: Backup, revision: number): boolean {
  return hasChanges && start.revision <= revision && revision <= end.revision;
}

/** The newest backup that reaches the goal. @throws BackupError, also if that is ambiguous. */
export function choose(backups: readonly Backup[], { revision, timeMs }: Goal): Backup {
  const hasRevision = (backup: Backup): boolean => recordsRevision(backup, revision);
  const chosen = backups.findLast((backup) =>
    revision === Infinity ? backup.start.timeMs <= timeMs : hasRevision(backup),
  );
  if (chosen !== undefined) {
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
  const remedy = backups.some(({ hasChanges }) => hasChanges)
    ? "backup list shows the revisions and gaps"
    : "choose a snapshot of etcd with --to-time or --backup";
  throw new BackupError(`no backup has revision ${revision}; ${remedy}`);
}

/**
 * A cluster that has lost its disks may start empty, and is then backed up like any other. A script
 * would go on after a warning, and put that cluster in the place of the lost one.
 * @throws BackupError if the revisions of `backup` are below those of an earlier history.
 */
export function requireNotEmptied(backups: readonly Backup[], backup: Backup): void {
  const earlier = beforeHistoryOf(backups, backup).findLast(
    ({ end }) => end.revision > backup.end.revision,
  );
  if (earlier === undefined) return;
  throw new BackupError(
    `the cluster was emptied, restored or replaced after ${timeText(earlier.end.completeMs)}, ` +
      "and its revision fell. Nothing was restored. For its data from before " +
      `(revision ${earlier.end.revision}), add --backup ${earlier.id}. For its newest data ` +
      `(revision ${backup.end.revision}), add --backup ${backup.id}`,
  );
}

/** What `restoreBackup` needs. The cluster may depend on the state that was reached. */
export interface BackupRestore extends Omit<Rebuild, "path"> {
  readonly destination: Omit<Restore, "source" | "skipDigest" | "cluster">;
  readonly cluster: (rebuilt: Rebuilt) => Restore["cluster"];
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
  try {
    disk.mkdirSync(`${replicaDir}/member`);
    beginRestore(disk, replicaDir);
    const rebuilt = await rebuild({ ...work, path });
    progress.end();
    const cluster = work.cluster(rebuilt);
    const replayed = { ...destination, source: path, skipDigest: true, cluster };
    const clusterId = (work.restoreShards ?? restore)(replayed);
    disk.unlinkSync(path);
    return { ...rebuilt, clusterId };
  } catch (error) {
    progress.end();
    removeRestored(destination);
    throw error;
  }
}

/** Names the last backup of the history before `backup`, if there is one. */
function historyWarning(backups: readonly Backup[], backup: Backup): string {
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

/** The same restore on three hosts gives three clusters that look healthy, and have the same id. */
const ONE_MEMBER_NOTE =
  "Note: this directory is a cluster of one member, whatever flags you start it with. For " +
  "several members, restore each with --name, " +
  "--initial-advertise-peer-urls and --initial-cluster.\n";

async function run(invocation: Invocation): Promise<number> {
  const { world, flags } = invocation;
  const goal = goalOf(flags);
  const bump = bumpOf(flags);
  const place = destinationOf(invocation);
  const sharded = await shardedRestoreOf(flags);
  const { repository, backups, revisionMax } = await openSource(invocation);
  const backup = choose(backups, goal);
  if (goal === END) requireNotEmptied(backups, backup);
  const isExact = bump === null || flags.changed("bump-revision");
  const bumpRevision = isExact ? bump : bumpBeyond(revisionMax, backup, bump);
  const destination = { ...place, bumpRevision };
  // Members that were restored to different states get different cluster ids, and so cannot join.
  const cluster = ({ index, revision }: Rebuilt) =>
    clusterOfFlags(
      invocation,
      `${sharded?.tokenSuffix ?? ""} ${backup.id} ${index} ${revision} ${bumpRevision}`,
    );
  const progress = newProgress(world);
  const skipsHashes = flags.flag("skip-hash-check");
  const mayCompact = bump !== null;
  const work = {
    world,
    progress,
    repository,
    backup,
    goal,
    destination,
    cluster,
    skipsHashes,
    mayCompact,
  };
  const rebuilt = await restoreBackup({ ...work, restoreShards: sharded?.restore }).catch(
    (error: unknown) => {
      if (!(error instanceof DamagedBackupError)) throw error;
      const remedy = "Replace the file, or choose an earlier state with --to-revision or --backup.";
      throw new BackupError(`${error.message}. Nothing was restored. ${remedy}`);
    },
  );
  const complete = timeText(rebuilt.completeMs);
  if (rebuilt.hasGap)
    world.err(`Warning: changes between ${complete} and --to-time may be missing.\n`);
  if (goal.revision === Infinity) world.err(historyWarning(backups, backup));
  if (backup.isWatched) world.err(watchNote(backup, rebuilt.guessedLeases));
  if (clusterOfFlags(invocation).members.length === 1) world.err(ONE_MEMBER_NOTE);
  const from = `revision ${rebuilt.revision} from ${backup.id}`;
  world.out(`Restored ${from} into ${destination.dataDir}.\n`);
  world.out(`It has every change before ${complete}.\n`);
  world.out(`The new cluster's id is ${rebuilt.clusterId.toString(16)}.\n`);
  return Exit.ok;
}

/** The command `backup restore`. */
export const RESTORE: Command = {
  name: "restore",
  args: "--from <target> --data-dir <directory>",
  summary: "Makes the data directory of a new cluster's member, as of a revision or time",
  flags: [...SOURCE_FLAGS, ...FLAGS, ...DESTINATION_FLAGS],
  required: ["from"],
  argCount: 0,
  checkFlags: (flags) => void [goalOf(flags), bumpOf(flags)],
  run,
};
