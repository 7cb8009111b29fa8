import type { Storage } from "./log/storage.ts";
import type { RaftLogger } from "./logger.ts";

/** How the leader confirms its leadership before a read: by a quorum, or by its leader lease. */
export const ReadOnlyOption = { safe: 0, leaseBased: 1 } as const;
export type ReadOnlyOption = (typeof ReadOnlyOption)[keyof typeof ReadOnlyOption];

/** The configuration of one Raft node. Sizes are in bytes, times in ticks. */
export interface RaftConfig {
  /** This member's id. It must be neither 0 nor the id of a storage thread (`isLocalThread`). */
  readonly id: bigint;
  readonly electionTicks: number;
  readonly heartbeatTicks: number;
  readonly storage: Storage;
  /** Returns a random integer in [0, bound). The core has no other source of randomness. */
  readonly random: (bound: number) => number;
  /**
   * Last index that the application has applied; entries up to it are not delivered again. Default
   * 0. `storage.initialState()` must give the configuration at this index.
   */
  readonly applied?: number;
  /**
   * If true, the core requests writes and applies through MsgStorageAppend and MsgStorageApply, and
   * `advance` is not used. Default false.
   */
  readonly asyncStorageWrites?: boolean;
  /**
   * With `asyncStorageWrites`: committed entries are handed out for applying even before this
   * member has stored them. etcd's library lacks this option. Default false.
   */
  readonly applyUnstableEntries?: boolean;
  /**
   * Largest size of the encoded entries in a MsgApp; 0 means one entry per message. Default
   * UNLIMITED.
   */
  readonly bytesPerMessageMax?: number;
  /**
   * Largest size of encoded entries that are being applied. 0, the default: the same as
   * `bytesPerMessageMax`.
   */
  readonly committedBytesPerReadyMax?: number;
  /**
   * Largest payload of entries that the leader has not committed yet. 0, the default: unlimited.
   */
  readonly uncommittedBytesMax?: number;
  /** Maximum number of MsgApp in flight to one peer; at least 1. */
  readonly inflightMessagesMax: number;
  /**
   * Maximum payload in flight to one peer; must be >= `bytesPerMessageMax`. Default 0: no limit.
   */
  readonly inflightBytesMax?: number;
  /**
   * A leader sends each entry once, also to a peer that it is probing, up to the inflight limits.
   * It repeats entries only after a rejection or a reported loss. Repeated entries and snapshots
   * wait for a growing number of ticks. etcd's library lacks this option. Default false.
   */
  readonly pacesRepetitions?: boolean;
  /**
   * A leader confirms all read requests that have arrived since the last Ready with one round of
   * heartbeats, and sends that round only to voters. etcd's library lacks this option: it sends a
   * round to all members for each request. Default false.
   */
  readonly sharesReadRounds?: boolean;
  readonly checkQuorum?: boolean;
  readonly preVote?: boolean;
  /**
   * Respond to a leader of an earlier term, so that it steps down. Implied by `checkQuorum` and
   * `preVote`. With all three off, such a leader is ignored, as in etcd-io/raft. A member with a
   * higher term and an outdated configuration then never catches up.
   */
  readonly answersOldLeaders?: boolean;
  /**
   * A vote request in a later term restarts the election timer even when it is refused, as in
   * etcd's library. Without `preVote` that makes some elections much longer. Default false.
   */
  readonly refusalRestartsTimer?: boolean;
  /**
   * How the leader confirms reads. Default `safe`. `leaseBased` needs `checkQuorum` and bounded
   * clock drift. As in etcd, it can return stale data: a partitioned leader may trust its lease for
   * two election timeouts, which is longer than its followers wait.
   */
  readonly readOnly?: ReadOnlyOption;
  /**
   * In a single-voter group, answer every read at once as etcd-io/raft does, even if the commit
   * index may be stale. By default the leader drops a read while its commit index may be stale, and
   * the application retries the read.
   */
  readonly hastySingleVoter?: boolean;
  readonly disableProposalForwarding?: boolean;
  readonly disableConfChangeValidation?: boolean;
  readonly stepDownOnRemoval?: boolean;
  /** Default: nothing is logged. */
  readonly logger?: RaftLogger;
}
