// Collects the members' key hashes, and finds the healthy majority among them.

import { TermHistory } from "../../consensus/group/term-history.ts";
import type { PeerResponse } from "../../consensus/transport/http-client.ts";
import type { Platform } from "../../platform/platform.ts";
import {
  COMPARE_FIELD,
  compareText,
  encodePeerHashRequest,
  GAPS_FIELD,
  HASH_PATH,
  type HashAnswer,
  readHashAnswer,
  readReporter,
  type Reporter,
  REPORTER_FIELD,
} from "../../service/maintenance/hash-messages.ts";
import type { ClusterMember } from "../../state/membership/membership.ts";
import type { HeadField } from "../../wire/http1/head.ts";
import { tryUrls } from "../bootstrap/try-urls.ts";
import type { MemberConfig } from "../config.ts";
import { WHOLE_CLUSTER } from "../corruption/verdicts.ts";
import {
  gapsText,
  type HashGap,
  type HashGaps,
  readGaps,
} from "../../state/mvcc/store/hash-gaps.ts";
import type { Routine, Steps } from "./routine.ts";

/** Even a busy member hashes 5 MB/s. */
const HASHED_BYTES_PER_MS = 5000;
/** An answer holds four numbers. */
const ANSWER_BYTES_MAX = 4096;

/** The hash of one member's keys. */
export interface MemberHash extends Pick<HashAnswer, "hash" | "compactRevision"> {
  readonly member: ClusterMember;
  /** The member's newest revision, if this is its answer. */
  readonly revision?: number;
  /**
   * What the member reports about itself. Null for an etcd member, and for a member with
   * `--self-repair=false`.
   */
  readonly reporter: Reporter | null;
  /** The changes that the member has not hashed, and so does not confirm. */
  readonly gaps?: readonly HashGap[];
}

/** What to ask the members. */
export interface HashQuery {
  /** The cluster to which the members must belong. Null accepts any cluster. */
  readonly clusterId: bigint | null;
  /** The revision to hash. With a negative revision, a member answers at once. */
  readonly revision: number;
  /**
   * The requester's own hash, if it has one. A member with another hash starts its own comparison.
   */
  readonly own?: Pick<HashAnswer, "hash" | "compactRevision">;
  /** What the hashes may leave out. Pass hashes with gaps through `completeHashes`. */
  readonly gaps?: HashGaps;
  readonly timeoutMs: number;
}

/** The time limit for hashing a database of `databaseBytes`. */
export function hashTimeoutMs(requestTimeoutMs: number, databaseBytes: number): number {
  return requestTimeoutMs + databaseBytes / HASHED_BYTES_PER_MS;
}

/** Requests the hash of the member at `urls`. `done` gets null if no URL answers with a hash. */
export function requestHash(
  platform: Platform,
  urls: readonly string[],
  { clusterId, revision, own, gaps = [], timeoutMs }: HashQuery,
  done: (answer: (HashAnswer & Omit<MemberHash, "member">) | null) => void,
): void {
  const fields: HeadField[] = [[COMPARE_FIELD, own === undefined ? "-" : compareText(own)]];
  if (clusterId !== null) fields.push(["X-Etcd-Cluster-ID", clusterId.toString(16)]);
  if (gapsText(gaps) !== "") fields.push([GAPS_FIELD, gapsText(gaps)]);
  const read = ({ status, fields: answered, body }: PeerResponse): Parameters<typeof done>[0] => {
    const answer = status === 200 ? readHashAnswer(body) : null;
    const leftOut = readGaps(answered.get(GAPS_FIELD));
    if (answer === null || leftOut === null) return null;
    return { ...answer, gaps: leftOut, reporter: readReporter(answered.get(REPORTER_FIELD)) };
  };
  const body = encodePeerHashRequest(revision);
  const limits = { timeoutMs, responseBytesMax: ANSWER_BYTES_MAX };
  tryUrls(platform, { urls, method: "GET", path: HASH_PATH, fields, body, ...limits }, read, done);
}

/** Calls `onHashes` after each member's response or failure, with the hashes so far. */
export function collectHashes(
  platform: Platform,
  members: readonly ClusterMember[],
  query: HashQuery,
  onHashes: (hashes: readonly MemberHash[], isComplete: boolean) => void,
): void {
  const hashes: MemberHash[] = [];
  let pending = members.length;
  if (pending === 0) onHashes(hashes, true);
  for (const member of members) {
    requestHash(platform, member.peerUrls, query, (answer) => {
      // Another member may be listening at this URL.
      if (answer !== null && (answer.reporter?.id ?? member.id) === member.id) {
        hashes.push({ ...answer, member });
      }
      pending -= 1;
      onHashes([...hashes], pending === 0);
    });
  }
}

/** True if the member has hashed all its changes. */
export function isWhole({ gaps = [] }: MemberHash): boolean {
  return gaps.length === 0;
}

/**
 * Makes hashes with gaps comparable with the others. A donor with the most common hash computes its
 * hash again with the same gaps. If the two are equal, the damaged member gets the donor's whole
 * hash, and keeps its `gaps`. Otherwise that member is left out of the result.
 */
export function* completeHashes(
  routine: Routine,
  hashes: readonly MemberHash[],
  query: HashQuery,
): Steps<readonly MemberHash[]> {
  const result = hashes.filter(isWhole);
  const groups = [...Map.groupBy(result, compareText).values()];
  const donor = groups.sort((a, b) => b.length - a.length)[0]?.find(isDonor);
  if (donor === undefined) return result;
  for (const partial of hashes.filter((each) => !isWhole(each))) {
    const [theirs] = yield* routine.request<readonly MemberHash[]>((platform, done) => {
      collectHashes(platform, [donor.member], { ...query, gaps: partial.gaps! }, done);
    });
    if (theirs === undefined || compareText(theirs) !== compareText(partial)) continue;
    result.push({ ...partial, hash: donor.hash });
  }
  return result;
}

/** True if the member can send its database to a member that is being repaired. */
export function isDonor({ reporter }: MemberHash): boolean {
  return reporter !== null && reporter.isDamaged !== true;
}

/** The size of a majority of the voters among `members`. */
export function quorumOf(members: readonly ClusterMember[]): number {
  return Math.floor(members.filter(({ isLearner }) => !isLearner).length / 2) + 1;
}

/**
 * The members that share the hash of a healthy majority, or null if there is no such majority. Only
 * voters that computed their state themselves count. A member with a copied database counts only
 * with `countsCopies`: a leader with a wrong value could otherwise use its copies to outvote the
 * last good member. The same holds for a member whose hash was completed from a donor's.
 */
export function healthyMajority(
  members: readonly ClusterMember[],
  hashes: readonly MemberHash[],
  { countsCopies } = { countsCopies: false },
): readonly MemberHash[] | null {
  const counts = ({ member, reporter }: MemberHash): boolean =>
    !member.isLearner && (countsCopies || reporter?.isCopy !== true);
  const usable = countsCopies ? hashes : hashes.filter(isWhole);
  const groups = [...Map.groupBy(usable, compareText).values()];
  return groups.find((group) => group.filter(counts).length >= quorumOf(members)) ?? null;
}

/**
 * Whether one of `others` has provably applied the same log as the member with the history `own`.
 * Only then does a different hash prove damage. Otherwise that member may have writes that no other
 * member has.
 */
export function provesCommonPast(own: TermHistory, others: readonly MemberHash[]): boolean {
  return others.some(({ reporter }) =>
    own.sharesPastWith(TermHistory.parse(reporter?.history ?? "")),
  );
}

/** The result of a comparison, for the member that made it. */
export type Verdict =
  /**
   * No member differs. `isConfirmed` is true if enough members have answered to rule out that this
   * member's database is a copy of a damaged one.
   */
  | { readonly kind: "agreed"; readonly isConfirmed: boolean }
  /** A healthy majority has this member's hash, and `outsiders` have another. */
  | { readonly kind: "majority"; readonly outsiders: readonly MemberHash[] }
  /** A healthy majority has another hash. */
  | { readonly kind: "outvoted"; readonly majority: readonly MemberHash[] }
  /** Members differ, and no healthy majority says which is right. */
  | { readonly kind: "undecided" };

/** Compares the hash `own` with the hashes of the `others`. All must be taken at one revision. */
export function judge(
  members: readonly ClusterMember[],
  own: MemberHash,
  others: readonly MemberHash[],
): Verdict {
  const hashes = [own, ...others.filter((each) => each.compactRevision === own.compactRevision)];
  const majority = healthyMajority(members, hashes);
  const outsiders = hashes.filter(({ hash }) => hash !== own.hash);
  if (outsiders.length === 0) {
    // If all voters agree, copied databases count too: no voter has a better state to outvote.
    const hasAnswered = ({ id }: ClusterMember): boolean =>
      hashes.some(({ member }) => member.id === id);
    const isUnanimous = members.every((member) => member.isLearner || hasAnswered(member));
    return { kind: "agreed", isConfirmed: majority !== null || isUnanimous };
  }
  if (majority === null) return { kind: "undecided" };
  return majority.includes(own) ? { kind: "majority", outsiders } : { kind: "outvoted", majority };
}

/**
 * Whether an outvoted member may repair itself. If etcd's corruption checks are on, or the cluster
 * has etcd members, operators expect the alarm instead, unless they set `--self-repair`.
 */
export function mayRepair(
  config: MemberConfig,
  history: TermHistory,
  answers: readonly MemberHash[],
  majority: readonly MemberHash[],
): boolean {
  if (!provesCommonPast(history, majority)) return false;
  if (config.selfRepair === "on") return true;
  return !hasEtcdChecks(config) && answers.every(({ reporter }) => reporter !== null);
}

/**
 * The members for which this member raises the alarm. Other members with self-repair are left out,
 * because they notice the difference and then repair themselves or raise the alarm.
 */
export function suspectsOf(verdict: Verdict, ownId: bigint): readonly bigint[] {
  if (verdict.kind === "outvoted") return [ownId];
  if (verdict.kind !== "majority") return [WHOLE_CLUSTER];
  return verdict.outsiders
    .filter(({ reporter }) => reporter === null)
    .map(({ member }) => member.id);
}

/** True if one of etcd's corruption checks is on. Operators then expect an alarm, not a repair. */
export function hasEtcdChecks({ corruptCheckTimeMs, featureGates }: MemberConfig): boolean {
  return (
    corruptCheckTimeMs > 0 || featureGates.CompactHashCheck || featureGates.InitialCorruptCheck
  );
}
