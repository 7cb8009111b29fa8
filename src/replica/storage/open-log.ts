import { DAMAGED_FILE_REMEDY } from "../../storage/damage-remedy.ts";
import { assert } from "../../base/assert.ts";
import type { Sliced } from "../../base/sliced.ts";
import { BOOTSTRAP_TERM } from "../../consensus/group/term-history.ts";
import { clusterId, memberId } from "../../state/membership/identity.ts";
import { encodeMemberContext } from "../../state/membership/membership.ts";
import type { Platform } from "../../platform/platform.ts";
import { encodeConfChangeToBytes } from "../../proto/gen/raftpb.ts";
import { impliedCommit } from "../../raft/log/implied-commit.ts";
import { type Entry, EntryType, type HardState } from "../../raft/types.ts";
import {
  createWal,
  decodeMetadata,
  encodeMetadata,
  type OpenedWal,
  openingWal,
  type StartChoice,
  type Wal,
  type WalContent,
  walExists,
  type WalOptions,
} from "../../storage/wal/wal.ts";
import type { MemberConfig } from "../config.ts";
import { forgetJoining, type Joining, readJoining } from "../bootstrap/joining.ts";
import { DamageError, StartError, UnknownClusterError } from "../start-error.ts";

const NO_HARD_STATE: HardState = { term: 0, vote: 0n, commit: 0 };

/** The contents of the WAL when it was opened or created. */
export interface StartState {
  readonly wal: Wal;
  readonly memberId: bigint;
  readonly clusterId: bigint;
  readonly hardState: HardState;
  /** The entries after the start snapshot, which the database may lack. */
  readonly entries: readonly Entry[];
  readonly snapshotIndex: number;
  readonly snapshotTerm: number;
  /** Index of the last entry, or of that snapshot when there is none. */
  readonly lastIndex: number;
  /** A torn tail was cut off. */
  readonly repaired: boolean;
  /** As `OpenedWal.unread`. */
  readonly unread?: readonly string[];
  readonly isNew: boolean;
  /** The membership fetched at the join; null once the database includes this member. */
  readonly joining: Joining | null;
  /** Members that were removed when this one was made the only one (`--force-new-cluster`). */
  readonly forceRemoved?: ReadonlySet<bigint>;
}

/** What a WAL contains, before it is opened for writing. */
export type FoundLog = Omit<StartState, "wal" | "repaired" | "unread" | "isNew" | "forceRemoved">;

/**
 * Opens the log at `start`, or creates it with the entries of a static bootstrap. `checking` may
 * refuse an existing log, whose files then stay unchanged.
 * @throws StartError, WalError.
 */
export function* openingLog(
  platform: Platform,
  config: MemberConfig,
  options: WalOptions,
  start: StartChoice,
  checking: (found: FoundLog) => Sliced<void>,
): Sliced<StartState> {
  if (!walExists(options)) return create(platform, config, options);
  const opened = yield* openingWal(options, {
    ...start,
    checking: (content) => checking(foundLog(platform, config, content)),
  });
  try {
    return stateOf(platform, config, opened);
  } catch (error) {
    opened.wal.close(() => {});
    throw error;
  }
}

/**
 * The commit index that the entries imply (see `impliedCommit`). Bootstrap entries imply none: they
 * commit together, and the log may hold only some of them. An initial member that joins late would
 * otherwise consider itself the only member.
 */
export function impliedCommitOf({ entries }: StartState): number {
  return entries.at(-1)?.term === BOOTSTRAP_TERM ? 0 : impliedCommit(entries);
}

/** The term of entry `index`; 0 when `start` does not reach back to it. */
export function termAt(start: FoundLog, index: number): number {
  if (index === start.snapshotIndex) return start.snapshotTerm;
  return start.entries.find((entry) => entry.index === index)?.term ?? 0;
}

/** @throws StartError if the log contradicts itself. */
function foundLog(platform: Platform, config: MemberConfig, content: WalContent): FoundLog {
  const { start, entries, lastEntryIndex: lastIndex } = content;
  if (!content.snapshotFound) {
    throw new StartError(
      `the log in ${config.walDir} does not reach back to its beginning`,
      "It belongs to a directory with snapshots, which this version cannot read: start etcd on it.",
    );
  }
  const hardState = content.hardState ?? NO_HARD_STATE;
  // An entry is always written before the commit index that covers it, so this is no torn tail:
  // entries are lost.
  if (hardState.commit > lastIndex) {
    throw new DamageError(
      "log",
      `the log in ${config.walDir} ends at entry ${lastIndex}; ` +
        `${hardState.commit} entries were committed`,
      DAMAGED_FILE_REMEDY,
    );
  }
  const { nodeId, clusterId: cluster } = decodeMetadata(content.metadata);
  return {
    memberId: nodeId,
    clusterId: cluster,
    hardState,
    entries,
    snapshotIndex: start.index,
    snapshotTerm: start.term,
    lastIndex,
    joining: readJoining(platform.disk, config.dataDir),
  };
}

function stateOf(platform: Platform, config: MemberConfig, opened: OpenedWal): StartState {
  const { wal, repaired, unread } = opened;
  const found = foundLog(platform, config, opened);
  // An interrupted bootstrap has no hard state, which is written after the entries.
  const isCutOff = found.joining === null && (found.lastIndex === 0 || opened.hardState === null);
  if (isCutOff) return bootstrap(wal, found, firstMembers(platform, config, found.memberId));
  const hardState = inTermOfLog(opened, found.hardState);
  return { ...found, wal, hardState, repaired, unread, isNew: false };
}

/**
 * A crash may keep a new leader's first entries and lose the hard state after them. Save their term
 * now, or this member could follow a deposed leader. It cannot have voted in that term, because a
 * vote is sent only after it is durable.
 */
function inTermOfLog({ wal, entries }: OpenedWal, hardState: HardState): HardState {
  const term = entries.at(-1)?.term ?? 0;
  if (term <= hardState.term) return hardState;
  const raised = { term, vote: 0n, commit: hardState.commit };
  wal.save(raised, []);
  return raised;
}

function create(platform: Platform, config: MemberConfig, options: WalOptions): StartState {
  if (config.initialClusterState === "existing") return createEmpty(platform, config, options);
  const members = firstMembers(platform, config, null);
  const memberIds = members.map(({ id }) => id);
  const own = members.find(({ name }) => name === config.name)!;
  const ids = { memberId: own.id, clusterId: clusterId(platform.crypto, memberIds) };
  const metadata = encodeMetadata({ nodeId: ids.memberId, clusterId: ids.clusterId });
  // Remove the file of an abandoned join, or the next start would apply it to this cluster.
  forgetJoining(platform.disk, config.dataDir);
  return bootstrap(createWal(options, metadata), ids, members);
}

/** Creates the empty WAL of a joining member. */
function createEmpty(platform: Platform, config: MemberConfig, options: WalOptions): StartState {
  const joining = readJoining(platform.disk, config.dataDir);
  assert(joining !== null, "bootstrap: the membership was not fetched before the join");
  const ids = { memberId: joining.memberId, clusterId: joining.clusterId };
  const wal = createWal(
    options,
    encodeMetadata({ nodeId: ids.memberId, clusterId: ids.clusterId }),
  );
  return {
    wal,
    ...ids,
    hardState: NO_HARD_STATE,
    entries: [],
    lastIndex: 0,
    snapshotIndex: 0,
    snapshotTerm: 0,
    repaired: false,
    isNew: true,
    joining,
  };
}

/** The initial members of a cluster, sorted by id. */
type FirstMembers = readonly {
  readonly id: bigint;
  readonly name: string;
  readonly peerUrls: readonly string[];
}[];

/**
 * The members that the configuration names. @throws StartError unless this one is among them
 * (`ownId`), UnknownClusterError when there are none.
 */
function firstMembers(
  platform: Platform,
  config: MemberConfig,
  ownId: bigint | null,
): FirstMembers {
  if (config.initialCluster.length === 0) throw new UnknownClusterError();
  const members = config.initialCluster.map(({ name, peerUrls }) => {
    const urls = [...peerUrls].sort();
    return {
      name,
      peerUrls: urls,
      id: memberId(platform.crypto, urls, config.initialClusterToken),
    };
  });
  const own = members.find(({ name }) => name === config.name);
  if (own === undefined) {
    throw new StartError(
      `couldn't find local name "${config.name}" in the initial cluster configuration`,
      "Give --initial-cluster a member of this --name.",
    );
  }
  if (ownId !== null && own.id !== ownId) {
    throw new StartError(
      `the log in ${config.walDir} was begun for member ${ownId.toString(16)}, which is not ` +
        "the one that these flags name",
      "It holds nothing yet: start with the flags of the first start, or remove the directory.",
    );
  }
  return members.sort((a, b) => (a.id < b.id ? -1 : 1));
}

/** Writes the first entries of a new cluster's log, one for each of its members. */
function bootstrap(
  wal: Wal,
  ids: { readonly memberId: bigint; readonly clusterId: bigint },
  members: FirstMembers,
): StartState {
  const entries = members.map((member, at): Entry => {
    const context = encodeMemberContext({ ...member, clientUrls: [], isLearner: false });
    const data = encodeConfChangeToBytes({ id: 0n, type: 0, nodeId: member.id, context });
    return { type: EntryType.confChange, term: BOOTSTRAP_TERM, index: at + 1, data };
  });
  const lastIndex = entries.length;
  const hardState: HardState = { term: BOOTSTRAP_TERM, vote: 0n, commit: lastIndex };
  wal.save(hardState, entries);
  wal.flush();
  return {
    wal,
    ...ids,
    hardState,
    entries,
    lastIndex,
    snapshotIndex: 0,
    snapshotTerm: 0,
    repaired: false,
    isNew: true,
    joining: null,
  };
}
