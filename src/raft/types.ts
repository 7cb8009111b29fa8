/**
 * The id that means "no member". Ids are unsigned 64-bit `bigint`s. They are only compared and used
 * as keys, which does not allocate.
 */
export const NONE = 0n;

/** The message address of the local append thread. */
export const LOCAL_APPEND_THREAD = 0xffff_ffff_ffff_ffffn;
/** The message address of the local apply thread. */
export const LOCAL_APPLY_THREAD = 0xffff_ffff_ffff_fffen;

/** True for the ids of the two storage threads. */
export function isLocalThread(id: bigint): boolean {
  return id === LOCAL_APPEND_THREAD || id === LOCAL_APPLY_THREAD;
}

/** An index or size without limit; printed as `∞`. */
export const UNLIMITED = Number.POSITIVE_INFINITY;

/** Empty entry data or message context. */
export const NO_DATA: Uint8Array = new Uint8Array(0);

/**
 * The data of the empty entry that replaces a rejected configuration change. It is a different
 * object from NO_DATA because etcd-io/raft encodes the type field of this entry, unlike that of
 * other normal entries. That changes the entry's size.
 */
export const REFUSED_DATA: Uint8Array = new Uint8Array(0);

/** Raft's entry types, with the numbers of raftpb. */
export const EntryType = { normal: 0, confChange: 1, confChangeV2: 2 } as const;
export type EntryType = (typeof EntryType)[keyof typeof EntryType];

/** One log entry. `data` must not be changed. */
export interface Entry {
  readonly type: EntryType;
  readonly term: number;
  readonly index: number;
  readonly data: Uint8Array;
}

/** An empty list of entries. */
export const NO_ENTRIES: readonly Entry[] = [];

/**
 * State that must be durable before messages that depend on it are sent. `vote` is a member id, 0n
 * for none.
 */
export interface HardState {
  readonly term: number;
  readonly vote: bigint;
  readonly commit: number;
}

/** The members of a group, as snapshots contain them; ids are ascending. */
export interface ConfState {
  readonly voters: readonly bigint[];
  readonly learners: readonly bigint[];
  readonly votersOutgoing: readonly bigint[];
  readonly learnersNext: readonly bigint[];
  /**
   * The joint configuration ends when the leader applies an entry. If a leadership transfer is in
   * flight then, an idle group stays joint until its next proposal, as in etcd-io/raft.
   */
  readonly autoLeave: boolean;
}

/** The configuration without members. */
export const NO_CONF_STATE: ConfState = {
  voters: [],
  learners: [],
  votersOutgoing: [],
  learnersNext: [],
  autoLeave: false,
};

/** The configuration, index and term at the last entry that a snapshot covers. */
export interface SnapshotMetadata {
  readonly confState: ConfState;
  readonly index: number;
  readonly term: number;
}

/**
 * The state of the application, which replaces the beginning of the log. With index 0 it is empty.
 */
export interface Snapshot {
  readonly data: Uint8Array;
  readonly metadata: SnapshotMetadata;
}

/** The role of a member, with the numbers of etcd's raft library. */
export const StateType = { follower: 0, candidate: 1, leader: 2, preCandidate: 3 } as const;
export type StateType = (typeof StateType)[keyof typeof StateType];

const STATE_NAMES = ["StateFollower", "StateCandidate", "StateLeader", "StatePreCandidate"];

/** The name of a role. */
export function stateName(state: StateType): string {
  return STATE_NAMES[state]!;
}

/** Volatile state: the current leader and this member's role. */
export interface SoftState {
  /** The leader's id; `NONE` if it is not known. */
  readonly lead: bigint;
  readonly state: StateType;
}

/** Why the core refuses something; the values are the texts of etcd's raft library. */
export const RaftError = {
  /**
   * There is no leader, leadership is being transferred, forwarding is disabled, or too much is
   * uncommitted.
   */
  proposalDropped: "raft proposal dropped",
  stepLocalMessage: "raft: cannot step raft local message",
  stepPeerNotFound: "raft: cannot step as peer not found",
} as const;
export type RaftError = (typeof RaftError)[keyof typeof RaftError];
