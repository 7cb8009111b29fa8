/** The doctor's comparison of hashes, through the gateway. */
import { membersToHash } from "../../../src/doctor/compare/hash-plan.ts";
import {
  compareHashes,
  type Hash,
  type Hashes,
  type HashSource,
} from "../../../src/doctor/compare/hashes.ts";
import { type ExaminedMember, revisionOf } from "../../../src/doctor/facts.ts";
import { ALL_KEYS } from "../../../src/doctor/space/source.ts";
import { hexId, t } from "../lib/i18n.ts";
import { type MemberStatus, memberStatuses } from "./cluster.ts";
import { examine, SOURCE } from "./doctor.ts";
import { call } from "./gateway.ts";

/** As in skeinctl: a member may have to read a large file. */
const HASH_TIMEOUT_MS = 300_000;

type WireHash = { hash?: number; hash_revision?: string; compact_revision?: string };

/** A Skein member fetches the hash of any member. With etcd, skeinctl calls that member. */
async function hashOf({ member, endpoint }: MemberStatus, revision: number): Promise<Hash> {
  const answer = await (endpoint === undefined
    ? call<WireHash>("skein/members/hash", { member_id: member.ID, revision }, HASH_TIMEOUT_MS)
    : call<WireHash>("maintenance/hashkv", { revision }, HASH_TIMEOUT_MS, endpoint));
  if (endpoint !== undefined && answer.header.member_id !== member.ID) {
    throw new Error(t("another member has answered"));
  }
  return {
    hash: answer.hash ?? 0,
    // Before 3.6, etcd tells only the revision that it had when the hash began.
    revision: Number(answer.hash_revision ?? (revision || answer.header.revision)),
    compactRevision: Number(answer.compact_revision ?? 0),
  };
}

function sourceOf({ id, name, state }: ExaminedMember, stop: AbortSignal): HashSource {
  const find = async (): Promise<MemberStatus> => {
    const found = (await memberStatuses()).find(({ member }) => hexId(member.ID) === id);
    stop.throwIfAborted();
    if (found?.reachable !== true) throw new Error(t("no status"));
    return found;
  };
  return {
    id,
    name,
    // A Skein member has no status of an etcd member, but skeinctl has just examined that one.
    revision: async () => Number((await find()).status?.header.revision ?? state!.revision),
    hash: async (revision) => hashOf(await find(), revision),
    // The page can read only the keys of the member that it shows.
    hasKeys: async (revision) => (await SOURCE.range(ALL_KEYS, revision, 0)).count > 0,
  };
}

/** Hashes the voters in turn, until `stop` aborts. @throws Error with why there is no result. */
export async function takeHashes(stop: AbortSignal): Promise<Hashes> {
  const { facts } = await examine();
  const members = membersToHash(facts, true);
  if (typeof members === "string") throw new Error(members);
  const sources = members.map((member) => sourceOf(member, stop));
  const hashes = await compareHashes(sources, revisionOf(facts));
  if (typeof hashes === "string") throw new Error(hashes);
  return hashes;
}
