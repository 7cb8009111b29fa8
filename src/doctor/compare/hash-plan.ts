// Decides whether a cluster can afford hashes, and in which order its members take them.

import { humanBytes } from "../../base/units.ts";
import { alarmed, type ExaminedMember, type Facts, storedBytesMax } from "../facts.ts";
import { memberFindings } from "../member-rules.ts";
import type { Finding } from "../texts.ts";
import { mayReplaceData } from "./revisions.ts";

/** etcd hashes this much in some tenths of a second, which is less than an election timeout. */
const HASH_BYTES_MAX = 256_000_000;
/** These say nothing about whether a member can pause. Every other finding about members does. */
const HARMLESS: readonly Finding["id"][] = [
  "other-cluster",
  "mixed-versions",
  "two-voters",
  "certificate-expiring",
];
const REMEDY = "(see skeinctl doctor --hash)";

/** The members to hash, with the leader last. A string says why there are none. */
export function membersToHash(facts: Facts, isRequested: boolean): ExaminedMember[] | string {
  const members = facts.members.filter(({ state, isLearner }) => state !== null && !isLearner);
  if (members.length < 2) return "fewer than two voters answer";
  // Each member would hash the same replica of each shard.
  if (facts.spareReplicas !== null) return "the members of a sharded cluster hold different keys";
  const refusing = members.find(({ state }) => state!.errors.some(mayReplaceData));
  if (refusing !== undefined) return `${refusing.name} refuses requests, and may replace its data`;
  // Skein ends a hash with its call. etcd goes on, also after an earlier doctor has given up.
  const busy = members.find(({ vitals }) => vitals && !vitals.isSkein && vitals.runningHashes > 0);
  if (busy !== undefined) return `${busy.name} is still working on an earlier hash`;
  if (!isRequested) {
    const isTroubled =
      memberFindings(facts).some(({ id }) => !HARMLESS.includes(id)) ||
      alarmed(facts, "NOSPACE").length > 0;
    if (isTroubled) return `a hash can pause a member, and the cluster has problems ${REMEDY}`;
    if (storedBytesMax(facts) > HASH_BYTES_MAX) {
      return `a hash can pause a member that has over ${humanBytes(HASH_BYTES_MAX)} ${REMEDY}`;
    }
  }
  const leads = ({ id, state }: ExaminedMember): number => Number(state!.leader === id);
  return members.sort((a, b) => leads(a) - leads(b));
}
