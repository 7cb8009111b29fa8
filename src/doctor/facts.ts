// What an examination has found out, as plain JSON, and what follows directly from it.
// All ids are hexadecimal.

import type { BackupStatus } from "./backup.ts";
import type { Hashes } from "./compare/hashes.ts";
import type { Revisions } from "./compare/revisions.ts";
import type { Vitals } from "./vitals.ts";

/** The size of a database. */
export interface Database {
  readonly fileBytes: number;
  readonly inUseBytes: number;
  /** 0 if it is unknown, and negative if there is no quota. */
  readonly quotaBytes: number;
}

/** A member's answer to Status. */
export interface MemberState extends Database {
  readonly version: string;
  /** Empty without a leader. */
  readonly leader: string;
  readonly revision: number;
  /** The entries that were committed a second or more ago, and that it has not applied yet. */
  readonly lagEntries: number;
  readonly errors: readonly string[];
}

/** One member. */
export interface ExaminedMember {
  readonly id: string;
  /** The id, if the member has no name yet. */
  readonly name: string;
  /** Empty if the member has never started. */
  readonly endpoint: string;
  readonly peerUrls: readonly string[];
  readonly isLearner: boolean;
  /** A `silent` member has taken a connection. A refusal counts as an answer. */
  readonly contact: "answers" | "silent" | "unreachable";
  readonly state: MemberState | null;
  /** Why there is no state. */
  readonly error: string;
  /** Why a linearizable read has failed; else empty. */
  readonly readError: string;
  /** The time of the fastest of a few such reads; null if it was not measured. */
  readonly readMs: number | null;
  readonly vitals: Vitals | null;
}

/** A certificate that the cluster or this client depends on. */
export interface CertificateFacts {
  readonly use: "server" | "peer" | "client" | "CA";
  readonly subject: string;
  /** The file, or the `host:port` that has sent it. */
  readonly place: string;
  readonly isFile: boolean;
  readonly expiresAtMs: number;
}

/** A cluster. */
export interface Facts {
  readonly nowMs: number;
  readonly clusterId: string;
  readonly members: readonly ExaminedMember[];
  /** Why there is no member list; else empty. `members` then has only the given endpoints. */
  readonly listError: string;
  /** Given endpoints that belong to another cluster. */
  readonly foreignEndpoints: readonly string[];
  /** Empty, or endpoints with this cluster's id that are not one cluster, as after a force. */
  readonly splitEndpoints: readonly string[];
  /** Given endpoints that do not answer, and that no listed member advertises. */
  readonly silentEndpoints: readonly string[];
  readonly certificates: readonly CertificateFacts[];
  /** The TLS addresses whose certificates could not be read. */
  readonly unreadCertificates: readonly string[];
  /** The replicas that the weakest shard can still lose; null without shards. */
  readonly spareReplicas: number | null;
  readonly federation: { readonly isServing: boolean; readonly problem: string } | null;
  /** Why it is unknown whether the cluster has shards or a federation; empty if that is known. */
  readonly extensionsError: string;
  /** Null if no backup reports to the cluster. A string says why its key could not be read. */
  readonly backup: BackupStatus | string | null;
  readonly revisions: Revisions;
  /** A string says why there are none. Null if they were not tried, as in the console. */
  readonly hashes: Hashes | string | null;
}

/** The highest revision that a member has told; 0 if none has. */
export function revisionOf({ members }: Facts): number {
  return Math.max(...members.map(({ state }) => state?.revision ?? 0));
}

/** The member that says that it leads. */
export function leaderOf({ members }: Facts): ExaminedMember | undefined {
  return members.find(({ id, state }) => state?.leader === id);
}

/** Whether the member knows a leader; undefined if it does not tell. */
export function hasLeader({ state, vitals }: ExaminedMember): boolean | undefined {
  return state === null ? vitals?.hasLeader : state.leader !== "";
}

/** True if some member says that it has no leader, and none knows one. */
export function isLeaderless({ members }: Facts): boolean {
  const opinions = members.map(hasLeader);
  return opinions.includes(false) && !opinions.includes(true);
}

/** Whether other members are connected to `member`; undefined without their metrics. */
export function isHeard(facts: Facts, member: ExaminedMember): boolean | undefined {
  const leader = leaderOf(facts);
  const witnesses = (leader?.vitals ? [leader] : facts.members).flatMap((each) =>
    each === member ? [] : (each.vitals ?? []),
  );
  return witnesses.length === 0 ? undefined : witnesses.some(({ peers }) => member.id in peers);
}

/** A member that only we cannot reach, as behind a firewall or a tunnel, is running. */
export function isRunning(facts: Facts, member: ExaminedMember): boolean {
  if (member.contact !== "unreachable") return member.contact === "answers";
  return isHeard(facts, member) === true;
}

/** How many of `working` can fail before a group of `size` has lost its majority. */
export function spareOf(working: number, size: number): number {
  return working - (Math.floor(size / 2) + 1);
}

/** True for the error of a member whose disk hangs. It may serve, but it completes no quorum. */
export function isHungDisk(error: string): boolean {
  return error.startsWith("DISK_HUNG:");
}

/** How many more members can fail; null without a member list. */
export function failuresTolerated(facts: Facts): number | null {
  if (facts.listError !== "") return null;
  const voters = facts.members.filter(({ isLearner }) => !isLearner);
  const working = voters.filter(
    (each) =>
      isRunning(facts, each) && hasLeader(each) !== false && !each.state?.errors.some(isHungDisk),
  );
  const spare = Math.min(spareOf(working.length, voters.length), facts.spareReplicas ?? Infinity);
  return Math.max(0, spare);
}

/** The databases of the members, the fullest first. etcd 3.5 has its quota only in the metrics. */
export function databasesOf({ members }: Facts): (Database & { readonly name: string })[] {
  const databases = members.flatMap(({ name, state, vitals }) => {
    if (state === null) return [];
    const quotaBytes = state.quotaBytes || (vitals?.quotaBytes ?? 0);
    return { name, fileBytes: state.fileBytes, inUseBytes: state.inUseBytes, quotaBytes };
  });
  return databases.sort((a, b) => quotaShare(b) - quotaShare(a) || b.fileBytes - a.fileBytes);
}

/** The share of its quota that a database has; 0 without a known quota. */
export function quotaShare({ fileBytes, quotaBytes }: Database): number {
  return quotaBytes > 0 ? fileBytes / quotaBytes : 0;
}

/** The most bytes that all keys and their history can have; Infinity if no member tells. */
export function storedBytesMax(facts: Facts): number {
  const sizes = databasesOf(facts).map(({ inUseBytes }) => inUseBytes);
  if (sizes.length === 0) return Infinity;
  return facts.spareReplicas === null ? Math.max(...sizes) : sizes.reduce((a, b) => a + b);
}

/** The ids of the members with this alarm. The Alarm call would write to the log. */
export function alarmed({ members }: Facts, alarm: "NOSPACE" | "CORRUPT"): string[] {
  const errors = members.flatMap(({ state }) => state?.errors ?? []);
  const ids = errors.flatMap((text) => {
    const [, id = "0", name] = /^(?:memberID: *(\d+) +)?alarm: *(\w+)/.exec(text) ?? [];
    return name === alarm ? BigInt(id).toString(16) : [];
  });
  return [...new Set(ids)];
}

/** The member whose keys to read: one that is well, and if possible not the leader. */
export function memberToSurvey({ members }: Facts): ExaminedMember | undefined {
  const answering = members.filter(({ contact }) => contact === "answers");
  // An etcd learner serves no watch, so a learner is the last choice.
  const voters = answering.filter(({ isLearner }) => !isLearner);
  const candidates = voters.length > 0 ? voters : answering;
  const healthy = candidates.filter(servesCurrentData);
  return healthy.find(isFollower) ?? healthy[0] ?? candidates.find(isFollower) ?? candidates[0];
}

function servesCurrentData({ readError, state }: ExaminedMember): boolean {
  const isLagging = (state?.lagEntries ?? 0) > 0;
  return readError === "" && !isLagging;
}

function isFollower({ id, state }: ExaminedMember): boolean {
  return state?.leader !== id;
}
