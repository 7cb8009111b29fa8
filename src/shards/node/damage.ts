// Damage of the shared log. Self-repair gives the member a new id and no replicas, and the planner
// rebuilds those of the old id. The file of one group is rebuilt alone, in `repair/`
// (docs/design/shards.md#placement).

import { DamagedFileError, StateLostError } from "../../consensus/multi/files.ts";
import type { Disk } from "../../platform/disk.ts";
import { writeTextFile } from "../../platform/text-file.ts";
import { readJoining } from "../../replica/bootstrap/joining.ts";
import type { MemberConfig } from "../../replica/config.ts";
import { damagedPart, reasonOf, setAside } from "../../replica/repair/damage.ts";
import { DamageError, RecheckError, StartError } from "../../replica/start-error.ts";
import { DamagedStoreError } from "../../state/mvcc/store/restore.ts";
import { BoltError } from "../../storage/bolt/pages/error.ts";
import { walExists } from "../../storage/wal/wal.ts";
import type { GroupFiles } from "../store/group-files.ts";
import { readText, sharedDirOf } from "./directory.ts";

const REMEDY =
  "With three or more replicas, remove this member from the cluster, and add it again with a " +
  "new directory. With fewer, keep the other members running, save a snapshot through one of " +
  "them or use a backup, and restore it with skeinutl snapshot restore --shards.";

/**
 * The error for self-repair if `error` shows damage of the shards' files; otherwise null.
 * A replica's file is marked for the next start.
 */
export function shardDamage(
  config: MemberConfig,
  files: GroupFiles,
  error: unknown,
): StartError | null {
  const isOfDatabase =
    error instanceof BoltError &&
    error.file.startsWith(`${sharedDirOf(config)}/groups/`) &&
    damagedPart(error) !== null;
  if (error instanceof DamagedFileError) return new DamageError("log", error.reason, REMEDY);
  // A file that is not open yet comes from a Raft snapshot, which is a part of the log.
  const isOfReplica =
    isOfDatabase && [...files.all.values()].some(({ path }) => path === error.file);
  if (isOfReplica && config.selfRepair !== "off") {
    files.markDamaged(error.file, reasonOf(error));
    return new RecheckError(reasonOf(error));
  }
  if (!isOfDatabase && !(error instanceof DamagedStoreError)) return null;
  return new DamageError("log", reasonOf(error), REMEDY);
}

/** Replaces the multi-Raft library's advice for a lost directory, which no member can follow. */
export function memberError(config: MemberConfig, error: Error): Error {
  if (!(error instanceof StateLostError)) return error;
  return new StartError(
    `this member has had data that ${sharedDirOf(config)} lacks, as another member knows`,
    "Give it the data directory that it had: check --data-dir and the volume. If its data is " +
      "lost and the other members are a healthy majority, move this directory aside, and start " +
      "it once with --rejoin. If a majority has lost its data, stop all members, run skeinutl " +
      "shard export on the intact directories, and restore its snapshot with skeinutl snapshot " +
      "restore --shards.",
  );
}

/**
 * Call before the shards' files are opened. Sets those of an earlier member id aside.
 * @throws DamageError if the log and the databases are lost; DiskError.
 */
export function claimFiles(disk: Disk, config: MemberConfig): void {
  const dir = sharedDirOf(config);
  const joined = readJoining(disk, config.dataDir)?.memberId.toString(16);
  if (joined !== undefined && joined !== readText(disk, `${dir}/owner`)) {
    setAside(disk, dir, [`${dir}/log`, `${dir}/groups`]);
    writeTextFile(disk, `${dir}/owner`, joined);
    return;
  }
  // Empty replicas under the old member id would have forgotten their votes, and the writes that
  // they have acknowledged.
  const hasRun = walExists({ disk, dir: config.walDir });
  if (hasRun && !disk.existsSync(`${dir}/log`) && !disk.existsSync(`${dir}/groups`)) {
    throw new DamageError("log", `${dir}/log and ${dir}/groups are missing`, REMEDY);
  }
}
