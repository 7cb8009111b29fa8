import {
  bumpBeyond,
  choose,
  hasDoubtfulTimes,
  requireNotEmptied,
  restoreBackup,
  historyWarning,
} from "../../../offline/backup/restore.ts";
import { parseTime, timeText } from "../../../offline/backup/times.ts";
import { newProgress } from "../../../offline/world.ts";
import { DamagedBackupError } from "../../../programs/backup/envelope.ts";
import { BackupError } from "../../../programs/backup/target.ts";
import { ADVISED_BUMP } from "../../../storage/restore/restored-revisions.ts";
import { Exit } from "../../../base/terminal/exit.ts";
import { type FlagSet, type FlagSpec, UsageError } from "../../common/flags.ts";
import {
  clusterOfFlags,
  DESTINATION_FLAGS,
  destinationOf,
  givenDirsOf,
  shardedRestoreOf,
} from "../command/snapshot-restore.ts";
import { type Command, type Invocation, textFlag } from "../invocation.ts";
import { END, type Goal, type Rebuilt } from "../../../offline/backup/rebuild.ts";
import { openSource, SOURCE_FLAGS } from "./source.ts";
import { watchNote } from "../../../offline/backup/watch-replay.ts";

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
    fallback: String(ADVISED_BUMP),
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

/** The same restore on three hosts gives three clusters that look healthy, and have the same id. */
const ONE_MEMBER_NOTE =
  "Note: this directory is a cluster of one member, whatever flags you start it with. For " +
  "several members, restore each with --name, " +
  "--initial-advertise-peer-urls and --initial-cluster.\n";

const CLOCK_WARNING =
  "Warning: a clock is or was wrong, so the times of this backup cannot be trusted. Check the " +
  "restored data, or choose the state with --to-revision.\n";

/** The default must be equal on all hosts, so it can depend only on what the target has seen. */
function secondRestoreNote(bumpRevision: number): string {
  return (
    `Note: the revision is raised by ${bumpRevision}. If clients have used an earlier restore ` +
    "that was never backed up to this target, their watches can miss changes. In that case, " +
    `restore all members with a --bump-revision that is ${ADVISED_BUMP} above its revision.\n`
  );
}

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
  const isDoubtful = hasDoubtfulTimes(backups, backup, goal, world.clock.wallMs());
  if (isDoubtful) world.err(CLOCK_WARNING);
  if (!isExact) world.err(secondRestoreNote(bumpRevision!));
  if (goal.revision === Infinity) world.err(historyWarning(backups, backup));
  if (backup.isWatched) world.err(watchNote(backup, rebuilt.guessedLeases));
  if (clusterOfFlags(invocation).members.length === 1) world.err(ONE_MEMBER_NOTE);
  const from = `revision ${rebuilt.revision} from ${backup.id}`;
  world.out(`Restored ${from} into ${givenDirsOf(flags).dataDir}.\n`);
  if (!isDoubtful) world.out(`It has every change before ${complete}.\n`);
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
  checkFlags: (flags) => {
    goalOf(flags);
    bumpOf(flags);
  },
  run,
};
