import { byteBuffer } from "../../../base/text.ts";
import { newProgress, type World } from "../../../offline/world.ts";
import { type Alarm, alarmName, AlarmType } from "../../../state/membership/alarms.ts";
import { DiskError, type FileId } from "../../../platform/disk.ts";
import { Creations, resolved } from "../../../offline/creations.ts";
import { isHalfRestored } from "../../../storage/restore/half-restored.ts";
import type { Bump, restore, Restore } from "../../../storage/restore/restore.ts";
import { clusterIdFor } from "../../../storage/restore/restored-ids.ts";
import { ADVISED_BUMP } from "../../../storage/restore/restored-revisions.ts";
import { scanSnapshot, snapshotShape } from "../../../storage/restore/snapshot-file.ts";
import type { MemberDirs } from "../../../storage/member-dirs.ts";
import { withoutUnit } from "../../common/size.ts";
import { shardFlagsProblem } from "../../common/shard-flags.ts";
import { type FlagSet, type FlagSpec, UsageError } from "../../common/flags.ts";
import { ToolError, Exit } from "../../../base/terminal/exit.ts";
import { warnOfLoss } from "../../../offline/check.ts";
import { refusedFolderOf } from "../../../storage/refused-directory.ts";
import { type Command, type Invocation, textFlag } from "../invocation.ts";
import { clusterOf } from "../initial-cluster.ts";
import { logInfo } from "../log.ts";
import {
  BUMP_TIME_FLAG,
  refuseRelativeTime,
  refuseSeveralBumps,
  timeOf,
} from "../restore-flags.ts";
import { revisionBeyond } from "../../../offline/backup/restore.ts";
import { quoted } from "../print/print.ts";
import { matchesKeys, refuseSharded, warnOfChecksums } from "../../../offline/open-database.ts";
import type { ClusterSettings } from "../../../proto/gen/skeinpb.ts";
import { restoreWithQueue } from "../../../offline/standby-queue.ts";
import { openSource } from "../../../offline/source/open-source.ts";

/** The flags that `destinationOf` reads. */
export const DESTINATION_FLAGS: readonly FlagSpec[] = [
  {
    name: "data-dir",
    type: "string",
    fallback: "",
    usage: "directory to make; <name>.etcd when it is not given",
  },
  {
    name: "wal-dir",
    type: "string",
    fallback: "",
    usage: "WAL directory, if outside the data directory",
  },
  { name: "name", type: "string", fallback: "default", usage: "name of the restored member" },
  {
    name: "initial-cluster",
    type: "string",
    fallback: "default=http://localhost:2380",
    usage: "all members of the new cluster with their peer URLs",
  },
  {
    name: "initial-cluster-token",
    type: "string",
    fallback: "etcd-cluster",
    usage: "makes the new cluster's ids unique",
  },
  {
    name: "initial-advertise-peer-urls",
    type: "string",
    fallback: "http://localhost:2380",
    usage: "this member's peer URLs",
  },
  {
    name: "shards",
    type: "int64",
    fallback: "0",
    usage: "restore into a cluster with this many shards",
  },
  { name: "shard-replicas", type: "int64", fallback: "3", usage: "members that hold each shard" },
  { name: "shard-rule", type: "strings", fallback: "", usage: "routing rules, as prefix=segments" },
];

const FLAGS: readonly FlagSpec[] = [
  ...DESTINATION_FLAGS,
  {
    name: "skip-hash-check",
    type: "bool",
    fallback: "false",
    usage: "skip the SHA-256 check (for a file copied from a data directory)",
  },
  {
    name: "initial-memory-map-size",
    type: "string",
    fallback: "10737418240",
    usage: "accepted and ignored: files are not mapped into memory",
  },
  {
    name: "bump-revision",
    type: "string",
    fallback: "",
    usage: "amount to add to the revision, instead of one that grows with the time",
  },
  BUMP_TIME_FLAG,
  {
    name: "no-bump",
    type: "bool",
    fallback: "false",
    usage: "keep the history and the ids, as etcdutl does; watchers can then miss changes",
  },
  {
    name: "mark-compacted",
    type: "bool",
    fallback: "false",
    usage: "mark the bumped revision as compacted (with --bump-revision only)",
  },
];

const NEW_HISTORY_NOTE =
  "The revision was raised and marked compacted, so that watchers resync. The cluster id depends " +
  "on the snapshot and the bump, so restore all members from this file, with this tool.\n" +
  "To read old revisions, or to mix with members that etcd's etcdutl restores, use --no-bump. " +
  "Delete denials and a standby's queued writes are kept either way.\n";

const FIXED_BUMP_WARNING =
  `Warning: the revision was raised by ${ADVISED_BUMP}, so another restore of this snapshot ` +
  "would reuse revisions. To avoid that, give all members the same --bump-time.\n";

const AHEAD_WARNING =
  "Warning: the snapshot's revision is ahead of the clock, so another restore of it could reuse " +
  "revisions. Check the clock, or give that restore a higher --bump-revision.\n";

/** Flags of etcdutl with an unsigned number, which are parsed here. */
const UNSIGNED = ["initial-memory-map-size", "bump-revision"] as const;

/** The value of an unsigned flag; 0 if it is not given. @throws UsageError with Go's texts. */
function unsignedFlag(flags: FlagSet, name: string): number {
  if (!flags.changed(name)) return 0;
  const text = withoutUnit(name, textFlag(flags, name));
  const digits = /^(0[xX][0-9a-fA-F]+|0[oO][0-7]+|0[bB][01]+|\d+)$/.test(text);
  const value = digits ? BigInt(/^0\d+$/.test(text) ? `0o${text.slice(1)}` : text) : -1n;
  if (value >= 0n && value < 2n ** 64n) return Number(value);
  const why = value < 0n ? "invalid syntax" : "value out of range";
  const parsing = `strconv.ParseUint: parsing ${quoted(text)}: ${why}`;
  throw new UsageError(`invalid argument ${quoted(text)} for "--${name}" flag: ${parsing}`);
}

/** A path without slashes at its end, as Go's filepath.Clean returns it. */
function withoutSlash(path: string): string {
  return path.length > 1 ? path.replace(/(?<=.)\/+$/, "") : path;
}

/** How a restore raises the revision. */
interface BumpChoice {
  /** Null keeps the revision. */
  readonly amount: Bump | null;
  /** Equal on two hosts only if they raise a snapshot to the same revision. */
  readonly label: string;
  /** Printed if a default has added just ADVISED_BUMP, which a later restore would not exceed. */
  readonly warning?: string;
}

/** The amount in `--bump-revision`; 0 without that flag. @throws UsageError, ToolError */
function givenAmountOf(flags: FlagSet): number {
  refuseSeveralBumps(flags, ["bump-revision", "bump-time"]);
  const amount = unsignedFlag(flags, "bump-revision");
  if (amount > 0 === flags.flag("mark-compacted")) return amount;
  throw new ToolError(Exit.badArgs, "--mark-compacted required if --revision-bump > 0");
}

/** @throws UsageError, ToolError */
function bumpOf(invocation: Invocation): BumpChoice {
  const { flags, world } = invocation;
  const amount = givenAmountOf(flags);
  if (flags.flag("no-bump") || flags.changed("bump-revision")) {
    return { amount: amount === 0 ? null : amount, label: String(amount) };
  }
  const memberCount = clusterOfFlags(invocation).members.length;
  refuseRelativeTime(flags, "bump-time", memberCount);
  const hasTime = flags.changed("bump-time");
  // Each host restores its member alone, so it must not read its own clock.
  if (memberCount > 1 && !hasTime) {
    return { amount: ADVISED_BUMP, label: String(ADVISED_BUMP), warning: FIXED_BUMP_WARNING };
  }
  const nowMs = world.clock.wallMs();
  const timeMs = hasTime ? timeOf(flags, "bump-time", nowMs) : nowMs;
  return {
    amount: (revision) => revisionBeyond(revision, timeMs, timeMs) - revision,
    label: `at ${timeMs}`,
    warning: AHEAD_WARNING,
  };
}

function sourceOf({ args }: Invocation): string {
  const [source] = args;
  if (source !== undefined && args.length === 1) return source;
  throw new ToolError(Exit.badArgs, "snapshot restore requires exactly one argument");
}

function restoreOf(invocation: Invocation, source: string, bump: BumpChoice): Restore {
  const { flags, world } = invocation;
  refuseSharded(world, source);
  const destination = destinationOf(invocation);
  return {
    ...destination,
    source,
    skipDigest: flags.flag("skip-hash-check"),
    bumpRevision: bump.amount,
    onBump: (from, to) => {
      destination.onBump?.(from, to);
      if (to - from === ADVISED_BUMP && bump.warning !== undefined) world.err(bump.warning);
    },
  };
}

/** The cluster in `DESTINATION_FLAGS`. Its ids also depend on `tokenSuffix`. @throws ToolError */
export function clusterOfFlags({ flags, world }: Invocation, tokenSuffix = ""): Restore["cluster"] {
  return clusterOf(world.crypto, {
    name: textFlag(flags, "name"),
    initialCluster: textFlag(flags, "initial-cluster"),
    token: textFlag(flags, "initial-cluster-token") + tokenSuffix,
    peerUrls: textFlag(flags, "initial-advertise-peer-urls"),
  });
}

/** The directories as the user has named them, for messages. */
export function givenDirsOf(flags: FlagSet): MemberDirs {
  const dataDir = withoutSlash(textFlag(flags, "data-dir") || `${textFlag(flags, "name")}.etcd`);
  return { dataDir, walDir: withoutSlash(textFlag(flags, "wal-dir") || `${dataDir}/member/wal`) };
}

/** Where a restore writes, and how it reports. @throws ToolError if that would overwrite files. */
export function destinationOf(
  invocation: Invocation,
): Omit<Restore, "source" | "skipDigest" | "bumpRevision"> {
  const { flags, world } = invocation;
  const cluster = clusterOfFlags(invocation);
  const { dataDir, walDir } = unusedDirs(world, givenDirsOf(flags));
  const { disk, clock, newDigest } = world;
  return {
    disk,
    clock,
    newDigest,
    dataDir,
    walDir,
    cluster,
    ...reportsOf(world),
    onBump: (from, to) => {
      const change = { "latest-revision": from, "bump-amount": to - from };
      logInfo(world, "bumping latest revision", { ...change, "new-latest-revision": to });
      logInfo(world, "marking revision compacted", { revision: to });
    },
  };
}

/** How a restore shows its progress, and what it has changed. */
export function reportsOf(world: World): Pick<Restore, "onProgress" | "onSettings" | "onAlarms"> {
  const progress = newProgress(world);
  return {
    onProgress: (stage, done, total) => {
      if (done === total) progress.end();
      else progress.show(stage, done, total);
    },
    onSettings: (kept, disabled) => reportSettings(world, kept, disabled),
    onAlarms: (cleared) => reportAlarms(world, cleared),
  };
}

function reportSettings({ err }: World, kept: ClusterSettings, disabled: readonly string[]): void {
  if (disabled.length > 0) err(`Warning: the restore disables ${disabled.join(", ")}.\n`);
  const count = kept.deleteDenials.length;
  if (count > 0) err(`Delete denials kept: ${count}. To run etcd, restore with etcdutl instead.\n`);
}

function reportAlarms({ err }: World, cleared: readonly Alarm[]): void {
  for (const { memberId, type } of cleared) {
    const alarm = `the alarm ${alarmName(type)} of the former member ${memberId.toString(16)}`;
    const advice =
      type === AlarmType.corrupt
        ? "If the data came from a member that differed, restore a state from before the damage."
        : "It returns if the database is still above its quota.";
    err(`Warning: the restore clears ${alarm}. ${advice}\n`);
  }
  err("etcdutl keeps alarms, so restore all members with skeinutl.\n");
}

/** Resolves the directories, and refuses to write over anything that exists. */
function unusedDirs(world: World, given: MemberDirs): MemberDirs {
  const { disk, err } = world;
  const dataDir = resolved(world, given.dataDir);
  const walDir = resolved(world, given.walDir);
  const found = disk.existsSync(dataDir) ? contentOf(disk, dataDir) : [];
  if (found?.length !== 0) {
    if (found?.every((name) => name.startsWith(".")) === true) {
      err(`${given.dataDir} has hidden files, such as ${found[0]}. Move them aside.\n`);
    } else if ([dataDir, `${dataDir}/shards/control`].some((dir) => isHalfRestored(disk, dir))) {
      err(`${given.dataDir} has an unfinished restore. If that has ended, delete its files.\n`);
    }
    const text = `data-dir ${quoted(given.dataDir)} not empty or could not be read`;
    throw new ToolError(Exit.error, text);
  }
  if (!disk.existsSync(walDir)) return { dataDir, walDir };
  throw new ToolError(Exit.error, `wal-dir ${quoted(given.walDir)} exists`);
}

/** Null if `dir` cannot be read. A mount point or a home directory is never quite empty. */
function contentOf(disk: World["disk"], dir: string): string[] | null {
  try {
    const refused = refusedFolderOf(disk, dir);
    const isContent = (name: string): boolean =>
      name !== "lost+found" && name !== ".cache" && `${dir}/${name}` !== refused;
    return disk.listSync(dir).filter(isContent);
  } catch (error) {
    if (error instanceof DiskError) return null;
    throw error;
  }
}

/** The restore that `--shards` asks for; null without that flag. @throws UsageError */
export async function shardedRestoreOf(
  flags: FlagSet,
): Promise<{ readonly tokenSuffix: string; readonly restore: typeof restore } | null> {
  const shards = Number(flags.number("shards"));
  const replicas = Number(flags.number("shard-replicas"));
  const problem = shardFlagsProblem(shards, replicas, flags.changed("shard-replicas"));
  if (problem !== null) throw new UsageError(problem);
  const rules = flags.list("shard-rule").map((text) => {
    const [, prefix, segments] = /^(.+)=([1-9]\d{0,2})$/su.exec(text) ?? [];
    if (prefix === undefined) throw new UsageError("--shard-rule must look like /pods/=2");
    return { prefix: byteBuffer(prefix), segments: Number(segments) };
  });
  if (shards === 0 && rules.length > 0) throw new UsageError("--shard-rule needs --shards");
  if (shards === 0) return null;
  const sharded = await import("../../../shards/snapshot/restore.ts");
  const routing = sharded.routingOf(shards, rules);
  if (typeof routing === "string") throw new UsageError(`--shard-rule: ${routing}`);
  return {
    tokenSuffix: sharded.restoredSuffixOf({ routing, replicas }),
    restore: (work) => sharded.restoreSharded(work, { routing, replicas }),
  };
}

/**
 * The cluster of a restore that reaches `state`, a text that tells restored states apart. Members
 * that were restored to different states get different cluster ids, and so cannot join. Only
 * shards change the member ids too, and `shardSuffix` is null without them.
 */
export function clusterInState(
  invocation: Invocation,
  shardSuffix: string | null,
  state: string,
): Restore["cluster"] {
  if (shardSuffix !== null) return clusterOfFlags(invocation, shardSuffix + state);
  const named = clusterOfFlags(invocation);
  const digest = invocation.world.newDigest();
  digest.update(byteBuffer(state));
  return { ...named, clusterId: clusterIdFor(digest.finish(), named.clusterId) };
}

/** The SHA-256 of the database. The digest in the file counts only if the restore checks it. */
function digestOf({ disk, source, newDigest, skipDigest }: Restore, file: FileId): Uint8Array {
  const { snapshotBytes, digest } = snapshotShape(disk, file);
  if (digest !== null && !skipDigest) return digest;
  const pass = { disk, file, path: source, newDigest, onProgress: () => {} };
  return scanSnapshot(pass, snapshotBytes, null);
}

async function run(invocation: Invocation): Promise<number> {
  const { world, flags } = invocation;
  const source = sourceOf(invocation);
  const bump = bumpOf(invocation);
  const work = restoreOf(invocation, source, bump);
  const { dataDir, walDir } = givenDirsOf(flags);
  const sharded = await shardedRestoreOf(flags);
  const paths = { path: source, "wal-dir": walDir, "data-dir": dataDir };
  const places = { ...paths, "snap-dir": `${dataDir}/member/snap` };
  logInfo(world, "restoring snapshot", places);
  if (world.disk.existsSync(source)) matchesKeys(world, source);
  warnOfChecksums(world, source);
  using opened = await openSource(world, { path: source });
  warnOfLoss(world, opened.file, source);
  const state = (): string =>
    ` ${Buffer.from(digestOf(work, opened.file)).toString("hex")} ${bump.label}`;
  const keepsId = flags.flag("no-bump") && sharded === null;
  const cluster = keepsId
    ? work.cluster
    : clusterInState(invocation, sharded?.tokenSuffix ?? null, state());
  // A partially restored directory must not be left for a member to start from.
  using made = new Creations(world);
  made.member(work, sharded !== null);
  const whole = { ...work, cluster, sourceFile: opened.file };
  const clusterId = restoreWithQueue(world, whole, sharded?.restore);
  made.keep();
  for (const { id, name, peerUrls } of cluster.members) {
    logInfo(world, "added member", {
      "cluster-id": clusterId.toString(16),
      "added-peer-id": id.toString(16),
      "added-peer-name": name,
      "added-peer-peer-urls": peerUrls,
    });
  }
  logInfo(world, "restored snapshot", places);
  if (bump.amount !== null) world.err(NEW_HISTORY_NOTE);
  return Exit.ok;
}

/** The command `snapshot restore FILE --data-dir DIR`. */
export const RESTORE: Command = {
  name: "restore",
  args: "<filename> --data-dir <directory>",
  summary: "Restores one member of a new cluster from a snapshot",
  flags: FLAGS,
  checkFlags: (flags) => UNSIGNED.forEach((name) => unsignedFlag(flags, name)),
  run,
};
