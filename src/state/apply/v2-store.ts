// Up to 3.5, etcd rebuilds its v2 store at each start, from a `.snap` file and the WAL after it.
// That store has the true membership, and the database has only a copy, which is often wrong.
// See docs/design/storage.md#old-etcd-directories.

import { hasV2Store, type Obstacle, releaseObstacle, v2DataObstacle } from "../../base/old-etcd.ts";
import type { Sliced } from "../../base/sliced.ts";
import type { Disk } from "../../platform/disk.ts";
import { MEMBER_DEMOTION } from "../../proto/features.ts";
import type { ConfChange } from "../../raft/conf-change.ts";
import { decodeV1 } from "../../raft/conf-change-codec.ts";
import { type Entry, EntryType } from "../../raft/types.ts";
import { SnapDirectory } from "../../storage/snap/snap-directory.ts";
import { DAMAGED_FILE_REMEDY } from "../../storage/damage-remedy.ts";
import { SnapError } from "../../storage/snap/snap-error.ts";
import { decodeV2Tree } from "../../storage/snap/v2-decode.ts";
import { type SiftedWal, siftingWal } from "../../storage/wal/sift.ts";
import { WalError, type WalStart } from "../../storage/wal/wal.ts";
import { applyChange, refusalOfChange } from "../membership/changes.ts";
import { UNDECIDED_VERSION } from "../membership/emulated-version.ts";
import { type ClusterMember, Membership, type StoredMembership } from "../membership/membership.ts";
import { readV2Effect, type V2Entry } from "./v2-entry.ts";

/** The default limit of learners in every release of etcd. */
const LEARNERS_MAX = 1;
const EMPTY_TREE = { members: [], removed: [], clusterVersion: null, dataPaths: [] } as const;

type Change = V2Entry | { readonly kind: "members"; readonly change: ConfChange };

/** The membership in a v2 store: that of a snapshot, and the later entries that change it. */
export interface V2Store {
  readonly kind: "store";
  readonly start: WalStart;
  readonly base: StoredMembership;
  readonly changes: SiftedWal<Change>["picked"];
  /** Index of the last entry of the log. */
  readonly lastIndex: number;
}

/** What a data directory has in place of a v2 store. */
export type V2Finding =
  | V2Store
  /** The cluster version is 3.6 or later, so the database has all state. */
  | { readonly kind: "none" }
  | { readonly kind: "refused"; readonly obstacle: Obstacle }
  /** A file is damaged or missing. That is an obstacle only if the cluster needs a v2 store. */
  | { readonly kind: "unreadable"; readonly obstacle: Obstacle };

interface Directories {
  readonly disk: Disk;
  readonly dataDir: string;
  /** It must hold a WAL. */
  readonly walDir: string;
}

/** Reads the v2 store of a member. It neither locks nor changes a file. @throws DiskError. */
export function* readingV2Store(directories: Directories): Sliced<V2Finding> {
  const { dataDir } = directories;
  try {
    return yield* reading(directories);
  } catch (error) {
    if (isTooLarge(error)) return { kind: "refused", obstacle: v2DataObstacle(dataDir, []) };
    if (!(error instanceof SnapError || error instanceof WalError)) throw error;
    const remedy = error instanceof WalError ? error.remedy : NEW_SNAP_REMEDY;
    return unreadable(dataDir, error.message.replace(`. ${error.remedy}`, ""), remedy);
  }
}

function* reading({ disk, dataDir, walDir }: Directories): Sliced<V2Finding> {
  const files = new SnapDirectory(disk, `${dataDir}/member/snap`);
  const newest = files.peekNewest(() => true);
  if (newest !== null && isModern(decodeV2Tree(newest.data))) return { kind: "none" };
  const { picked, snapshots, lastIndex } = yield* siftingWal({ disk, dir: walDir }, changeOf);
  const isRecorded = (index: number, term: number): boolean =>
    snapshots.some((each) => each.index === index && each.term === term);
  const file = files.peekNewest(isRecorded);
  const { index, term } = file ?? { index: 0, term: 0 };
  // A later snapshot may have come from a leader, in place of entries that this log never had.
  if (snapshots.at(-1)?.index !== index) {
    return unreadable(dataDir, "the .snap file of the log's last snapshot is missing or damaged");
  }
  const base = file === null ? EMPTY_TREE : decodeV2Tree(file.data);
  // A leader's snapshot has replaced the entries of earlier terms that follow its index.
  const changes = picked.filter((each) => each.index > index && each.term >= term);
  const paths: string[] = [...base.dataPaths];
  let version = base.clusterVersion ?? UNDECIDED_VERSION;
  for (const { value } of changes) {
    if (value.kind === "data") paths.push(value.path);
    if (value.kind === "clusterVersion") version = value.version;
  }
  const tooOld = version === UNDECIDED_VERSION ? null : releaseObstacle(dataDir, version);
  const obstacle = paths.length > 0 ? v2DataObstacle(dataDir, paths) : tooOld;
  if (obstacle !== null) return { kind: "refused", obstacle };
  const start = { index, term };
  return { kind: "store", start, base, changes, lastIndex: Math.max(lastIndex, index) };
}

/** The refusal of a Raft snapshot whose v2 tree, `data`, has v2 keys or v2 users; or null. */
export function snapshotObstacle(data: Uint8Array): Obstacle | null {
  const holder = "the leader's Raft snapshot";
  try {
    const { dataPaths } = decodeV2Tree(data);
    return dataPaths.length > 0 ? v2DataObstacle(holder, dataPaths) : null;
  } catch (error) {
    if (!(error instanceof SnapError)) throw error;
    // etcd 3.7 does not read the tree, so a later release may stop sending one.
    return isTooLarge(error) ? v2DataObstacle(holder, []) : null;
  }
}

/** The true membership after entry `index`, for which the database has the copy `stored`. */
export function membershipAt(
  store: V2Store,
  index: number,
  stored: StoredMembership,
): StoredMembership {
  const rows = new Map(stored.members.map((member) => [member.id, member]));
  const membership = new Membership();
  membership.restore(store.base);
  // A demotion is proposed only while its feature is on.
  membership.features = [MEMBER_DEMOTION];
  for (const { value } of store.changes.filter((each) => each.index <= index)) {
    replay(membership, value, (id) => rows.has(id) || stored.removed.includes(id));
  }
  if (isModern(membership)) return stored;
  if (index > store.lastIndex) {
    // The database has entries that the log lacks. Only promotions are certain to hold still.
    const promoted = (row: ClusterMember): ClusterMember =>
      membership.get(row.id)?.isLearner === false ? { ...row, isLearner: false } : row;
    return { ...stored, members: stored.members.map(promoted) };
  }
  return {
    // A v2 tree has no name for a member that has never started, and none of Skein's fields.
    members: membership.list().map((member) => {
      const row = rows.get(member.id);
      return { ...row, ...member, name: member.name || (row?.name ?? "") };
    }),
    removed: membership.removed,
    clusterVersion: membership.clusterVersion ?? stored.clusterVersion,
  };
}

function replay(membership: Membership, value: Change, isStored: (id: bigint) => boolean): void {
  if (value.kind === "clusterVersion") membership.clusterVersion = value.version;
  if (value.kind === "publish") membership.publish(value.memberId, value.name, value.clientUrls);
  if (value.kind !== "members") return;
  const { change } = value;
  // The limit of that time is not recorded, but the database knows each learner that it admitted.
  const learnersMax = isStored(change.nodeId) ? Infinity : LEARNERS_MAX;
  if (refusalOfChange(membership, change, learnersMax) === null) applyChange(membership, change);
}

function changeOf({ type, data }: Entry): Change | null {
  if (type === EntryType.confChange) return { kind: "members", change: decodeV1(data.slice()) };
  const effect = type === EntryType.normal ? readV2Effect(data) : null;
  return effect?.kind === "nothing" ? null : effect;
}

function isModern({ clusterVersion }: Pick<StoredMembership, "clusterVersion">): boolean {
  return clusterVersion !== null && !hasV2Store(clusterVersion);
}

function isTooLarge(error: unknown): boolean {
  return error instanceof SnapError && error.code === "too-large";
}

/** etcd can write a new `.snap` file. But a start can also damage its files further. */
const NEW_SNAP_REMEDY =
  "Copy the directory, and run the old etcd on it once with --snapshot-count=1. If that fails, " +
  `put the copy back. ${DAMAGED_FILE_REMEDY}`;

function unreadable(dataDir: string, reason: string, remedy = NEW_SNAP_REMEDY): V2Finding {
  const message = `cannot read the members that etcd has recorded in ${dataDir}: ${reason}`;
  return { kind: "unreadable", obstacle: { message, remedy } };
}
