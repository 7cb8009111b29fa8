import type { RequestError } from "../../state/kv/errors.ts";
import type { ClusterMember } from "../../state/membership/membership.ts";
import type { EncodedConfChange } from "../../raft/conf-change-codec.ts";

/**
 * What changes of membership and leadership need from the Raft group and the other members.
 * Implemented in `replica/peers/control.ts`.
 */
export interface ClusterControl {
  /** --strict-reconfig-check. */
  readonly isStrict: boolean;
  /** --max-learners. */
  readonly learnersMax: number;
  /** Logs that the cluster version, and not --max-learners, has refused a learner. */
  secondLearnerRefused(): void;
  /** --learner-reads. */
  readonly learnerReads: boolean;
  /** The id for a member that is added now; it depends on its URLs and the time, as in etcd. */
  newMemberId(peerUrls: readonly string[]): bigint;
  /** Proposes a change. If the leader does not allow it now, it has no effect. */
  proposeChange(change: EncodedConfChange): void;
  /** Calls back when entry `index` is applied and the Raft core knows it, maybe at once. */
  afterCore(index: number, done: () => void): void;
  /**
   * The index up to which member `id` has the log; undefined: there is no such member; null: only
   * the leader knows, and this member does not lead.
   */
  matchOf(id: bigint): number | null | undefined;
  /** Asks the core to make `to` the leader. */
  transferLeadership(to: bigint): void;
  /** The --leader-priority of member `id`; 0 if it is unknown. */
  leaderPriorityOf(id: bigint): number;
  /** This member's longest recent pause or wait for its disk; null just after its start. */
  recentDelayMs(): number | null;
  /** True during the pause that follows a failure of this member as the leader. */
  isBackingOff(): boolean;
  /** Since when member `id` has been reachable, monotonic ms; null: it is not. */
  activeSinceMs(id: bigint): number | null;
  /**
   * Asks the leader to promote learner `id`. `done` gets the members after that, or why it was
   * refused.
   */
  promoteRemotely(
    id: bigint,
    token: string | undefined,
    done: (result: readonly ClusterMember[] | RequestError) => void,
  ): void;
}
