// The data directory of a sharded member:
//
//   member           a file, so that etcd and older versions refuse the directory
//   shards/layout    the numbers of shards and replicas, and the first members
//   shards/control/  an ordinary data directory, of the control group
//   shards/log/      the log of all other groups
//   shards/groups/   a database file for each of them, with its page checksums
//   shards/owner     for a member that has joined: the member id to which these two belong
//   shards/damaged/  what repairs have set aside: files of groups, or these two folders

import type { Crypto } from "../../platform/crypto.ts";
import type { Disk } from "../../platform/disk.ts";
import { readTextFile, writeTextFile } from "../../platform/text-file.ts";
import type { MemberConfig } from "../../replica/config.ts";
import { Marks } from "../../storage/marks.ts";
import { refusedFolderOf } from "../../storage/refused-directory.ts";
import { type OtherLayoutError, StartError } from "../../replica/start-error.ts";
import { makeDurableDirectory } from "../../replica/storage/directories.ts";
import { refuseHalfRestored } from "../../replica/storage/open-storage.ts";
import { memberId } from "../../state/membership/identity.ts";
import { shardsDirOf } from "../../storage/member-dirs.ts";
import { walExists } from "../../storage/wal/wal.ts";
import { Layout } from "../protocol/layout.ts";

/** A write, with the resolutions of several, has to fit into one entry of a shard's log. */
const REQUEST_BYTES_MAX = 4 * 1024 * 1024;
/** Every member beyond five is a learner. */
export const LEARNERS_MAX = 1000;
/** A repair removes the member for a while, which only a shard with a spare replica survives. */
const REPAIR_REPLICAS_MIN = 3;
const MARKER = "This member is part of a sharded Skein cluster. Its data are in shards/.\n";
const LAYOUT = /^shards (\d+)\nreplicas (\d+)\nmembers ([0-9a-f ]+)\n(restored\n)?$/u;

/** What the file `layout` holds. */
export interface StoredLayout {
  readonly shards: number;
  readonly replicas: number;
  readonly members: readonly bigint[];
  /** The cluster was created by a restore. */
  readonly isRestored?: boolean;
}

/**
 * The configuration of the control group, for a member that was started with `--shards` or on a
 * sharded directory. Writes nothing. @throws StartError
 */
export function controlConfig(disk: Disk, config: MemberConfig): MemberConfig {
  if (config.leaderPriority !== 0) {
    throw new StartError(
      "--leader-priority cannot be used with shards, which spread their leaders over all members",
      "Start the member without --leader-priority.",
    );
  }
  const dir = shardsDirOf(config);
  const usualWalDir = `${config.dataDir}/member/wal`;
  refuseHalfRestored(disk, `${dir}/control`, config.dataDir);
  const stored = readLayout(disk, dir);
  const walDir = config.walDir === usualWalDir ? `${dir}/control/member/wal` : config.walDir;
  const hasWal = walExists({ disk, dir: walDir });
  if (!disk.existsSync(dir) && (hasWal || disk.existsSync(`${config.dataDir}/member`))) {
    throw new StartError(
      `${config.dataDir} belongs to a cluster without shards`,
      "Start it without --shards. Shards can only be chosen for a new cluster.",
    );
  }
  if (disk.existsSync(dir) && disk.existsSync(`${config.dataDir}/member/snap/db`)) {
    throw new StartError(
      `${config.dataDir} has two stores: one with shards in shards/, and one without in member/`,
      "Move the one aside that you do not want. To keep shards, restore with --shards.",
    );
  }
  const isRejoining = new Marks(disk, `${dir}/control`).has("rejoining");
  if (hasWal ? stored === null : disk.existsSync(`${dir}/log`) && !isRejoining) {
    throw new StartError(
      `${hasWal ? `${dir}/layout` : walDir} is missing`,
      "Put it back. Or move the data directory aside, and start the member once with --rejoin.",
    );
  }
  const wanted = { shards: config.shards, replicas: config.shardReplicas };
  const { shards, replicas } = stored ?? wanted;
  if (
    shards === 0 ||
    (wanted.shards > 0 && (wanted.shards !== shards || wanted.replicas !== replicas))
  ) {
    throw new StartError(
      `${config.dataDir} was created with other values of --shards or --shard-replicas`,
      stored === null
        ? "Give the same flags as at the first start."
        : `Give --shards ${shards} --shard-replicas ${replicas}, or neither: they are fixed.`,
    );
  }
  refuseUnsupported({ ...config, shardReplicas: replicas });
  return {
    ...config,
    dataDir: `${dir}/control`,
    walDir,
    shards,
    shardReplicas: replicas,
    initialClusterToken: config.initialClusterToken + tokenSuffixOf({ shards, replicas }),
    clusterLayout: stored === null ? "unknown" : lineOf(stored),
    maxLearners: LEARNERS_MAX,
    selfRepair: replicas < REPAIR_REPLICAS_MIN ? "off" : config.selfRepair,
  };
}

/**
 * Prepares the directory of a member without data for the cluster that it is about to join. Takes
 * the member's own configuration, not that of `controlConfig`. If its flags disagree with the
 * cluster, the next `controlConfig` says so. @throws StartError, DiskError
 */
export function adoptLayout(disk: Disk, config: MemberConfig, cause: OtherLayoutError): void {
  const dir = shardsDirOf(config);
  const marker = `${config.dataDir}/member`;
  const layout = parseLayout(`${cause.layout.replaceAll(", ", "\n")}\n`);
  if (layout === null) throw cause;
  if (!disk.existsSync(dir)) {
    // The attempt to join without shards has left the empty folder `member/snap`, and at most the
    // mark of an earlier refusal.
    const isEmpty = disk.listSync(marker).length + disk.listSync(`${marker}/snap`).length <= 1;
    if (!isEmpty && refusedFolderOf(disk, config.dataDir) === null) throw cause;
    disk.removeTreeSync(marker);
  }
  writeLayout(disk, dir, layout);
}

/** Members that disagree on the layout get different cluster ids, and so never exchange entries. */
export function tokenSuffixOf({ shards, replicas }: Omit<StoredLayout, "members">): string {
  return `/${shards} shards/${replicas} replicas`;
}

/** The folder `shards`, for a result of `controlConfig`. */
export function sharedDirOf({ dataDir }: MemberConfig): string {
  return dataDir.slice(0, dataDir.lastIndexOf("/"));
}

/**
 * Reads the layout, which the first members write before they have a WAL. `config` is a result of
 * `controlConfig`, with the initial cluster. @throws StartError, DiskError
 */
export function openLayout(
  disk: Disk,
  crypto: Crypto,
  config: MemberConfig,
): { layout: Layout; layoutLine: string } {
  const dir = sharedDirOf(config);
  if (config.initialClusterState === "new" && !walExists({ disk, dir: config.walDir })) {
    const idOf = (urls: readonly string[]) => memberId(crypto, urls, config.initialClusterToken);
    const members = config.initialCluster.map(({ peerUrls }) => idOf(peerUrls));
    writeLayout(disk, dir, { shards: config.shards, replicas: config.shardReplicas, members });
  }
  const stored = readLayout(disk, dir)!;
  const layout = new Layout(stored.shards, stored.replicas, stored.members, stored.isRestored);
  return { layout, layoutLine: lineOf(stored) };
}

/** Durably makes the folder `shards`, given as `dir`, with its layout. @throws DiskError */
export function writeLayout(disk: Disk, dir: string, layout: StoredLayout): void {
  makeDurableDirectory(disk, dir);
  writeTextFile(disk, `${dir.slice(0, dir.lastIndexOf("/"))}/member`, MARKER);
  writeTextFile(disk, `${dir}/layout`, `${lineOf(layout).replaceAll(", ", "\n")}\n`);
}

/** See `MembershipRules.layout`. */
function lineOf({ shards, replicas, members, isRestored }: StoredLayout): string {
  const ids = members.map((id) => id.toString(16)).sort();
  const line = `shards ${shards}, replicas ${replicas}, members ${ids.join(" ")}`;
  return isRestored === true ? `${line}, restored` : line;
}

function refuseUnsupported(config: MemberConfig): void {
  const refuse = (what: string, remedy: string): never => {
    throw new StartError(`a sharded cluster does not support ${what}`, remedy);
  };
  if (config.forceNewCluster) {
    refuse(
      "--force-new-cluster",
      "Stop the remaining members, run skeinutl shard export on their data directories, and " +
        "restore its snapshot with skeinutl snapshot restore --shards.",
    );
  }
  if (config.federation.standbyOf.length > 0) {
    refuse("--standby-of", "Keep snapshots in the other region instead, with skein backup.");
  }
  if (config.selfRepair === "on" && config.shardReplicas < REPAIR_REPLICAS_MIN) {
    refuse("--self-repair with fewer than three replicas", "Start without it.");
  }
  if (config.maxClusterVersion !== "") refuse("--max-cluster-version", "Start without it.");
  if (config.maxRequestBytes > REQUEST_BYTES_MAX) {
    refuse("--max-request-bytes above 4 MiB", "Choose a smaller value.");
  }
}

/** The layout in the folder `shards`; null if it has none. @throws StartError, DiskError */
export function readLayout(disk: Disk, dir: string): StoredLayout | null {
  const path = `${dir}/layout`;
  if (disk.existsSync(`${dir}/db`)) {
    throw new StartError(
      `${dir} was written by an earlier version of Skein, with another format of shards`,
      "Start the cluster with that version, and run skeinctl snapshot save. Then restore the " +
        "snapshot into new directories with skeinutl snapshot restore --shards.",
    );
  }
  const text = readText(disk, path);
  if (text === null) return null;
  const layout = parseLayout(text);
  if (layout === null) throw new StartError(`${path} is damaged`, "Copy it from another member.");
  return layout;
}

function parseLayout(text: string): StoredLayout | null {
  const match = LAYOUT.exec(text);
  if (match === null) return null;
  const members = match[3]!.split(" ").map((id) => BigInt(`0x${id}`));
  return {
    shards: Number(match[1]),
    replicas: Number(match[2]),
    members,
    isRestored: match[4] !== undefined,
  };
}

/** The content of a small file; null if it does not exist. @throws DiskError */
export function readText(disk: Disk, path: string): string | null {
  return disk.existsSync(path) ? readTextFile(disk, path) : null;
}
