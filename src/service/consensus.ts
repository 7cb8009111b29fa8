/** The service's interface to the Raft group. */
export interface Consensus {
  /** Returns null if accepted; `data` must not change afterwards. Waits for a leader if needed. */
  propose(
    data: Uint8Array,
    hasPriority?: boolean,
  ): "uncommitted limit" | "too many requests" | null;
  /**
   * Proposes only if this member leads, and returns false otherwise. The proposal is never
   * forwarded, because another leader may have decided differently.
   */
  proposeAsLeader(data: Uint8Array): boolean;
  /** The entries of this member's log that are not wholly applied, committed or not. */
  unapplied(): readonly { readonly data: Uint8Array }[];
  /**
   * Proposals made before this time (monotonic ms) and still not applied were lost with an old
   * leader.
   */
  lostBeforeMs(): number;
  /** True when the applied state answers a linearizable read at once. */
  readNow(): boolean;
  /**
   * Joins the next ReadIndex round and returns its number. `PendingReads.readable` is later called
   * with that number or a higher one.
   */
  readIndex(): number;
  /**
   * The latest time (monotonic ms) at which this member is confirmed to have led. Each ReadIndex
   * round updates it, even before its index is applied. −Infinity if another member leads.
   */
  ledMs(): number;
  /** True while a leader is known. */
  hasLeader(): boolean;
  /** Term of the last applied entry: what response headers show. */
  appliedTerm(): number;
  status(): ConsensusStatus;
}

/** Numbers for Status and health. */
export interface ConsensusStatus {
  /** 0n while unknown. */
  readonly leader: bigint;
  readonly term: number;
  readonly lastIndex: number;
  readonly commitIndex: number;
  readonly appliedIndex: number;
}
