import type { RequestError } from "../../state/kv/errors.ts";
import { AlarmType, type Alarms } from "../../state/membership/alarms.ts";
import type { Lessor } from "../../state/lease/lessor.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Scheduler, Task } from "../../platform/sched/scheduler.ts";
import { encodeLeaseRevokeRequestToBytes } from "../../proto/gen/etcdserverpb.ts";
import type { Consensus } from "../consensus.ts";
import { type Proposer, RequestField } from "../propose/proposer.ts";
import { pendingRevocations } from "./pending-revocations.ts";

/**
 * Revocations in flight at a time: enough that the disk decides how many leases end in a second
 * (etcd: 1000), and few enough that a request among them waits only about a millisecond longer.
 */
const REVOKING_MAX = 128;
/** Time after which a failed revocation is proposed again, ms. */
const RETRY_MS = 500;
/**
 * After these errors a revocation is not repeated. Either somebody else has revoked the lease; or
 * the term is over, and if this member leads the next one, all leases have begun anew. A second
 * revocation behind one that is still in the log would end a lease that was granted in between
 * under the same id.
 */
const SETTLED: ReadonlySet<RequestError> = new Set(["leaseNotFound", "timeout"] as const);

export interface ExpiryOptions {
  readonly clock: Clock;
  readonly scheduler: Scheduler;
  readonly alarms: Alarms;
  readonly lessor: Lessor;
  readonly consensus: Consensus;
  readonly proposer: Proposer;
}

/** Revokes leases whose time is over, through the log. */
export class Expiry {
  readonly #options: ExpiryOptions;
  #revoking = 0;
  #isStopped = false;
  /** Number of leases revoked because their time was over, for metrics. */
  expired = 0;

  constructor(options: ExpiryOptions) {
    this.#options = options;
  }

  /**
   * To be called often: looks only at the lease that expires first. After a promotion it also gives
   * all leases their time, in steps.
   */
  tick(): void {
    const { lessor, clock, alarms, consensus } = this.#options;
    const nowMs = clock.monotonicMs();
    if (this.#isStopped) return;
    if (lessor.startMore()) this.#defer();
    if (lessor.nextExpiryMs > nowMs) return;
    // During a CORRUPT alarm revocations would be refused, again and again.
    if (alarms.active(AlarmType.corrupt)) return;
    const ids: bigint[] = [];
    lessor.takeExpired(nowMs, REVOKING_MAX - this.#revoking, ids);
    if (ids.length === 0) return;
    const ending = pendingRevocations(consensus);
    for (const id of ids) {
      // It stays due, as the revocation in the log may be refused when it is applied.
      if (ending.has(id)) this.#retry(id);
      else this.#revoke(id);
    }
  }

  stop(): void {
    this.#isStopped = true;
  }

  #revoke(id: bigint): void {
    const { proposer } = this.#options;
    const request = encodeLeaseRevokeRequestToBytes({ id });
    const done = (error: RequestError | null): void => this.#done(id, error);
    const refusal = proposer.proposeAsLeader(RequestField.leaseRevoke, request, done);
    if (refusal === null) this.#revoking += 1;
    else this.#retry(id);
  }

  #done(id: bigint, error: RequestError | null): void {
    this.#revoking -= 1;
    if (error === null) this.expired += 1;
    else if (!SETTLED.has(error)) this.#retry(id);
    this.#defer();
  }

  /**
   * Continues in a task, because nothing may be proposed while an entry is applied.
   */
  #defer(): void {
    this.#options.scheduler.add(this.#more, "request");
  }

  #retry(id: bigint): void {
    const { lessor, clock } = this.#options;
    lessor.retry(id, clock.monotonicMs() + RETRY_MS);
  }

  readonly #more: Task = {
    step: () => {
      this.tick();
      return true;
    },
  };
}
