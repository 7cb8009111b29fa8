// The service depends on two orders of events. They are the same in an ordinary cluster. In a
// federation, a standby's own log decides about its members, and the primary's about its keys.
import type { IdMap } from "../base/id-map.ts";

/** Which order a value belongs to. The compiler refuses one in place of the other. */
export type Scope = "cluster" | "keys";

/** Proposals and linearizable reads in one scope. */
export interface Consensus<S extends Scope = Scope> {
  readonly scope: S;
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
  /**
   * Removes the matching proposals of this member that are still queued, and returns their request
   * ids. Those have had no effect, and never will. Any other proposal may still be applied. It
   * visits the whole queue, so call it once for many proposals.
   */
  withdraw(matches: (requestId: number) => boolean): number[];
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

/** This cluster's Raft group: for members, versions, logins and maintenance. */
export type ClusterConsensus = Consensus<"cluster">;

/** For keys, leases, locks, users and settings. The `KeySpace` supplies it. */
export interface KeyConsensus extends Consensus<"keys"> {
  /**
   * The ids of leases whose revocation is proposed and not applied yet. The leader must add no
   * entry about them: entries name a lease only by its id, and a grant in between may give that id
   * to another lease.
   */
  pendingRevocations(): IdMap<true>;
  /** True if `readNow` is, and no other server takes writes for these keys, as a standby does. */
  isAlone(): boolean;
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
