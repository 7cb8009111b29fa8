import type { CallId } from "../../rpc/rpc.ts";
import type { RequestError } from "../../state/kv/errors.ts";
import { refusalOfChange } from "../../state/membership/changes.ts";
import {
  type ClusterMember,
  encodeDemoteContext,
  encodeMemberContext,
  encodePromoteContext,
  type Membership,
} from "../../state/membership/membership.ts";
import { readPeerUrls } from "../../state/membership/peer-urls.ts";
import {
  refusalOfAdd,
  refusalOfPromotion,
  refusalOfRemoval,
  type VoterHealth,
} from "../../state/membership/strict-checks.ts";
import type { Clock } from "../../platform/clock.ts";
import { type ConfChange, ConfChangeType } from "../../raft/conf-change.ts";
import { NO_DATA } from "../../raft/types.ts";
import type { ClusterConsensus } from "../consensus.ts";
import type { Proposer } from "../propose/proposer.ts";
import type { PendingReads } from "../reads.ts";
import type { ClusterControl } from "./cluster-control.ts";
import type { LeaderMoves } from "./leader-moves.ts";
import type { AccessControl } from "../auth/access-control.ts";

/** A member that has been reachable for this time counts as healthy (etcd's health interval). */
const HEALTHY_MS = 5000;
/** How long the leader may take to apply what is committed, before it judges a learner. */
const APPLIED_WAIT_MS = 1000;
/** Share of the leader's log that a learner must have. */
const READY_SHARE = 0.9;

/** Gets all members after a change, or why it was refused. */
export type ChangeDone = (result: readonly ClusterMember[] | RequestError) => void;

/** Receives the new member and the full member list, or the error. */
export type AddDone = (
  result: readonly [ClusterMember, readonly ClusterMember[]] | RequestError,
) => void;

export interface MemberChangesOptions {
  readonly clock: Clock;
  readonly memberId: bigint;
  readonly membership: Membership;
  readonly consensus: ClusterConsensus;
  readonly proposer: Proposer;
  readonly reads: PendingReads<"cluster">;
  readonly access: AccessControl;
  readonly control: ClusterControl;
  readonly leader: Pick<LeaderMoves, "transferAwayFrom">;
}

/** Checks and proposes changes of the membership. */
export class MemberChanges {
  readonly #options: MemberChangesOptions;
  /** Promotions by this member as leader: successes, and failures by reason. */
  promotions = 0;
  readonly failedPromotions = new Map<RequestError, number>();

  constructor(options: MemberChangesOptions) {
    this.#options = options;
  }

  /** Adds a member. Here and below, a change that is not sent yet ends with the call `callId`. */
  add(given: readonly string[], isLearner: boolean, done: AddDone, callId?: CallId): void {
    const { control } = this.#options;
    const peerUrls = readPeerUrls(given);
    if (peerUrls === null) {
      done("memberBadUrls");
      return;
    }
    const refusalNow = (): RequestError | null =>
      control.isStrict ? refusalOfAdd(this.#voters(), isLearner) : null;
    const refusal = refusalNow();
    if (refusal !== null) {
      done(refusal);
      return;
    }
    const id = control.newMemberId(peerUrls);
    const member = { id, name: "", peerUrls, clientUrls: [], isLearner };
    const type = isLearner ? ConfChangeType.addLearnerNode : ConfChangeType.addNode;
    const change = { type, nodeId: id, context: encodeMemberContext(member) };
    const added: ChangeDone = (result) => {
      done(typeof result === "string" ? result : [member, result]);
    };
    this.#propose(change, () => refusalNow() ?? this.#refusalByLimit(change), added, callId);
  }

  /**
   * Enforces the learner limit before proposing. Otherwise a member that replays the log with a
   * higher limit would accept the change.
   */
  #refusalByLimit(change: Omit<ConfChange, "id">): RequestError | null {
    const { membership, control } = this.#options;
    const refusal = refusalOfChange(membership, change, control.learnersMax);
    if (refusal !== "tooManyLearners") return null;
    if (membership.allowsOneLearner && control.learnersMax > 1) control.secondLearnerRefused();
    return refusal;
  }

  remove(id: bigint, done: ChangeDone, callId?: CallId): void {
    const refusalNow = (): RequestError | null =>
      this.#refusalOfRemoval(id) ?? this.#refusalByKeySpace(id);
    const refusal = refusalNow();
    if (refusal !== null) {
      done(refusal);
      return;
    }
    const change = { type: ConfChangeType.removeNode, nodeId: id, context: NO_DATA };
    this.#options.leader.transferAwayFrom(id, () => {
      this.#propose(change, refusalNow, done, callId);
    });
  }

  /** The state machine makes the same check, but cannot know which members are reachable. */
  #refusalByKeySpace(id: bigint): RequestError | null {
    const { control, membership, memberId } = this.#options;
    const isUp = (other: bigint): boolean =>
      other === memberId || control.activeSinceMs(other) !== null;
    const isNeeded = control.isStrict && !membership.rules.canLose(id, isUp);
    return isNeeded && membership.get(id) !== undefined ? "memberNeeded" : null;
  }

  #refusalOfRemoval(id: bigint): RequestError | null {
    const { control, membership, memberId } = this.#options;
    // Also without strict checks: an etcd that applied this could never start again.
    if (membership.isOnlyVoter(id)) return "notEnoughStarted";
    if (!control.isStrict || membership.get(id)?.isLearner === true) return null;
    const isDown = id !== memberId && control.activeSinceMs(id) === null;
    return refusalOfRemoval(this.#voters(), id, isDown);
  }

  /**
   * Makes a voter a learner. The quorum shrinks as in a removal, so the same checks apply. A leader
   * hands over its leadership first.
   */
  demote(id: bigint, done: ChangeDone, callId?: CallId): void {
    const { membership, control, consensus, leader } = this.#options;
    const context = encodeDemoteContext(id, control.learnersMax);
    const change = { type: ConfChangeType.addLearnerNode, nodeId: id, context };
    const refusalNow = (): RequestError | null =>
      refusalOfChange(membership, change, control.learnersMax) ?? this.#refusalOfRemoval(id);
    const refusalAfterTransfer = (): RequestError | null =>
      refusalNow() ?? (consensus.status().leader === id ? "leaderTransferTimeout" : null);
    this.#afterRead(refusalNow, done, () => {
      leader.transferAwayFrom(id, () => this.#propose(change, refusalAfterTransfer, done, callId));
    });
  }

  /** Changes a member's peer URLs. Refuses invalid ones, because they would crash etcd peers. */
  update(id: bigint, given: readonly string[], done: ChangeDone, callId?: CallId): void {
    if (readPeerUrls(given) === null) {
      done("memberBadUrls");
      return;
    }
    const member = { id, name: "", peerUrls: given, clientUrls: [], isLearner: false };
    const context = encodeMemberContext(member);
    this.#propose(
      { type: ConfChangeType.updateNode, nodeId: id, context },
      () => null,
      done,
      callId,
    );
  }

  /** Like `promote`, for a request that another member has forwarded with its client's token. */
  promoteForwarded(id: bigint, token: string | undefined, done: ChangeDone): void {
    const { access } = this.#options;
    access.checkForwarded(token, (refusal) => {
      if (refusal === null) this.promote(id, access.isEnabled ? token : undefined, done);
      else done("permissionDenied");
    });
  }

  /** Makes a learner a voter, wherever the leader is. The leader checks `token` again. */
  promote(id: bigint, token: string | undefined, done: ChangeDone, callId?: CallId): void {
    const triedHere: ChangeDone = (result) => {
      if (result === "notLeader") {
        // A client certificate cannot be forwarded, so its owner has to call the leader.
        if (this.#options.access.isEnabled && token === undefined) done(result);
        else this.#options.control.promoteRemotely(id, token, done);
        return;
      }
      const failed = this.failedPromotions;
      if (typeof result === "string") failed.set(result, (failed.get(result) ?? 0) + 1);
      else this.promotions += 1;
      done(result);
    };
    this.promoteHere(id, triedHere, callId);
  }

  /** As `promote`, but only if this member leads; else `notLeader`. */
  promoteHere(id: bigint, done: ChangeDone, callId?: CallId): void {
    const { control, consensus } = this.#options;
    if (control.matchOf(id) === null) {
      done("notLeader");
      return;
    }
    this.#afterApplied(consensus.status().commitIndex, (isApplied) => {
      const refusal = isApplied ? this.#refusalOfLearner(id) : "appliedTimeout";
      if (refusal !== null) {
        done(refusal);
        return;
      }
      const change = {
        type: ConfChangeType.addNode,
        nodeId: id,
        context: encodePromoteContext(id),
      };
      this.#propose(change, () => this.#refusalOfLearner(id), done, callId);
    });
  }

  #refusalOfLearner(id: bigint): RequestError | null {
    const { control, memberId } = this.#options;
    const match = control.matchOf(id);
    const own = control.matchOf(memberId);
    if (match === null) return "notLeader";
    if (match === undefined) return "memberNotFound";
    if (match < (own ?? 0) * READY_SHARE) return "learnerNotReady";
    return control.isStrict ? refusalOfPromotion(this.#voters()) : null;
  }

  #afterApplied(index: number, done: (isApplied: boolean) => void): void {
    const { clock, control } = this.#options;
    let isOver = false;
    const finish = (isApplied: boolean): void => {
      if (isOver) return;
      isOver = true;
      clock.cancelTimer(timer);
      done(isApplied);
    };
    const timer = clock.startTimer(APPLIED_WAIT_MS, () => finish(false));
    control.afterCore(index, () => finish(true));
  }

  /**
   * Proposes a change after a read index, because a new leader drops changes before that. Validates
   * the change again, because the membership may have changed meanwhile.
   */
  #propose(
    change: Omit<ConfChange, "id">,
    refusalNow: () => RequestError | null,
    done: ChangeDone,
    callId: CallId | undefined,
  ): void {
    this.#afterRead(refusalNow, done, () => this.#proposeNow(change, done, callId));
  }

  /** Calls `next` if there is no refusal after a read index, and `done` otherwise. */
  #afterRead(refusalNow: () => RequestError | null, done: ChangeDone, next: () => void): void {
    const { consensus, reads } = this.#options;
    const decide = (): void => {
      const refusal = refusalNow();
      if (refusal === null) next();
      else done(refusal);
    };
    if (consensus.readNow()) decide();
    else reads.add(decide, () => done("timeout"));
  }

  /** Answers when the Raft core has taken the change over, so that the next one can follow. */
  #proposeNow(change: Omit<ConfChange, "id">, done: ChangeDone, callId?: CallId): void {
    const { proposer, control, membership } = this.#options;
    const ended = (error: RequestError | null): void => {
      if (error === "timeout" || error === "stopped") {
        done(error);
        return;
      }
      const result = error ?? membership.list();
      control.afterCore(membership.changeIndex, () => done(result));
    };
    proposer.proposeChange(change, ended, callId);
  }

  #voters(): VoterHealth[] {
    const { membership, control, memberId, clock } = this.#options;
    const healthyMs = clock.monotonicMs() - HEALTHY_MS;
    const voters = membership.list().filter(({ isLearner }) => !isLearner);
    return voters.map(({ id, name }) => {
      const sinceMs = control.activeSinceMs(id);
      const isConnected = id === memberId || (sinceMs !== null && sinceMs <= healthyMs);
      return { id, isStarted: name !== "", isConnected };
    });
  }
}
