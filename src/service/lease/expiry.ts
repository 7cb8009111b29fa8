import { RETRY_MS } from "../../platform/sched/retry.ts";
import { RequestField } from "../../proto/log-request.ts";
import type { RequestError } from "../../state/kv/errors.ts";
import { AlarmType, type Alarms } from "../../state/membership/alarms.ts";
import type { Lessor } from "../../state/lease/lessor.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Scheduler, Task } from "../../platform/sched/scheduler.ts";
import { encodeLeaseRevokeRequestToBytes } from "../../proto/gen/etcdserverpb.ts";
import type { KeyConsensus } from "../consensus.ts";
import type { Proposer } from "../propose/proposer.ts";

/**
 * Maximum revocations in flight. Enough that the disk limits the expiry rate (etcd: 1000 a second),
 * yet few enough to delay other requests by only about a millisecond.
 */
const REVOKING_MAX = 128;
/**
 * A revocation is not retried after these errors. Either the lease is already revoked, or the term
 * has ended and the next leader restarts all TTLs. If the first revocation is still in the log, a
 * second one could revoke a lease that was granted in between with the same id.
 */
const SETTLED: ReadonlySet<RequestError> = new Set(["leaseNotFound", "timeout"] as const);

export interface ExpiryOptions {
  readonly clock: Clock;
  readonly scheduler: Scheduler;
  readonly alarms: Alarms;
  readonly lessor: Lessor;
  readonly consensus: KeyConsensus;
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
   * Call often; it checks only the earliest expiry. After a promotion it also restarts the TTLs of
   * all leases, in steps.
   */
  tick(): void {
    const { lessor, clock, alarms, consensus } = this.#options;
    const nowMs = clock.monotonicMs();
    if (this.#isStopped) return;
    lessor.tick(nowMs);
    if (lessor.startMore()) this.#defer();
    if (lessor.nextExpiryMs > nowMs) return;
    // During a CORRUPT alarm revocations would be refused, again and again.
    if (alarms.active(AlarmType.corrupt)) return;
    const ids: bigint[] = [];
    lessor.takeExpired(nowMs, REVOKING_MAX - this.#revoking, ids);
    if (ids.length === 0) return;
    const ending = consensus.pendingRevocations();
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
    lessor.retry(id, clock.monotonicMs() + RETRY_MS.background);
  }

  readonly #more: Task = {
    step: () => {
      this.tick();
      return "done";
    },
  };
}
