// Compares the members' hashes of their keys.
//
// A hash reads the whole database, and an etcd member cannot commit to its file meanwhile. etcd
// also goes on hashing when the caller has given up.
//
// Invariant: at most one hash runs at a time, and none follows a call that has failed.
// Invariant: hashes are compared only if both their revisions and their last compactions are equal.

import { isErrorNamed } from "../../wire/grpc/error-names.ts";
import { throwIfBug } from "../bugs.ts";

/** The result of HashKV. */
export interface Hash {
  readonly hash: number;
  readonly revision: number;
  readonly compactRevision: number;
}

/** One member. Its calls reject with the server's message, and `hash` is never repeated. */
export interface HashSource {
  readonly id: string;
  readonly name: string;
  /** The current revision. */
  revision(): Promise<number>;
  /** Revision 0 is the current one. */
  hash(revision: number): Promise<Hash>;
  hasKeys(revision: number): Promise<boolean>;
}

/** Hashes that can be compared, by the ids of the members. */
export interface Hashes {
  readonly revision: number;
  readonly byMember: Readonly<Record<string, number>>;
}

/** One round may meet a compaction, and a difference takes two rounds. */
const ROUNDS_MAX = 3;

/** A call to a member has failed. */
class MemberFailure extends Error {}

/**
 * Hashes the `members` in their order. Hashes that differ are returned only if two rounds agree on
 * which members differ. A string says why there is no result.
 *
 * `earlierRevision` is that of a moment ago, and tells whether the cluster is idle.
 */
export async function compareHashes(
  members: readonly HashSource[],
  earlierRevision: number,
): Promise<Hashes | string> {
  try {
    return await takeRounds(members, earlierRevision);
  } catch (error) {
    if (error instanceof MemberFailure) return error.message;
    throw error;
  }
}

async function takeRounds(
  members: readonly HashSource[],
  earlierRevision: number,
): Promise<Hashes | string> {
  const seen = new Set<string>();
  let previous = earlierRevision;
  for (let round = 0; round < ROUNDS_MAX; round++) {
    const revisions = await Promise.all(members.map((each) => ask(each, each.revision())));
    const common = Math.min(...revisions);
    // An idle cluster may be compacted at its current revision. For that number, members return an
    // error or a hash that they remember, which says nothing about their present data.
    const isIdle = revisions.every((each) => each === previous);
    previous = common;
    const hashes = await takeRound(members, isIdle ? 0 : common);
    if (hashes === null) continue;
    const byMember = Object.fromEntries(members.map(({ id }, at) => [id, hashes[at]!.hash]));
    const result = { revision: hashes[0]!.revision, byMember };
    const values = hashes.map(({ hash }) => hash);
    if (new Set(values).size === 1) return result;
    const isMeaningful = await hasMeaning(members, hashes[0]!);
    if (isMeaningful === false) return "the store has no keys";
    if (isMeaningful === null) continue;
    const groups = values.map((hash) => values.indexOf(hash)).join();
    if (seen.has(groups)) return result;
    seen.add(groups);
  }
  return seen.size > 0
    ? "they differed once, which a second look did not confirm; run the doctor again"
    : "compactions came between the members' hashes";
}

/** Null if the hashes cannot be compared. */
async function takeRound(members: readonly HashSource[], revision: number): Promise<Hash[] | null> {
  const hashes: Hash[] = [];
  for (const member of members) {
    const hash = await ask(member, member.hash(revision).catch(nullIfCompacted));
    if (hash === null) return null;
    const [first = hash] = hashes;
    if (hash.revision !== first.revision) return null;
    if (hash.compactRevision !== first.compactRevision) return null;
    hashes.push(hash);
  }
  return hashes;
}

/**
 * Without any live key, etcd also hashes what a running compaction has not removed yet. Null if a
 * later compaction hides whether there were keys.
 */
async function hasMeaning(members: readonly HashSource[], hash: Hash): Promise<boolean | null> {
  if (hash.compactRevision <= 0) return true;
  for (const member of members) {
    const hasKeys = await ask(member, member.hasKeys(hash.revision).catch(nullIfCompacted));
    if (hasKeys !== false) return hasKeys;
  }
  return false;
}

/** A member gives this error before it reads anything. */
function nullIfCompacted(error: Error): null {
  if (isErrorNamed(error, "Compacted")) return null;
  throw error;
}

function ask<T>({ name }: HashSource, call: Promise<T>): Promise<T> {
  return call.catch((error: Error) => {
    throwIfBug(error);
    throw new MemberFailure(`${name}: ${error.message}`);
  });
}
