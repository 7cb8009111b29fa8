import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import {
  download,
  END,
  rebuild,
  type Rebuild,
  type Rebuilt,
} from "../../../offline/backup/rebuild.ts";
import { choose, requireNotEmptied, revisionBeyond } from "../../../offline/backup/restore.ts";
import { withScratchKey } from "../../../offline/backup/scratch-key.ts";
import { warnOfLoss } from "../../../offline/check.ts";
import { newOutput } from "../../../offline/creations.ts";
import { matchesKeys, refuseSharded, warnOfChecksums } from "../../../offline/open-database.ts";
import type { RestorePlan } from "../../../offline/restore-file/format.ts";
import {
  clusterAtEnd,
  type ClusterFacts,
  clusterIn,
  membersText,
} from "../../../offline/restore-file/members.ts";
import {
  type Preparation,
  type PreparedState,
  prepareRestoreFile,
} from "../../../offline/restore-file/prepare.ts";
import { openSource as openSnapshot } from "../../../offline/source/open-source.ts";
import { restoreWithQueue } from "../../../offline/standby-queue.ts";
import { newProgress } from "../../../offline/world.ts";
import { DamagedBackupError } from "../../../programs/backup/envelope.ts";
import { BackupError } from "../../../programs/backup/target.ts";
import { restore } from "../../../storage/restore/restore.ts";
import { type FlagSet, type FlagSpec, UsageError } from "../../common/flags.ts";
import { KEY_FLAGS } from "../../common/key-flags.ts";
import { explainDamage, goalOf, reportState, STATE_FLAGS } from "../backup/restore.ts";
import { openSource, SOURCE_FLAGS } from "../backup/source.ts";
import { reportsOf } from "../command/snapshot-restore.ts";
import { listedMembersOf } from "../initial-cluster.ts";
import { type Command, type Invocation, textFlag } from "../invocation.ts";
import { backupKeysOf, worldWithKeys } from "../keys.ts";

const FLAGS: readonly FlagSpec[] = [
  { name: "snapshot", type: "string", fallback: "", usage: "snapshot file, instead of --from" },
  {
    name: "members",
    type: "string",
    fallback: "",
    usage: "the new members, as NAME=PEER_URL,…; by default the voters in the newest backup",
  },
  {
    name: "allow-auth-off",
    type: "bool",
    fallback: "false",
    usage: "accept a state from before authentication was enabled",
  },
];

/** The flags that only one kind of source can use. */
const ONLY_WITH = {
  from: ["backup", "to-revision", "to-time", "allow-gap", "allow-auth-off"],
  snapshot: KEY_FLAGS.map(({ name }) => name),
};

type Target = Omit<Preparation, "world" | "state">;

function checkFlags(flags: FlagSet): void {
  if (flags.changed("from") === flags.changed("snapshot")) {
    throw new UsageError("give either --from with a backup's target, or --snapshot with a file");
  }
  for (const [source, names] of Object.entries(ONLY_WITH)) {
    const unused = flags.changed(source) ? undefined : names.find((name) => flags.changed(name));
    if (unused !== undefined) throw new UsageError(`--${unused} needs --${source}`);
  }
  goalOf(flags, 0);
}

/** The cluster in the database of a backup, which has been written to `path`. */
function clusterInFile({ world: { disk }, path }: Rebuild): ClusterFacts {
  const file = disk.openSync(path, {});
  try {
    return clusterIn(disk, file, path);
  } finally {
    disk.closeSync(file);
  }
}

/** The cluster when the backups end. `work` has been rebuilt, perhaps from an earlier backup. */
async function lastCluster(work: Rebuild, newest: Rebuild, target: Target): Promise<ClusterFacts> {
  try {
    if (newest.backup.id === work.backup.id) return await clusterAtEnd(work, clusterInFile(work));
    await download(newest);
    const cluster = await clusterAtEnd(newest, clusterInFile(newest));
    work.world.disk.unlinkSync(newest.path);
    return cluster;
  } catch (error) {
    if (!(error instanceof DamagedBackupError)) throw error;
    if (target.members !== null) return clusterInFile(work);
    throw new BackupError(`${error.message}, so the members are unknown. List them in --members.`);
  }
}

/** @throws ToolError if the state that `work` has rebuilt would open a protected cluster. */
function requireAuth(work: Rebuild, newest: Rebuild): void {
  // The log also has attempts that failed, which the newest state disproves.
  const isNewest = work.goal === END && work.backup.id === newest.backup.id;
  if (isNewest || clusterInFile(work).hasAuth) return;
  throw new ToolError(
    Exit.error,
    "authentication is off in that state, and was enabled later, so every client would get full " +
      "access. Choose a later state. Or add --allow-auth-off, and keep the clients stopped until " +
      "you have enabled it again.",
  );
}

async function fromBackup(invocation: Invocation, target: Target): Promise<number> {
  const { flags } = invocation;
  const world = target.keys === null ? invocation.world : withScratchKey(invocation.world);
  const nowMs = world.clock.wallMs();
  const goal = goalOf(flags, nowMs);
  const source = await openSource(invocation);
  const { repository, backups } = source;
  const backup = choose(backups, goal);
  if (goal === END) requireNotEmptied(backups, backup);
  const beyond = revisionBeyond(source.revisionMax, nowMs, source.newestEndMs);
  const replay = async (scratch: string): Promise<PreparedState & { rebuilt: Rebuilt }> => {
    const progress = newProgress(world);
    const work = { world, progress, repository, backup, goal, path: `${scratch}/replay.db` };
    const skipsHashes = flags.flag("skip-hash-check");
    const replaying = rebuild({ ...work, skipsHashes, mayCompact: true, appliesQueue: true });
    const rebuilt = await replaying.catch(explainDamage).finally(() => progress.end());
    const newest = { ...work, backup: source.newest, path: `${scratch}/newest.db` };
    const last = await lastCluster(work, newest, target).finally(() => progress.end());
    if (last.hasAuth && !flags.flag("allow-auth-off")) requireAuth(work, newest);
    return {
      rebuilt,
      old: { clusterId: source.newest.clusterId, members: last.members },
      bump: (revision) => beyond - revision,
      restore: (destination) => restore({ ...destination, source: work.path, skipDigest: true }),
    };
  };
  const { plan, state } = await prepareRestoreFile({ ...target, world, state: replay });
  const { rebuilt } = state;
  const what = `revision ${rebuilt.revision} from ${backup.id}`;
  const headline = `Prepared ${what} in ${invocation.args[0]}.\n`;
  const facts = { source, backup, goal, rebuilt, bumpTimeMs: nowMs };
  return reportState(invocation, facts, headline, nextSteps(invocation, plan));
}

async function fromSnapshot(invocation: Invocation, target: Target): Promise<number> {
  const { flags, args } = invocation;
  const world = await worldWithKeys(invocation);
  const source = textFlag(flags, "snapshot");
  refuseSharded(world, source);
  const matches = world.disk.existsSync(source) && matchesKeys(world, source);
  if (matches && world !== invocation.world && target.keys === null) {
    const remedy = "Add --backup-key-file, so that the restore file is encrypted too.";
    throw new ToolError(Exit.error, `${source} is encrypted. ${remedy}`);
  }
  warnOfChecksums(world, source);
  using opened = await openSnapshot(world, { path: source });
  const sourceFile = opened.file;
  warnOfLoss(world, sourceFile, source);
  const skipDigest = flags.flag("skip-hash-check");
  const nowMs = world.clock.wallMs();
  const state: Preparation["state"] = async () => ({
    old: { clusterId: null, members: clusterIn(world.disk, sourceFile, source).members },
    bump: (revision) => revisionBeyond(revision, nowMs, nowMs) - revision,
    restore: (place) => restoreWithQueue(world, { ...place, source, sourceFile, skipDigest }),
  });
  const { plan } = await prepareRestoreFile({ ...target, world, state });
  world.out(`Prepared ${source} in ${args[0]}.\n${nextSteps(invocation, plan)}`);
  return Exit.ok;
}

function nextSteps({ args }: Invocation, { clusterId, members }: RestorePlan): string {
  return (
    `The new cluster's id is ${clusterId.toString(16)}, and its members are ` +
    `${membersText(members)}.\n` +
    "Within a day, copy the file to their hosts, stop all members, and run on each host:\n" +
    `  skeinutl restore apply ${args[0]} --config-file FILE\n`
  );
}

async function run(invocation: Invocation): Promise<number> {
  const { flags, world, args } = invocation;
  const target = {
    plainDisk: world.disk,
    path: newOutput(world, args[0]!, []),
    members: flags.changed("members") ? listedMembersOf(textFlag(flags, "members")) : null,
    keys: await backupKeysOf(flags),
    reports: reportsOf(world),
  };
  return (flags.changed("from") ? fromBackup : fromSnapshot)(invocation, target);
}

/** The command `restore prepare`. */
export const PREPARE: Command = {
  name: "prepare",
  args: "<restore file> {--from <target> | --snapshot <file>}",
  summary: "Makes the file from which all members of a cluster are restored",
  flags: [...SOURCE_FLAGS, ...STATE_FLAGS, ...FLAGS, ...KEY_FLAGS],
  argCount: 1,
  checkFlags,
  run,
};
