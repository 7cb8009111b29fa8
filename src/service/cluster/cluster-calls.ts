import type { Membership } from "../../state/membership/membership.ts";
import type { Clock } from "../../platform/clock.ts";
import type { ResponseHeader } from "../../proto/gen/etcdserverpb.ts";
import type { ClusterConsensus } from "../consensus.ts";
import { type Proposer, proposalTimeoutMs } from "../propose/proposer.ts";
import type { PendingReads } from "../reads.ts";
import type { ReplySink } from "../../rpc/rpc.ts";
import type { ClusterControl } from "./cluster-control.ts";
import { ClusterService } from "./cluster-service.ts";
import { LeaderMoves } from "./leader-moves.ts";
import { MemberChanges } from "./member-changes.ts";
import { MemberHash, type MemberHashOptions } from "./member-hash.ts";
import { MemberStatuses, type MemberStatusesOptions } from "./member-statuses.ts";
import { TransfereeCheck, type TransfereeCheckOptions } from "./transferee-check.ts";
import type { AccessControl } from "../auth/access-control.ts";

export interface ClusterCallsOptions extends MemberStatusesOptions, MemberHashOptions {
  readonly clock: Clock;
  readonly memberId: bigint;
  readonly membership: Membership;
  readonly consensus: ClusterConsensus;
  readonly proposer: Proposer;
  readonly reads: PendingReads<"cluster">;
  readonly access: AccessControl;
  readonly control: ClusterControl;
  readonly alarms: TransfereeCheckOptions["alarms"];
  readonly dispatcher: TransfereeCheckOptions["dispatcher"];
  readonly electionTimeoutMs: number;
  readonly sink: ReplySink;
  readonly header: (revision: number) => ResponseHeader;
}

/** Composes the handlers for membership and leadership requests from clients and peers. */
export class ClusterCalls {
  readonly unary: ClusterService;
  readonly changes: MemberChanges;
  readonly leader: LeaderMoves;
  readonly statuses: MemberStatuses;
  readonly hash: MemberHash;
  readonly transfereeCheck: TransfereeCheck;
  readonly #options: ClusterCallsOptions;

  constructor(options: ClusterCallsOptions) {
    this.#options = options;
    const timeoutMs = proposalTimeoutMs(options.electionTimeoutMs);
    this.leader = new LeaderMoves({
      clock: options.clock,
      memberId: options.memberId,
      membership: options.membership,
      consensus: options.consensus,
      control: options.control,
      electionTimeoutMs: options.electionTimeoutMs,
      sink: options.sink,
      timeoutMs,
    });
    this.changes = new MemberChanges({
      clock: options.clock,
      memberId: options.memberId,
      membership: options.membership,
      consensus: options.consensus,
      proposer: options.proposer,
      reads: options.reads,
      access: options.access,
      control: options.control,
      leader: this.leader,
    });
    this.statuses = new MemberStatuses(options);
    this.hash = new MemberHash(options);
    this.transfereeCheck = new TransfereeCheck(options);
    this.unary = new ClusterService({
      membership: options.membership,
      consensus: options.consensus,
      reads: options.reads,
      access: options.access,
      sink: options.sink,
      header: options.header,
      changes: this.changes,
    });
  }

  /** True while this member is a learner. */
  get isLearner(): boolean {
    const { membership, memberId } = this.#options;
    return membership.hasLearners && membership.get(memberId)?.isLearner === true;
  }

  /** True for a learner that refuses most calls. In a sharded cluster, learners serve all. */
  get isRestricted(): boolean {
    return this.isLearner && !this.#options.membership.rules.choosesVoters;
  }
}
