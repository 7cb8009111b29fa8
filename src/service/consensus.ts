/** What the service needs of consensus; `member` puts a consensus Group behind it. */
export interface Consensus {
  /** Null when taken; the data must not change afterwards. Without a leader it waits for one. */
  propose(data: Uint8Array): "uncommitted limit" | "too many requests" | null;
  /**
   * The same for what only the leader may decide: false, and nothing is proposed, where this member
   * does not lead. It is never passed on to another leader, who may have decided otherwise.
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
   * Takes part in the next round of reads and returns its number: the service's `readable` follows
   * with that number or a higher one.
   */
  readIndex(): number;
  /**
   * The other members have confirmed that this one led at this time, monotonic ms, or later. Each
   * round of reads renews it, whether its index is applied or not; −Infinity when another one
   * leads.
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
