// Decides which errors a repair can cure, and keeps the damaged files.

import { type Disk, DiskError } from "../../platform/disk.ts";
import type { ClusterMember, Membership } from "../../state/membership/membership.ts";
import { DamagedStoreError } from "../../state/mvcc/store/restore.ts";
import { BoltError } from "../../storage/bolt/pages/error.ts";
import { DAMAGED_DIRECTORY, WalError, walExists } from "../../storage/wal/wal.ts";
import { readJoining } from "../bootstrap/joining.ts";
import type { MemberConfig } from "../config.ts";
import { type DamagedPart, DamageError, RecheckError, StartError } from "../start-error.ts";
import { Marks } from "./marks.ts";
import { quorumOf } from "./member-hashes.ts";

/** Other codes mean a lock, a newer format or the files of two members: an operator must look. */
const DATABASE_CODES: readonly string[] = ["damaged", "invalid", "truncated"];
const LOG_CODES: readonly string[] = [
  ...["corrupt", "torn", "entry-gap", "file-gap", "unexpected-type", "snapshot-mismatch"],
];

/** The part that `error` shows to be damaged, or null if it is no such error. */
export function damagedPart(error: unknown): DamagedPart | null {
  if (error instanceof DamageError) return error.part;
  if (error instanceof BoltError) return DATABASE_CODES.includes(error.code) ? "database" : null;
  if (error instanceof WalError) return LOG_CODES.includes(error.code) ? "log" : null;
  return error instanceof StartError && error.cause instanceof DamagedStoreError
    ? "database"
    : null;
}

/** Whether the voters among `members` are a majority without member `id`. */
export function hasMajorityWithout(members: readonly ClusterMember[], id: bigint): boolean {
  const others = members.filter((member) => member.id !== id && !member.isLearner);
  return others.length >= quorumOf(members);
}

/**
 * Makes the next start repair the damage that stopped a running member. Returns false, and writes
 * nothing, if `error` is no damage or a repair is impossible in this cluster.
 */
export function markForRepair(
  disk: Disk,
  config: MemberConfig,
  replica: { readonly membership: Membership; readonly start: { readonly memberId: bigint } },
  error: Error,
): boolean {
  if (error instanceof RecheckError) return true;
  const part = damagedPart(error);
  if (part === null || config.selfRepair === "off") return false;
  if (!hasMajorityWithout(replica.membership.list(), replica.start.memberId)) return false;
  try {
    new Marks(disk, config.dataDir).set("needs-repair", `${part}\n${reasonOf(error)}\n`);
    return true;
  } catch (failure) {
    if (failure instanceof DiskError) return false;
    throw failure;
  }
}

/**
 * The damage that an earlier run has left to repair, or null. Turning self-repair off or forcing a
 * new cluster discards it. @throws DiskError.
 */
export function pendingDamage(disk: Disk, config: MemberConfig): DamageError | null {
  const marks = new Marks(disk, config.dataDir);
  if (config.selfRepair === "off" || config.forceNewCluster) {
    marks.clear("needs-repair");
    marks.clear("rejoining");
    return null;
  }
  const remedy =
    "Start it again when a majority of the other members is healthy, or remove it from the " +
    "cluster and add it again. To use its data as it is, start it once with --self-repair=false.";
  if (marks.has("rejoining")) {
    return new DamageError("log", "this member has lost its log, and has not rejoined yet", remedy);
  }
  if (!marks.has("needs-repair")) return null;
  const [part, reason] = marks.read("needs-repair").split("\n");
  const message = `this member needs a repair: ${reason}`;
  return new DamageError(part === "database" ? part : "log", message, remedy);
}

/**
 * A member joins under an id that has run before. In a cluster that supports no repair, it goes on
 * as an etcd member would.
 */
export class JoinedBefore extends DamageError {}

/** Call after `joinCluster`. Returns the damage if the member has lost an earlier log, or null. */
export function joinedBefore(disk: Disk, config: MemberConfig): JoinedBefore | null {
  const { selfRepair, forceNewCluster, initialClusterState, walDir: dir } = config;
  if (selfRepair === "off" || forceNewCluster || initialClusterState !== "existing") return null;
  if (walExists({ disk, dir })) return null;
  const { memberId, members } = readJoining(disk, config.dataDir)!;
  if (members.some(({ id, clientUrls }) => id === memberId && clientUrls.length === 0)) return null;
  const message = `member ${memberId.toString(16)} has run before, and has no log`;
  return new JoinedBefore("log", message, "Remove it from the cluster, and add it again.");
}

/** The message of `error` without the remedy that storage errors append. */
export function reasonOf(error: Error): string {
  return "remedy" in error ? error.message.replace(String(error.remedy), "").trim() : error.message;
}

/**
 * Moves the files `names` of `dir` to `parent/damaged`, where they replace files of the same name.
 * Missing files are skipped. @throws DiskError.
 */
export function setAside(disk: Disk, parent: string, dir: string, names: readonly string[]): void {
  const present = names.filter((name) => disk.existsSync(`${dir}/${name}`));
  if (present.length === 0) return;
  const aside = `${parent}/${DAMAGED_DIRECTORY}`;
  disk.mkdirSync(aside);
  disk.syncDirSync(parent);
  for (const name of present) disk.renameSync(`${dir}/${name}`, `${aside}/${name}`);
  disk.syncDirSync(aside);
  disk.syncDirSync(dir);
}

/** Moves the database and its checksums to `member/damaged`. @throws DiskError. */
export function setDatabaseAside(disk: Disk, dataDir: string): void {
  const dir = `${dataDir}/member`;
  // The database goes first: without its checksums, a start could take it for intact.
  setAside(disk, dir, `${dir}/snap`, ["db"]);
  setAside(disk, dir, dir, ["db.sums", "db.index"]);
}
