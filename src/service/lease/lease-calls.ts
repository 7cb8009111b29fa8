import type { Quota } from "../../state/apply/quota.ts";
import type { Alarms } from "../../state/membership/alarms.ts";
import type { Lessor } from "../../state/lease/lessor.ts";
import type { KeyConsensus } from "../consensus.ts";
import type { NoSpaceAlarm } from "../maintenance/no-space-alarm.ts";
import type { Proposer } from "../propose/proposer.ts";
import type { RangeContext } from "../range/range-service.ts";
import type { PendingReads } from "../reads.ts";
import { Checkpoints } from "./checkpoints.ts";
import { Expiry } from "./expiry.ts";
import { KeepAlives, type RenewalCheck } from "./keep-alives.ts";
import type { LeaseKeeper } from "./lease-keeper.ts";
import { LeaseLists } from "./lease-lists.ts";
import { LeaseService } from "./lease-service.ts";
import { PeerLeases } from "./peer-leases.ts";
import { LeadershipCheck } from "./leadership-check.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import type { UnreadReplies } from "../unread-replies.ts";
import type { AccessControl } from "../auth/access-control.ts";

export interface LeaseCallsOptions extends RangeContext {
  readonly alarms: Alarms;
  readonly lessor: Lessor;
  readonly consensus: KeyConsensus;
  readonly proposer: Proposer;
  readonly reads: PendingReads<"keys">;
  readonly access: AccessControl;
  readonly renewalCheck: RenewalCheck | null;
  readonly keepAliveMemory: MemoryAccount;
  readonly quota: Quota;
  readonly memoryLimitBytes: number;
  readonly noSpace: NoSpaceAlarm;
  /** The account for large replies. */
  readonly memory: MemoryAccount;
  readonly unread: UnreadReplies;
  /** Forwards lease requests to the leader while this member is not the primary lessor. */
  readonly keeper: LeaseKeeper;
  readonly electionTimeoutMs: number;
  /** The gate FastLeaseKeepAlive is off: a renewal waits until committed entries are applied. */
  readonly renewsAfterApply: boolean;
}

/** The Lease service, and the parts that make leases expire. */
export class LeaseCalls {
  readonly unary: LeaseService;
  readonly keepAlives: KeepAlives;
  readonly expiry: Expiry;
  /** For other members. */
  readonly peers: PeerLeases;
  readonly lists: LeaseLists;
  readonly #checkpoints: Checkpoints;
  readonly #leadership: LeadershipCheck;

  constructor(options: LeaseCallsOptions) {
    this.lists = new LeaseLists(options);
    this.#leadership = new LeadershipCheck(options);
    const leadership = this.#leadership;
    this.unary = new LeaseService({
      alarms: options.alarms,
      lessor: options.lessor,
      consensus: options.consensus,
      proposer: options.proposer,
      reads: options.reads,
      access: options.access,
      quota: options.quota,
      memoryLimitBytes: options.memoryLimitBytes,
      noSpace: options.noSpace,
      keeper: options.keeper,
      clock: options.clock,
      store: options.store,
      header: options.header,
      scheduler: options.scheduler,
      sink: options.sink,
      lists: this.lists,
    });
    this.keepAlives = new KeepAlives({
      clock: options.clock,
      store: options.store,
      header: options.header,
      lessor: options.lessor,
      consensus: options.consensus,
      scheduler: options.scheduler,
      reads: options.reads,
      proposer: options.proposer,
      sink: options.sink,
      access: options.access,
      renewalCheck: options.renewalCheck,
      keeper: options.keeper,
      renewsAfterApply: options.renewsAfterApply,
      memory: options.keepAliveMemory,
      leadership,
    });
    this.expiry = new Expiry(options);
    this.peers = new PeerLeases({
      lessor: options.lessor,
      scheduler: options.scheduler,
      reads: options.reads,
      proposer: options.proposer,
      renewsAfterApply: options.renewsAfterApply,
      clock: options.clock,
      store: options.store,
      leadership,
    });
    this.#checkpoints = new Checkpoints(options);
  }

  /** Once a tick. */
  tick(): void {
    this.#leadership.tick();
    this.keepAlives.tick();
    this.peers.tick();
    this.expiry.tick();
    this.#checkpoints.tick();
  }

  stop(): void {
    this.expiry.stop();
  }
}
