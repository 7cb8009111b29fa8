import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import { resolved } from "../../../offline/creations.ts";
import { applyRestoreFile, hasSeparateWal } from "../../../offline/restore-file/apply.ts";
import { readRestoreFile } from "../../../offline/restore-file/format.ts";
import { runningError } from "../../../offline/restore-file/refusals.ts";
import type { World } from "../../../offline/world.ts";
import { isLinkOrMount } from "../../../platform/node/disk/file-status.ts";
import { BACKUP_KEY_FLAGS } from "../../../programs/backup/repository.ts";
import type { MemberConfig } from "../../../replica/config.ts";
import { checkMember } from "../../../storage/encryption/directory.ts";
import { EncryptedDisk } from "../../../storage/encryption/encrypted-disk.ts";
import { type MemberDirs, shardsDirOf } from "../../../storage/member-dirs.ts";
import { type FlagSpec, UsageError } from "../../common/flags.ts";
import { wrongHostProblem } from "../../server/expected-host.ts";
import { expectedHostOf, readMemberConfig } from "../../server/flags/report.ts";
import { type Command, type Invocation, textFlag } from "../invocation.ts";
import { backupKeysOf, loadMasterKeys } from "../keys.ts";
import { becomeOwnerOf } from "../other-owner.ts";

const CONFIG_FLAG: FlagSpec = {
  name: "config-file",
  type: "string",
  fallback: "",
  usage: "the member's configuration; without it, its ETCD_ variables and the flags after --",
};

function refusal(text: string): ToolError {
  return new ToolError(Exit.error, text);
}

/** The member's configuration, as its server would read it. @throws ToolError */
async function configOf({ args, flags, world }: Invocation): Promise<MemberConfig> {
  const file = flags.changed("config-file")
    ? ["--config-file", textFlag(flags, "config-file")]
    : [];
  const argv = [...file, ...args.slice(1)];
  const config = readMemberConfig(argv, world.env);
  if (typeof config === "string") throw refusal(`the member's configuration is wrong: ${config}`);
  // The server checks this only while it has no data.
  const host = expectedHostOf(argv, world.env);
  const problem = host === undefined ? null : await wrongHostProblem(host);
  if (problem !== null) throw refusal(problem);
  if (config.shards > 0 || world.disk.existsSync(shardsDirOf(config))) {
    throw refusal("this member is sharded. Use skeinutl backup restore --shards.");
  }
  if (config.forceNewCluster) {
    throw refusal(
      "with force-new-cluster, this member would leave the restored cluster. Remove it.",
    );
  }
  // A unit of systemd may set the data directory, and a shell does not see that variable.
  if (config.dataDir === `./${config.name}.etcd` && !world.disk.existsSync(config.dataDir)) {
    throw refusal(
      `the data directory would be the default ${config.dataDir}, which does not exist. Give the ` +
        "member's --config-file, its ETCD_ variables, or its flags after --, with its data-dir. " +
        "If the default is right, create that directory.",
    );
  }
  return config;
}

/** @throws ToolError if the folder `member` cannot be replaced by renaming it. */
function dirsOf(world: World, config: MemberConfig): MemberDirs {
  const dataDir = resolved(world, config.dataDir);
  const walDir = hasSeparateWal(config)
    ? resolved(world, config.walDir)
    : dataDir + config.walDir.slice(config.dataDir.length);
  const moved = [`${dataDir}/member`, ...(hasSeparateWal({ dataDir, walDir }) ? [] : [walDir])];
  const fixed = moved.find(isLinkOrMount);
  if (fixed === undefined) return { dataDir, walDir };
  throw refusal(
    `${fixed} is a link or a mount point, so it cannot be replaced. Link or mount the whole ` +
      "data-dir instead, or a wal-dir outside the folder member.",
  );
}

/** A member holds no lock while it waits without data, or after its directory was deleted. */
async function refuseListening(world: World, { listenPeerUrls }: MemberConfig): Promise<void> {
  for (const { address, text } of listenPeerUrls) {
    if (address.kind === "tcp" && (await world.isPortTaken?.(address.host, address.port))) {
      throw runningError(`a process listens on ${text}`);
    }
  }
}

async function run(invocation: Invocation): Promise<number> {
  const { args, flags, world } = invocation;
  const [path] = args;
  if (path === undefined) throw new UsageError("name the file that restore prepare has made");
  const config = await configOf(invocation);
  const dirs = dirsOf(world, config);
  const plainDisk = world.disk;
  using files = new DisposableStack();
  const opened = files.adopt(plainDisk.openSync(path, {}), (file) => plainDisk.closeSync(file));
  const keys = await backupKeysOf(flags);
  const file = await readRestoreFile({ disk: plainDisk, file: opened, path, keys });
  await refuseListening(world, config);
  // The restore file and its key may be root's. The member's key command must not run as root.
  becomeOwnerOf([dirs.dataDir, `${dirs.dataDir}/member`]);
  const memberKeys = await loadMasterKeys(config.encryptionKey);
  // Encrypted data shows that the configuration lacks its key, so the restore would be plain text.
  if (memberKeys === null) checkMember(plainDisk, dirs, null);
  const disk = memberKeys && new EncryptedDisk(plainDisk, memberKeys, { readsPlainFiles: true });
  const peerUrls = config.initialAdvertisePeerUrls.map(({ text }) => text);
  const member = { ...dirs, peerUrls };
  const kept = await applyRestoreFile(
    { ...world, disk: disk ?? plainDisk },
    plainDisk,
    file,
    member,
  );
  const cluster = file.plan.clusterId.toString(16);
  world.out(`Restored ${config.name} into ${dirs.dataDir}, as a member of cluster ${cluster}.\n`);
  if (kept.length > 0) world.out(`Its old data is kept in ${kept.join(" and ")}.\n`);
  world.out("Start the members once all of them are restored, and then delete the restore file.\n");
  return Exit.ok;
}

/** The command `restore apply`. */
export const APPLY: Command = {
  name: "apply",
  args: "<restore file> {--config-file <file> | -- <server flags>}",
  summary: "Replaces the data of a stopped member with a restore file, and keeps the old data",
  flags: [CONFIG_FLAG, ...BACKUP_KEY_FLAGS],
  run,
};
