import { bumpContext } from "../../state/membership/bumping-removal.ts";
import { applyChange, refusalOfChange } from "../../state/membership/changes.ts";
import {
  type ClusterMember,
  encodeMemberContext,
  encodePromoteContext,
  Membership,
} from "../../state/membership/membership.ts";
import type { Logger } from "../../platform/logger.ts";
import { MEMBER_DEMOTION } from "../../proto/features.ts";
import { type ConfChange, ConfChangeType } from "../../raft/conf-change.ts";
import { decodeV1, encodeConfChange } from "../../raft/conf-change-codec.ts";
import { type Entry, EntryType, NO_DATA } from "../../raft/types.ts";
import type { SchemaState } from "../../storage/schema/open-schema.ts";
import type { MemberConfig } from "../config.ts";
import type { Joining } from "./joining.ts";
import type { Marks } from "../../storage/marks.ts";
import { RemovedError, StartError } from "../start-error.ts";
import type { FoundLog, StartState } from "../storage/open-log.ts";

/** The term of the bootstrap entries. */
const FIRST_TERM = 1;

/** The cluster of a member that is about to be forced, as its own files describe it. */
export interface FormerCluster {
  readonly memberId: bigint;
  readonly clusterId: bigint;
  /** The member itself is among them, unless its log ends before its addition. */
  readonly members: readonly ClusterMember[];
}

/** Ends an opening with `MemberConfig.stopsBeforeForce`, before it has changed the log. */
export class PendingForceError extends Error {
  readonly former: FormerCluster;

  /** @throws RemovedError if the member was removed. */
  constructor(log: FoundLog, schema: SchemaState | null, config: MemberConfig) {
    super("the forced start has not been checked yet");
    const { membership } = keptLog(log, schema, config);
    const reported = log.joining?.members.filter(({ id }) => membership.get(id) === undefined);
    const members = [...membership.list(), ...(reported ?? [])];
    this.former = { memberId: log.memberId, clusterId: log.clusterId, members };
  }
}

/** What a forced start needs besides the member's log and configuration. */
export interface ForceContext {
  readonly logger: Logger;
  readonly marks: Marks;
  /** See `hasSharedRevisions`. */
  readonly sharesRevisions: boolean;
}

/**
 * `--force-new-cluster`: makes this member the only one of its cluster. It keeps its id and data.
 * The whole log counts as committed, and removals of the other members are appended. (etcd drops
 * entries not known to be committed, although the lost majority may have acknowledged them.) The
 * caller flushes the WAL. If voters are removed, the mark `bump-due` is left for `bumpIfDue`.
 * @throws StartError if the member was removed or cannot be added; DiskError.
 */
export function forcedAlone(
  start: StartState,
  schema: SchemaState | null,
  config: MemberConfig,
  { logger, marks, sharesRevisions }: ForceContext,
): StartState {
  if (start.isNew) return start;
  const { memberId, wal, hardState } = start;
  const { entries, membership } = keptLog(start, schema, config);
  const others = membership
    .list()
    .map(({ id }) => id)
    .filter((id) => id !== memberId);
  const mayBump = !config.forceNewClusterNoBump && !sharesRevisions;
  const bumps = mayBump && others.some((id) => !membership.get(id)!.isLearner);
  const context = bumps ? bumpContext() : NO_DATA;
  const changes = [
    // This member becomes a voter first: a cluster must never be without one.
    ...votingChange(memberId, membership, config),
    ...others.map((nodeId) => ({ type: ConfChangeType.removeNode, nodeId, context })),
  ];
  // The mark comes first: once the removals are durable, a repeated start finds no voter to remove.
  if (bumps) marks.set("bump-due");
  if (!mayBump) marks.clear("bump-due");
  // The term distinguishes a forced addition from a bootstrap entry; see `isForcedVoting`.
  const term = Math.max(hardState.term, FIRST_TERM + 1);
  const keptIndex = start.lastIndex - (start.entries.length - entries.length);
  // Writes after this member's removal may have been acknowledged, so they are kept. They go after
  // the conf changes, so that `refuseHalfForced` can recognize an interrupted start.
  const moved = start.entries.slice(entries.length).filter(({ type }) => type === EntryType.normal);
  const added = [...changes.map((change) => encodeConfChange({ ...change, id: 0n })), ...moved].map(
    ({ type, data }, at): Entry => ({ type, term, index: keptIndex + at + 1, data }),
  );
  // An interrupted install may have left a snapshot record at an uncommitted index. Writing the
  // entries again marks that record as abandoned before the new commit index makes it valid.
  const commit = Math.max(hardState.commit, schema?.consistentIndex ?? 0);
  const uncommitted = entries.filter(({ index }) => index > commit);
  const overwrites = uncommitted.length > 0 || keptIndex < start.lastIndex;
  // The hard state that commits them is written with the next vote.
  if (overwrites) wal.saveAtomically({ ...hardState, term }, [...uncommitted, ...added]);
  else wal.save({ ...hardState, term }, added);
  const lastIndex = keptIndex + added.length;
  logger.log("warn", "forcing a new cluster of this member alone", {
    "member-id": memberId.toString(16),
    "removed-members": others.map((id) => id.toString(16)),
    "commit-index": lastIndex,
  });
  const known = [...(start.forceRemoved ?? []), ...allMemberIds(schema, start.entries)];
  return {
    ...start,
    entries: [...entries, ...added],
    lastIndex,
    joining: null,
    hardState: { ...hardState, term, commit: lastIndex },
    forceRemoved: new Set(known.filter((id) => id !== memberId)),
  };
}

/**
 * Clears the mark `bump-due` unless the log leaves this member alone. A crash may have come between
 * the mark and the removals, or etcd may have added members since.
 * @throws RemovedError, DiskError.
 */
export function forgetAbandonedBump(
  start: StartState,
  schema: SchemaState | null,
  config: MemberConfig,
  marks: Marks,
): void {
  if (!marks.has("bump-due")) return;
  const members = keptLog(start, schema, config).membership.list();
  const isAlone = members.length === 1 && members[0]!.id === start.memberId;
  if (start.isNew || !isAlone) marks.clear("bump-due");
}

/**
 * Members that an earlier forced start left behind: those in `stored`, and those that the log
 * removes.
 */
export function forceRemovedBefore(
  { entries, hardState }: StartState,
  stored: ReadonlySet<bigint>,
): ReadonlySet<bigint> {
  const forceRemoved = new Set(stored);
  for (const entry of entries) {
    if (entry.index > hardState.commit || !isForcedRemoval(entry)) continue;
    forceRemoved.add(decodeV1(entry.data).nodeId);
  }
  return forceRemoved;
}

/**
 * Refuses a log with uncommitted conf changes from an interrupted forced start. All but the last
 * would count as committed (`impliedCommit`), and this member and one other would then act as the
 * whole cluster.
 * @throws StartError.
 */
export function refuseHalfForced(
  start: Pick<StartState, "entries" | "hardState" | "joining" | "memberId">,
  appliedIndex: number,
): void {
  const { joining, memberId } = start;
  const isOwn = (entry: Entry): boolean =>
    isForcedVoting(entry, memberId) ||
    (isForcedRemoval(entry) && (joining === null || removesKnown(entry, joining)));
  const commit = Math.max(start.hardState.commit, appliedIndex);
  if (!start.entries.some((entry) => entry.index > commit && isOwn(entry))) return;
  throw new StartError(
    "an earlier startup with --force-new-cluster was interrupted",
    "Start with that flag again. If the old cluster is still in use, replace this member instead.",
  );
}

/** A forced removal has id 0; a removal by a client has the id of its request. */
function isForcedRemoval(entry: Entry): boolean {
  if (entry.type !== EntryType.confChange) return false;
  const { id, type } = decodeV1(entry.data);
  return id === 0n && type === ConfChangeType.removeNode;
}

/** Whether `entry` is the `votingChange` of a forced start of member `memberId`. */
function isForcedVoting(entry: Entry, memberId: bigint): boolean {
  // Bootstrap entries also have id 0, and an initial member may join late.
  if (entry.type !== EntryType.confChange || entry.term <= FIRST_TERM) return false;
  const { id, type, nodeId } = decodeV1(entry.data);
  return id === 0n && type === ConfChangeType.addNode && nodeId === memberId;
}

/**
 * A joining member may receive committed forced removals from its leader. Those predate the join,
 * so they remove no member of the list that it fetched.
 */
function removesKnown(removal: Entry, { members }: Joining): boolean {
  const { nodeId } = decodeV1(removal.data);
  return members.some(({ id }) => id === nodeId);
}

/**
 * The entries up to an uncommitted removal of this member, or all, and the membership after them.
 * @throws RemovedError when such a removal is committed.
 */
function keptLog(
  { entries, hardState, memberId }: FoundLog,
  schema: SchemaState | null,
  { maxLearners }: MemberConfig,
): { readonly entries: readonly Entry[]; readonly membership: Membership } {
  const membership = new Membership();
  if (schema !== null) membership.restore(schema);
  // A demotion is proposed only while its feature is on. If apply refuses it after all, the extra
  // promotion of this member is refused too.
  membership.features = [MEMBER_DEMOTION];
  for (const entry of changesIn(schema, entries)) {
    const change = decodeV1(entry.data);
    if (refusalOfChange(membership, change, maxLearners) !== null) continue;
    if (change.type === ConfChangeType.removeNode && change.nodeId === memberId) {
      if (entry.index <= hardState.commit) throw new RemovedError();
      return { entries: entries.slice(0, entries.indexOf(entry)), membership };
    }
    applyChange(membership, change);
  }
  return { entries, membership };
}

/**
 * The conf change that makes this member a voter, unless it already is one.
 * @throws StartError if that change would be refused.
 */
function votingChange(
  id: bigint,
  membership: Membership,
  { name, initialAdvertisePeerUrls }: MemberConfig,
): readonly Omit<ConfChange, "id">[] {
  const change = { type: ConfChangeType.addNode, nodeId: id };
  const own = membership.get(id);
  if (own?.isLearner === false) return [];
  if (own !== undefined) return [{ ...change, context: encodePromoteContext(id) }];
  const peerUrls = initialAdvertisePeerUrls.map(({ text }) => text);
  const taken = membership.list().flatMap((member) => member.peerUrls);
  if (peerUrls.some((url) => taken.includes(url))) {
    throw new StartError(
      "this member's log ends where another member still had its peer URL",
      "It had not caught up: force another member, or restore from a snapshot.",
    );
  }
  const member = { id, name, peerUrls, clientUrls: [], isLearner: false };
  return [{ ...change, context: encodeMemberContext(member) }];
}

/** The changes of membership among `entries` that the database does not have yet. */
function changesIn(schema: SchemaState | null, entries: readonly Entry[]): readonly Entry[] {
  const appliedIndex = schema?.consistentIndex ?? 0;
  return entries.filter(({ index, type }) => index > appliedIndex && type === EntryType.confChange);
}

/** The ids of all members in the database and in the conf changes of `entries`. */
function allMemberIds(schema: SchemaState | null, entries: readonly Entry[]): readonly bigint[] {
  const stored = schema?.members.map(({ id }) => id) ?? [];
  return [...stored, ...changesIn(schema, entries).map(({ data }) => decodeV1(data).nodeId)];
}
