import {
  choose,
  hasDoubtfulTimes,
  requireNotEmptied,
  restoreBackup,
  revisionBeyond,
  historyWarning,
} from "../../../offline/backup/restore.ts";
import { timeText } from "../../../offline/backup/times.ts";
import { newProgress } from "../../../offline/world.ts";
import { type Backup, isAhead } from "../../../programs/backup/catalog.ts";
import { DamagedBackupError } from "../../../programs/backup/envelope.ts";
import { BackupError } from "../../../programs/backup/target.ts";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import { type FlagSet, type FlagSpec, UsageError } from "../../common/flags.ts";
import {
  clusterInState,
  clusterOfFlags,
  DESTINATION_FLAGS,
  destinationOf,
  givenDirsOf,
  shardedRestoreOf,
} from "../command/snapshot-restore.ts";
import { type Command, type Invocation } from "../invocation.ts";
import {
  BUMP_TIME_FLAG,
  refuseRelativeTime,
  refuseSeveralBumps,
  timeOf,
} from "../restore-flags.ts";
import { END, type Goal, type Rebuilt } from "../../../offline/backup/rebuild.ts";
import { openSource, type Source, SOURCE_FLAGS } from "./source.ts";
import { watchNote } from "../../../offline/backup/watch-replay.ts";

/** The flags that choose and check the state. */
export const STATE_FLAGS: readonly FlagSpec[] = [
  { name: "to-revision", type: "int64", fallback: "0", usage: "stop at this revision" },
  {
    name: "to-time",
    type: "string",
    fallback: "",
    usage: "stop at this time, such as 2026-01-02T15:04:05Z; for one member also 03:12 or 10m",
  },
  {
    name: "allow-gap",
    type: "bool",
    fallback: "false",
    usage: "succeed even if the backup may lack changes from just before --to-time",
  },
  {
    name: "skip-hash-check",
    type: "bool",
    fallback: "false",
    usage: "do not compare with the hashes that a member reported; files are still checked",
  },
];

const BUMP_FLAGS: readonly FlagSpec[] = [
  {
    name: "bump-revision",
    type: "int64",
    fallback: "0",
    usage: "amount to add to the revision, instead of one that grows with --bump-time",
  },
  BUMP_TIME_FLAG,
  {
    name: "no-bump",
    type: "bool",
    fallback: "false",
    usage: "keep the revision and the history; clients with caches can then miss changes",
  },
];

/** The state that `STATE_FLAGS` ask for. @throws UsageError */
export function goalOf(flags: FlagSet, nowMs: number): Goal {
  if (flags.changed("to-revision")) {
    if (flags.changed("to-time")) throw new UsageError("give --to-revision or --to-time, not both");
    return { ...END, revision: positive(flags, "to-revision") };
  }
  if (!flags.changed("to-time")) return END;
  return { ...END, timeMs: timeOf(flags, "to-time", nowMs) };
}

/** The amount that the flags ask for; null for none, and `by time` if they name no amount. */
function bumpOf(flags: FlagSet): number | null | "by time" {
  // The Compose file always passes --bump-time, so the other two flags may override it.
  refuseSeveralBumps(flags, ["bump-revision"]);
  if (flags.flag("no-bump")) return null;
  return flags.changed("bump-revision") ? positive(flags, "bump-revision") : "by time";
}

/** All members need the same revision, so each must not read its own clock. */
function bumpTimeOf(invocation: Invocation): number {
  const { flags, world } = invocation;
  const nowMs = world.clock.wallMs();
  if (flags.changed("bump-time")) return timeOf(flags, "bump-time", nowMs);
  if (clusterOfFlags(invocation).members.length === 1) return nowMs;
  throw new UsageError(
    `restore each of several members with the same --bump-time=${new Date(nowMs).toISOString()}, ` +
      "so that they reuse no revision. Take a new time whenever you restore the cluster again",
  );
}

function positive(flags: FlagSet, name: string): number {
  const value = Number(flags.number(name));
  if (value < 1) throw new UsageError(`--${name} must be at least 1`);
  return value;
}

const ONE_MEMBER_NOTE =
  "Note: this directory is a cluster of one member. For several members, restore each with " +
  "--name, --initial-advertise-peer-urls and --initial-cluster.\n";

const CLOCK_WARNING =
  "Warning: a clock is or was wrong, so the times of this backup cannot be trusted. Check the " +
  "restored data, or choose the state with --to-revision.\n";

const BUMP_WARNING =
  "Warning: the newest backup is dated after this restore, so an earlier restore may have got " +
  "the same revisions. If clients have used one, restore with a --bump-revision above them.\n";

async function run(invocation: Invocation): Promise<number> {
  const { world, flags } = invocation;
  const memberCount = clusterOfFlags(invocation).members.length;
  refuseRelativeTime(flags, "to-time", memberCount);
  refuseRelativeTime(flags, "bump-time", memberCount);
  const goal = goalOf(flags, world.clock.wallMs());
  const bump = bumpOf(flags);
  const bumpTimeMs = bump === "by time" ? bumpTimeOf(invocation) : Infinity;
  const place = destinationOf(invocation);
  const sharded = await shardedRestoreOf(flags);
  const source = await openSource(invocation);
  const { repository, backups, revisionMax, newestEndMs } = source;
  const backup = choose(backups, goal);
  if (goal === END) requireNotEmptied(backups, backup);
  const beyond = bump === "by time" ? revisionBeyond(revisionMax, bumpTimeMs, newestEndMs) : 0;
  const bumpAt = (revision: number) => (bump === "by time" ? beyond - revision : bump);
  const destination = { ...place, bumpRevision: null };
  const cluster = ({ index, revision }: Rebuilt) => {
    const state = ` ${backup.id} ${index} ${revision} ${bumpAt(revision)}`;
    return clusterInState(invocation, sharded?.tokenSuffix ?? null, state);
  };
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
    bump: ({ revision }: Rebuilt) => bumpAt(revision),
    skipsHashes,
    mayCompact,
  };
  const restoring = restoreBackup({ ...work, restoreShards: sharded?.restore });
  const rebuilt = await restoring.catch(explainDamage);
  if (memberCount === 1) world.err(ONE_MEMBER_NOTE);
  const from = `revision ${rebuilt.revision} from ${backup.id}`;
  return reportState(
    invocation,
    { source, backup, goal, rebuilt, bumpTimeMs },
    `Restored ${from} into ${givenDirsOf(flags).dataDir}.\n`,
    `The new cluster's id is ${rebuilt.clusterId.toString(16)}.\n`,
  );
}

/** A rejection handler that adds the remedy to a DamagedBackupError. */
export function explainDamage(error: unknown): never {
  if (!(error instanceof DamagedBackupError)) throw error;
  const remedy = "Replace the file, or choose an earlier state with --to-revision or --backup.";
  throw new BackupError(`${error.message}. Nothing was restored. ${remedy}`);
}

/** What a restore was asked for, and what it has reached. */
interface ReachedState {
  readonly source: Source;
  readonly backup: Backup;
  readonly goal: Goal;
  readonly rebuilt: Rebuilt;
  readonly bumpTimeMs: number;
}

/**
 * Prints how complete the state is, between the two texts, and returns the exit code.
 * @throws ToolError if changes may be missing.
 */
export function reportState(
  { world, flags }: Invocation,
  { source: { backups, newestEndMs }, backup, goal, rebuilt, bumpTimeMs }: ReachedState,
  opening: string,
  closing: string,
): number {
  const complete = timeText(rebuilt.completeMs);
  const gap = `changes between ${complete} and --to-time may be missing`;
  if (rebuilt.hasGap && flags.flag("allow-gap")) world.err(`Warning: ${gap}.\n`);
  const isDoubtful = hasDoubtfulTimes(backups, backup, goal, world.clock.wallMs());
  if (isDoubtful) world.err(CLOCK_WARNING);
  if (isAhead(newestEndMs, bumpTimeMs)) world.err(BUMP_WARNING);
  if (goal.revision === Infinity) world.err(historyWarning(backups, backup));
  if (backup.isWatched) world.err(watchNote(backup, rebuilt.guessedLeases));
  world.out(opening);
  if (!isDoubtful) world.out(`It has every change before ${complete}.\n`);
  world.out(closing);
  if (rebuilt.hasGap && !flags.flag("allow-gap")) {
    const same = `--to-time=${new Date(goal.timeMs).toISOString()} --allow-gap`;
    const remedy = `To accept this state, use the result, or restore a new one with ${same}`;
    throw new ToolError(Exit.inDoubt, `${gap}. ${remedy}`);
  }
  return isDoubtful && goal.timeMs !== Infinity ? Exit.inDoubt : Exit.ok;
}

/** The command `backup restore`. */
export const RESTORE: Command = {
  name: "restore",
  args: "--from <target> --data-dir <directory>",
  summary: "Restores one member of a new cluster to a revision or time",
  flags: [...SOURCE_FLAGS, ...STATE_FLAGS, ...BUMP_FLAGS, ...DESTINATION_FLAGS],
  required: ["from"],
  argCount: 0,
  checkFlags: (flags) => {
    goalOf(flags, 0);
    bumpOf(flags);
  },
  run,
};
