// Finds users and roles whose place in the log is known. Their changes cannot be undone, so they
// may be from a later index than the keys of the base.

import { byteText } from "../../base/text.ts";
import { encodeRoleToBytes } from "../../proto/gen/authpb.ts";
import { applyAuth, isAuthRequest, isPlainText } from "../../state/apply/auth-entries.ts";
import { AuthStore } from "../../state/auth/auth-store.ts";
import type { BackendReader } from "../../storage/backend/backend.ts";
import {
  allLeaves,
  type BucketList,
  isDated,
  readBuckets,
  unlessMalformed,
} from "../../storage/salvage/bucket-lists.ts";
import { pairsOf } from "../../storage/salvage/leaves.ts";
import { PlainBuckets } from "../../storage/salvage/plain-buckets.ts";
import {
  checkAuthBuckets,
  isAuthEnabled,
  readAuthRevision,
  readNames,
  readRole,
  readUser,
} from "../../storage/schema/auth.ts";
import { readMembers } from "../../storage/schema/members.ts";
import { readSettings } from "../../storage/schema/settings.ts";
import { type Base, isWithin } from "./base.ts";
import { authRevisionOf, type Evidence, membersIn } from "./evidence.ts";
import type { Findings } from "./findings.ts";
import { changesAuth } from "./requests.ts";
import { type Run, SETTLED_BYTES } from "./run.ts";
import { BLOCK_BYTES } from "./values/long-values.ts";

/** The buckets of users and roles. */
export const AUTH_BUCKETS = ["auth", "authRoles", "authUsers"] as const;
/** The auth revision of a store that never had a user or a role. */
const UNUSED = 1;
/** The last commits before a power cut often leave leaves with so many revisions, and no list. */
const UNLISTED_REVISIONS_MAX = 100;

/** The auth buckets, and `members`, which has Skein's delete denials. */
export interface Users {
  readonly buckets: PlainBuckets;
  /** They include the effects of the entries up to this one, and of no later one. */
  readonly index: number;
}

/** A text that is equal for equal users and roles. @throws SchemaError */
export function usersText(reader: BackendReader): string {
  const users = readNames(reader, "authUsers").map((name) => {
    const { password, roles } = readUser(reader, name)!;
    return [name, byteText(password), roles];
  });
  const roles = readNames(reader, "authRoles").map((name) => {
    const role = readRole(reader, name)!;
    return [
      name,
      role.keyPermission
        .map((each) => byteText(encodeRoleToBytes({ ...role, keyPermission: [each] })))
        .sort(),
    ];
  });
  return JSON.stringify([isAuthEnabled(reader), users, roles]);
}

/** The buckets of `Users` in a list; null if they are lost or malformed. */
export function usersOf(list: BucketList): PlainBuckets | null {
  const buckets = readBuckets(list, [...AUTH_BUCKETS, "members"]);
  if (buckets === null) return null;
  return unlessMalformed(() => {
    checkAuthBuckets(buckets);
    readSettings(buckets);
    readMembers(buckets);
    return buckets;
  });
}

/** True if a list of a commit leads to a page of these buckets that fails its checksum. */
export function failsChecksum({ pages, roots, id }: BucketList, names: readonly string[]): boolean {
  if (!pages.metas.some(({ rootPage }) => rootPage === id)) return false;
  return names.some((name) =>
    allLeaves(pages, roots.get(name))?.some((leaf) => pages.read(leaf.id) === null),
  );
}

/** The oldest users that are proven, or else the newest that can be read, with a doubt. */
export function findUsers(evidence: Evidence, base: Base, findings: Findings): Users {
  if (base.trust === "exact" && base.list === null) {
    findings.prove("users", "the log has all changes of users");
    return { buckets: new PlainBuckets(), index: 0 };
  }
  let unproven: PlainBuckets | null = null;
  let unprovenIndex = 0;
  let isOutrun = isOutrunByKeys(evidence, base, null);
  for (const list of listsFor(evidence, base, findings)) {
    const buckets = usersOf(list);
    if (buckets === null) continue;
    const upTo = Math.min(list.index, base.end);
    const lastChange = base.run.events.findLast(
      ({ index, request }) => index <= upTo && changesAuth(request),
    );
    unproven = buckets;
    unprovenIndex = upTo;
    isOutrun = isOutrunByKeys(evidence, base, list);
    if (isOutrun) continue;
    if (base.trust !== "exact" && !isProven(evidence, base, list, buckets)) continue;
    findings.prove("users", `they are those of the commit at entry ${list.index}`);
    return { buckets, index: lastChange?.index ?? 0 };
  }
  const none = isOutrun ? null : provenAbsence(evidence, base);
  if (none !== null) {
    findings.prove("users", "no list and no entry has ever had a user or a role");
    return { buckets: none, index: 0 };
  }
  findings.hasLostUsers = unproven === null;
  findings.hasOutrunUsers = isOutrun;
  findings.doubt(
    "users",
    unproven === null
      ? "the users and roles are lost, so authentication may be off"
      : "the users and roles may be from another moment than the keys",
  );
  // Users from a later time would refuse the requests of the log, so the replay must not ask them.
  return { buckets: unproven ?? new PlainBuckets(), index: unprovenIndex };
}

/**
 * The buckets of a store that never had users; null unless the log and all lists agree on that.
 * One list may be from before a restore, so two must be of this member and fit its log.
 */
function provenAbsence({ allLists, log }: Evidence, { run }: Base): PlainBuckets | null {
  const hasAuth = ({ authRevisions, events }: Run): boolean =>
    authRevisions.length > 0 || events.some(({ request }) => changesAuth(request));
  if (log.runs.some(hasAuth) || allLists.some((list) => authRevisionOf(list) !== UNUSED))
    return null;
  const own = allLists.filter(
    (list) =>
      isDated(list, "auth") &&
      list.index >= run.first &&
      list.term === log.termAt(list.index) &&
      membersIn(list).some(({ id }) => id === log.memberId),
  );
  return own.length < 2 ? null : usersOf(own.at(-1)!);
}

/** Nothing checks a salvaged base, and a list that no commit names may be a client's value. */
function listsFor(
  { lists, committedLists }: Evidence,
  base: Base,
  findings: Findings,
): readonly BucketList[] {
  if (base.list !== null) return [base.list];
  if (base.trust !== "salvaged") return lists;
  const last = committedLists.findLast((list) => usersOf(list) !== null);
  if (last !== undefined) return [last];
  findings.doubt(
    "users",
    "no commit leads to the pages of the users, and a value can imitate such a page",
  );
  return lists;
}

/**
 * True if a salvaged base has many keys from a time of which neither the log nor a list shows that
 * the users were still those of `list`, or else those at the start of the log.
 */
function isOutrunByKeys(
  { log, lists, puts }: Evidence,
  base: Base,
  list: BucketList | null,
): boolean {
  if (base.trust !== "salvaged") return false;
  const revision = list === null ? UNUSED : authRevisionOf(list);
  const alike = lists.findLast((each) => authRevisionOf(each) === revision) ?? list;
  const listed = alike?.index ?? log.runs[0]?.first ?? 0;
  const knownIndex = log.runs.find((run) => run.reaches(listed))?.last ?? listed;
  if (base.index > knownIndex) return true;
  const points = [...puts.anchors()].filter(({ index }) => index <= knownIndex);
  if (points.length === 0) return false;
  const last = points.reduce((a, b) => (b.index > a.index ? b : a));
  // An entry makes at most one revision.
  return base.revision - last.revision > knownIndex - last.index + UNLISTED_REVISIONS_MAX;
}

function isProven(
  evidence: Evidence,
  base: Base,
  list: BucketList,
  buckets: PlainBuckets,
): boolean {
  if (list.index < base.run.first - 1 || failsChecksum(list, AUTH_BUCKETS)) return false;
  if (mayHaveOldBlock(base, list) || mayBeOfFormerCluster(evidence, base, list)) return false;
  const revision = readAuthRevision(buckets);
  const isLast = base.trust === "intact" && list.index === evidence.lists.at(-1)?.index;
  const mayBeLater = !isWithin(list, base) || (!isDated(list, "auth") && !isLast);
  if (mayBeLater && !wasReached(evidence, base, list, buckets)) return false;
  if (AUTH_BUCKETS.every((name) => isDated(list, name))) return true;
  // After a change that the log has lost, nothing shows that a page is not an older version.
  const logEnd = evidence.log.runs.at(-1)?.last ?? Infinity;
  const isUnlogged = evidence.log.hasLostEntry(list.index);
  if (isUnlogged && !wasReached(evidence, { ...base, end: logEnd }, list, buckets)) return false;
  // One change frees the page of a bucket, and only a second one can write another version there.
  const isOverwritten = evidence.lists.some((later) => (authRevisionOf(later) ?? 0) > revision + 1);
  if (isOverwritten) return false;
  return includesLog(base, list);
}

/**
 * True if a lost write may have left a list from before a restore in the page of `list`. A former
 * list can have the member, the index and the term of a true one. So its keys must fit the log, or
 * another list must confirm its users.
 */
function mayBeOfFormerCluster(evidence: Evidence, base: Base, list: BucketList): boolean {
  const { lists, wasRestored } = evidence;
  if (!wasRestored || base.trust === "intact" || fitsAnchors(evidence, list)) return false;
  const confirms = (other: BucketList): boolean => {
    // The replay compares its own users with those of each list that it passes.
    const isCompared = other.index > Math.max(list.index, base.index) && isWithin(other, base);
    if (isCompared && isDated(other, "auth")) return true;
    const users = usersOf(other);
    return users !== null && usersText(users) === usersText(usersOf(list)!);
  };
  return !lists.some((other) => other !== list && confirms(other));
}

/** True if the list's commit is whole, and ends between the same two anchors as its index does. */
function fitsAnchors({ commits, puts }: Evidence, { id, index }: BucketList): boolean {
  const revision = commits.find((commit) => commit?.list.id === id)?.revision;
  if (revision === undefined) return false;
  let hasAnchor = false;
  for (const anchor of puts.anchors()) {
    const isApplied = anchor.index <= index;
    const isStored = anchor.revision <= revision;
    if (isApplied !== isStored) return false;
    hasAnchor ||= isStored;
  }
  return hasAnchor;
}

/** True if a recent change may have written a leaf of several blocks, of which one can be lost. */
function mayHaveOldBlock({ run }: Base, { pages, roots, index }: BucketList): boolean {
  const change = run.events.findLast((each) => each.index <= index && changesAuth(each.request));
  if (change === undefined || run.bytesIn(change.index, run.last) >= SETTLED_BYTES) return false;
  return AUTH_BUCKETS.flatMap((name) => allLeaves(pages, roots.get(name)) ?? [])
    .flatMap(pairsOf)
    .some(({ value }) => value.byteOffset + value.length > BLOCK_BYTES);
}

/** True if the store had these users no later than the list's index and the end of the log. */
function wasReached(
  { lists, log }: Evidence,
  base: Base,
  list: BucketList,
  buckets: PlainBuckets,
): boolean {
  const revision = readAuthRevision(buckets);
  if (revision === UNUSED) return true;
  const upTo = Math.min(list.index - 1, base.end);
  if (
    log.runs.some((run) =>
      run.authRevisions.some((seen) => seen.revision === revision && seen.index <= upTo),
    )
  )
    return true;
  // Turning authentication on does not raise the revision.
  return lists.some(
    (older) =>
      older.index <= upTo &&
      isDated(older, "auth") &&
      authRevisionOf(older) === revision &&
      isEnabledIn(older) === isAuthEnabled(buckets),
  );
}

function isEnabledIn(list: BucketList): boolean | null {
  return unlessMalformed(() => isAuthEnabled(readBuckets(list, ["auth"])!));
}

/** False if a page is an older version: applying the log's changes once more then has an effect. */
function includesLog({ run, end }: Base, list: BucketList): boolean {
  const buckets = usersOf(list)!;
  const before = usersText(buckets);
  const store = new AuthStore(buckets);
  for (const { index, header, request } of run.events) {
    if (index > Math.min(list.index, end) || !isAuthRequest(request)) continue;
    if ("hashedPassword" in request.value && isPlainText(request.value)) continue;
    if (store.account(header.username)?.isRoot !== false) applyAuth(store, index, request);
  }
  return usersText(buckets) === before;
}
