import type { Storage } from "./log/storage.ts";
import type { RaftLogger } from "./logger.ts";

/**
 * How the leader makes sure that it still leads before it answers a read: a quorum confirms it, or
 * it relies on its lease.
 */
export const ReadOnlyOption = { safe: 0, leaseBased: 1 } as const;
export type ReadOnlyOption = (typeof ReadOnlyOption)[keyof typeof ReadOnlyOption];

/** Options of `RawNode`. Sizes are bytes, times are ticks. */
export interface RaftConfig {
  /** Neither 0 nor one of the storage threads (`isLocalThread`). */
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
   * True: writing and applying are asked for by messages, and `advance` is not used. Default false.
   */
  readonly asyncStorageWrites?: boolean;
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
  /** Most messages with entries on their way to one peer; at least 1. */
  readonly inflightMessagesMax: number;
  /**
   * Largest payload on its way to one peer; `bytesPerMessageMax` must be set, and not above it. 0,
   * the default: unlimited.
   */
  readonly inflightBytesMax?: number;
  readonly checkQuorum?: boolean;
  readonly preVote?: boolean;
  /**
   * Tells a leader of an earlier term about the present one. `checkQuorum` and `preVote` imply it.
   * Without any of the three such a leader is ignored, as by etcd's library; then a member that is
   * ahead in terms, and does not know the present voters, never catches up.
   */
  readonly answersOldLeaders?: boolean;
  /**
   * A request for a vote in a later term restarts the election timer even when it is refused, as in
   * etcd's library. Without `preVote` that makes some elections much longer. Default false.
   */
  readonly refusalRestartsTimer?: boolean;
  /** `leaseBased` needs `checkQuorum`. */
  readonly readOnly?: ReadOnlyOption;
  /**
   * In a group with one voter the leader answers every read at once, as in etcd's library, even
   * where its index may be stale. By default it drops those reads, and they are asked for again.
   */
  readonly hastySingleVoter?: boolean;
  readonly disableProposalForwarding?: boolean;
  readonly disableConfChangeValidation?: boolean;
  readonly stepDownOnRemoval?: boolean;
  /** Default: nothing is logged. */
  readonly logger?: RaftLogger;
}
