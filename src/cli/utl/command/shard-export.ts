import { resolve } from "node:path";
import { Creations, newOutput } from "../../../offline/creations.ts";
import { newProgress, type World } from "../../../offline/world.ts";
import { type Exported, ExportError, exportShards } from "../../../shards/export/export.ts";
import { databasePathOf } from "../../../storage/encryption/directory.ts";
import { EncryptedDisk } from "../../../storage/encryption/encrypted-disk.ts";
import { type MemberDirs, shardsDirOf } from "../../../storage/member-dirs.ts";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import { type FlagSet, type FlagSpec, UsageError } from "../../common/flags.ts";
import { fromByteString } from "../../../base/text.ts";
import { openLocked, warnOfChecksums } from "../../../offline/open-database.ts";
import type { Command, Invocation } from "../invocation.ts";
import { refuseOtherWal } from "../other-wal.ts";

/** The exit code if the snapshot is written, but known to lack something. */
const EXIT_LEFT_OUT = 6;

const FLAGS: readonly FlagSpec[] = [
  {
    name: "data-dir",
    type: "strings",
    fallback: "",
    usage: "data directory of a stopped member; repeat it for each that you have",
  },
  {
    name: "wal-dir",
    type: "strings",
    fallback: "",
    usage: "WAL directories, if outside the data directories: one for each, in the same order",
  },
  {
    name: "allow-missing-shards",
    type: "bool",
    fallback: "false",
    usage: "leave out the shards that have no usable replica, and so their keys",
  },
  {
    name: "committed-only",
    type: "bool",
    fallback: "false",
    usage: "leave out recent writes that these logs do not prove committed",
  },
];

function membersOf(flags: FlagSet): MemberDirs[] {
  const listOf = (name: string): string[] =>
    flags.list(name).map((dir) => fromByteString(dir).replace(/(?<=.)\/+$/u, ""));
  const dataDirs = listOf("data-dir");
  const walDirs = listOf("wal-dir");
  if (dataDirs.length === 0) throw new UsageError("--data-dir must name a directory");
  if (walDirs.length > 0 && walDirs.length !== dataDirs.length) {
    throw new UsageError("give one --wal-dir for each --data-dir, or none");
  }
  if (new Set(dataDirs.map((dir) => resolve(dir))).size < dataDirs.length) {
    throw new UsageError("--data-dir names a directory twice");
  }
  return dataDirs.map((dataDir, at) => ({
    dataDir,
    walDir: walDirs[at] ?? `${dataDir}/member/wal`,
  }));
}

/** @throws ToolError; DiskError if the directory is missing or unreadable. */
function requireSharded({ disk }: World, { dataDir }: MemberDirs): void {
  if (!disk.listSync(dataDir).includes("shards")) {
    const isUnsharded = disk.existsSync(`${dataDir}/member/snap`);
    const advice = " A member without shards recovers with skein --force-new-cluster.";
    const text = `${dataDir} is not the data directory of a sharded member.`;
    throw new ToolError(Exit.error, isUnsharded ? text + advice : text);
  }
  const names = disk.listSync(`${dataDir}/shards`);
  const missing = ["layout", "groups"].find((name) => !names.includes(name));
  if (missing === undefined) return;
  const text = `${dataDir} lacks shards/${missing}. Export from the other directories.`;
  throw new ToolError(Exit.error, text);
}

/** Builds the snapshot in `scratchDir`, and moves it to `path` once it is whole and durable. */
function write({ world, flags }: Invocation, path: string, scratchDir: string): Exported {
  // As from `snapshot save`, the snapshot is plain. The copies of the members' files are not.
  const disk = world.disk instanceof EncryptedDisk ? world.disk.inner : world.disk;
  const part = `${scratchDir}/snapshot`;
  const file = disk.openSync(part, { write: true, create: true });
  const progress = newProgress(world);
  try {
    const exported = exportShards({
      ...world,
      scratchDir,
      members: membersOf(flags),
      output: { disk, file, path: part },
      allowsMissingShards: flags.flag("allow-missing-shards"),
      isCommittedOnly: flags.flag("committed-only"),
      onProgress: (stage, done, total) => progress.show(stage, done, total),
    });
    disk.syncSync(file);
    using made = new Creations(world);
    made.publish(part, path);
    made.keep();
    return exported;
  } catch (error) {
    throw error instanceof ExportError ? new ToolError(Exit.error, error.message) : error;
  } finally {
    progress.end();
    disk.closeSync(file);
  }
}

/** The lines that tell what the snapshot lacks, or may lack. */
function gapsOf(exported: Exported): string[] {
  const { revision, committedRevision, newestRevision, missingShards, shortShards } = exported;
  const { absentMembers, endedLeases, skippedGrants, uncommittedAuthChanges } = exported;
  const short =
    shortShards.length === 0 ? "" : ` These shards end there: ${shortShards.join(" ")}.`;
  const lines: readonly (readonly [boolean, string])[] = [
    [
      missingShards.length > 0,
      "Missing: the history, and all keys of these shards, also if a transaction wrote them " +
        `together with others:\n  ${missingShards.join("\n  ")}`,
    ],
    [
      newestRevision > revision,
      `Missing: the revisions up to ${newestRevision}, of which the directories have only ` +
        `parts, or no proof.${short}`,
    ],
    [
      skippedGrants > 0,
      `Missing: ${skippedGrants} last changes that give rights to users, and may not have been ` +
        "committed. Check users and roles.",
    ],
    [
      uncommittedAuthChanges > 0,
      `Included: ${uncommittedAuthChanges} last changes of users that take rights away or set ` +
        "a password, and may not have been committed. Check users and roles.",
    ],
    [
      absentMembers.length > 0,
      "May be missing: later changes of keys, users and roles that only these members had: " +
        `${absentMembers.join(", ")}.`,
    ],
    [
      committedRevision < revision,
      `The revisions after ${committedRevision} come from the ends of the logs. ` +
        "Their clients may have seen a timeout.",
    ],
    [
      endedLeases > 0,
      `${endedLeases} leases ended after revision ${revision}. They expire soon after a restore.`,
    ],
  ];
  return lines.filter(([isTrue]) => isTrue).map(([, line]) => line);
}

async function run(invocation: Invocation): Promise<number> {
  const { world, flags, args } = invocation;
  const { disk } = world;
  const inputs = membersOf(flags).flatMap((dirs) => [shardsDirOf(dirs), dirs.walDir]);
  const path = newOutput(world, args[0]!, inputs);
  using cleanup = new DisposableStack();
  for (const member of membersOf(flags)) {
    requireSharded(world, member);
    const lock = {
      path: `${member.dataDir}/shards/control/member/snap/db`,
      timeoutMs: flags.durationMs("timeout"),
    };
    cleanup.adopt(await openLocked(world, lock), (file) => disk.closeSync(file));
    refuseOtherWal(disk, member);
    warnOfChecksums(world, databasePathOf(disk, member));
  }
  const scratchDir = cleanup.use(new Creations(world)).scratch(`${path}.part-`);
  const exported = write(invocation, path, scratchDir);
  world.out(`Exported revision ${exported.revision} to ${args[0]}.\n`);
  // Only the operator can tell that a directory is an old copy.
  for (const { dataDir, name, revision } of exported.sources) {
    world.out(`  ${dataDir}: member ${name}, revision ${revision}\n`);
  }
  const gaps = gapsOf(exported);
  for (const line of gaps) world.out(`${line}\n`);
  const rules = exported.rules.map(
    ({ prefix, segments }) => `${Buffer.from(prefix).toString()}=${segments}`,
  );
  if (rules.length > 0) world.out(`The cluster's routing rules: --shard-rule ${rules.join()}\n`);
  return gaps.some((line) => line.startsWith("Missing:")) ? EXIT_LEFT_OUT : Exit.ok;
}

/** The command `shard export --data-dir DIR FILE`, which etcdutl does not have. */
export const EXPORT: Command = {
  name: "export",
  args: "--data-dir <directory> [--data-dir <directory> ...] <filename>",
  summary: "Makes a snapshot from the data directories of a sharded cluster's stopped members",
  flags: FLAGS,
  required: ["data-dir"],
  argCount: 1,
  checkFlags: (flags) => {
    if (flags.changed("data-dir")) membersOf(flags);
  },
  run,
};
