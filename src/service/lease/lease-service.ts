import { RequestField } from "../../proto/log-request.ts";
import type { StepOutcome } from "../../platform/sched/scheduler.ts";
import { LEASE_GRANT_BYTES, refusedByAlarm } from "../../state/kv/gate.ts";
import type { Quota } from "../../state/apply/quota.ts";
import type { RequestError } from "../../state/kv/errors.ts";
import { ByteWriter } from "../../base/byte-writer.ts";
import { newLeaseId, splitLeaseId } from "../../state/lease/lease-id.ts";
import { NO_SLOT } from "../../state/lease/lease-table.ts";
import type { Alarms } from "../../state/membership/alarms.ts";
import type { Lessor } from "../../state/lease/lessor.ts";
import {
  decodeLeaseGrantRequest,
  decodeLeaseLeasesRequest,
  decodeLeaseRevokeRequest,
  decodeLeaseTimeToLiveRequest,
  encodeLeaseGrantRequestToBytes,
  encodeLeaseRevokeRequestToBytes,
  type LeaseTimeToLiveRequest,
} from "../../proto/gen/etcdserverpb.ts";
import type { KeyConsensus } from "../consensus.ts";
import { WIRE_ERRORS, type WireError } from "../../rpc/errors.ts";
import type { NoSpaceAlarm } from "../maintenance/no-space-alarm.ts";
import type { Proposer } from "../propose/proposer.ts";
import type { RangeContext } from "../range/range-service.ts";
import type { PendingReads } from "../reads.ts";
import { type CallId, Code, ownerOf } from "../../rpc/rpc.ts";
import { LeaseTag, writeIdField, writeNumberField } from "./lease-fields.ts";
import type { KeeperFailure, LeaseKeeper } from "./lease-keeper.ts";
import type { LeaseLists } from "./lease-lists.ts";
import type { AccessControl } from "../auth/access-control.ts";

/** The TTL that is answered for a lease that does not exist. */
const TTL_UNKNOWN = -1;
/** The TTL that etcd reports while there is no primary lessor: 2^63 ns. */
const TTL_FOREVER_S = 9_223_372_036;
/**
 * Read-only users get leases while the quota and the memory limit have this much for each existing
 * lease. A lease takes at most a sixteenth of it, in the database and in memory.
 */
export const LIMIT_BYTES_PER_LEASE = 2048;
const TOO_MANY_LEASES: WireError = {
  code: Code.resourceExhausted,
  message:
    "skein: too many leases exist for a read-only user; revoke some, or grant write permission",
};

export interface LeaseServiceOptions extends RangeContext {
  readonly alarms: Alarms;
  readonly lessor: Lessor;
  readonly consensus: KeyConsensus;
  readonly proposer: Proposer;
  readonly reads: PendingReads<"keys">;
  readonly access: AccessControl;
  readonly quota: Quota;
  readonly memoryLimitBytes: number;
  readonly noSpace: NoSpaceAlarm;
  readonly lists: LeaseLists;
  readonly keeper: LeaseKeeper;
}

/** The unary methods of the Lease service. */
export class LeaseService {
  readonly #options: LeaseServiceOptions;
  readonly #out = new ByteWriter();
  readonly #id = newLeaseId();
  /** LeaseLeases calls whose authorization is in progress. */
  readonly #authorizing = new Set<CallId>();

  constructor(options: LeaseServiceOptions) {
    this.#options = options;
  }

  grant(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const request = decodeLeaseGrantRequest(bytes, start, end);
    const { lessor, quota, noSpace, proposer, sink } = this.#options;
    const refusal = this.#checkGrantee(callId);
    if (refusal !== null) return sink.finish(callId, refusal.code, refusal.message);
    if (!quota.admits(LEASE_GRANT_BYTES)) {
      noSpace.refuse((error) => this.#fail(callId, error));
      return;
    }
    // The entry has the raised TTL, because the leader's minimum may be lower than this member's.
    const ttl = Math.max(request.ttl, lessor.ttlMinSeconds);
    if (request.id !== 0n && ttl === request.ttl) {
      proposer.propose(RequestField.leaseGrant, bytes, { start, end }, callId);
      return;
    }
    const id = request.id === 0n ? proposer.newLeaseId() : request.id;
    const own = encodeLeaseGrantRequestToBytes({ ttl, id });
    proposer.propose(RequestField.leaseGrant, own, { start: 0, end: own.length }, callId);
  }

  /** Keeps read-only users from filling the quota or memory. Leases have no owner, so all count. */
  #checkGrantee(callId: CallId): WireError | null {
    const { access, lessor, quota, memoryLimitBytes } = this.#options;
    const user = access.proposerOf(callId);
    if ("code" in user) return user;
    if (!access.isReadOnly(user)) return null;
    if (!quota.admits(LEASE_GRANT_BYTES)) return WIRE_ERRORS.noSpace;
    const quotaBytes = quota.configuredBytes < 0 ? Infinity : quota.configuredBytes;
    const leasesMax = Math.min(quotaBytes, memoryLimitBytes) / LIMIT_BYTES_PER_LEASE;
    return lessor.size < leasesMax ? null : TOO_MANY_LEASES;
  }

  /**
   * A revocation in the log delays the expiry of its lease, so one that would be refused at apply
   * is not proposed. The refusal waits for a read index, because this member may be behind.
   */
  revoke(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const { access, alarms, consensus, proposer, reads, sink } = this.#options;
    const value = decodeLeaseRevokeRequest(bytes, start, end);
    const request = { case: "leaseRevoke", value } as const;
    const run = (): void => {
      const refusal = access.check(callId, request);
      // At apply, an alarm would come before the permissions.
      const alarm = refusedByAlarm(alarms, "leaseRevoke", 0);
      if (alarm !== null && refusal === WIRE_ERRORS.permissionDenied)
        return this.#fail(callId, alarm);
      if (refusal !== null) return sink.finish(callId, refusal.code, refusal.message);
      const entry = encodeLeaseRevokeRequestToBytes(value);
      proposer.propose(RequestField.leaseRevoke, entry, { start: 0, end: entry.length }, callId);
    };
    if (consensus.readNow() || access.verdict(callId, request) === null) run();
    else reads.add(run, () => this.#fail(callId, "timeout"), callId);
  }

  /** Waits until everything committed is applied, as the lease may just have been granted. */
  timeToLive(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const request = decodeLeaseTimeToLiveRequest(bytes, start, end);
    const { consensus, reads } = this.#options;
    const run = (): void => this.#timeToLive(callId, request);
    if (consensus.readNow()) run();
    else reads.add(run, () => this.#fail(callId, this.#lateError()), callId);
  }

  #lateError(): RequestError {
    return this.#options.consensus.hasLeader() ? "appliedTimeout" : "noLeader";
  }

  /** Answered from local state, which may be behind the leader's (as in etcd). */
  leases(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    decodeLeaseLeasesRequest(bytes, start, end);
    const { access, lists, scheduler, sink } = this.#options;
    const check = access.checkAllLeases(callId);
    const step = (): StepOutcome => {
      if (!this.#authorizing.has(callId)) return "done";
      const next = check.next();
      if (next.done !== true) return "again";
      this.#authorizing.delete(callId);
      if (next.value === null) lists.leases(callId, this.#begin());
      else sink.finish(callId, next.value.code, next.value.message);
      return "done";
    };
    this.#authorizing.add(callId);
    if (step() === "again") scheduler.add({ step }, "background", ownerOf(sink.caller(callId)));
  }

  /** Ends the work for a cancelled LeaseLeases call. */
  cancel(callId: CallId): void {
    this.#authorizing.delete(callId);
    this.#options.lists.cancel(callId);
  }

  #timeToLive(callId: CallId, request: LeaseTimeToLiveRequest): void {
    const { lessor, clock, keeper, sink } = this.#options;
    const { id } = request;
    const slot = lessor.find(id);
    if (slot === NO_SLOT) this.#answerUnknown(callId, id);
    else if (lessor.isPrimary) {
      const leftS = lessor.secondsLeft(slot, clock.monotonicMs());
      this.#answerTimeToLive(callId, request, slot, leftS);
    } else {
      // This member has everything except the remaining time.
      const done = (result: number | KeeperFailure): void => {
        if (result === "timeout" || result === "noLeader") this.#fail(callId, result);
        // A lagging member may still have the lease.
        else if (result === "not found") this.#answerUnknown(callId, id);
        else if (result === "again") this.#timeToLive(callId, request);
        else if (lessor.find(id) === slot) this.#answerTimeToLive(callId, request, slot, result);
        else this.#timeToLive(callId, request);
      };
      keeper.secondsLeft(id, done, ownerOf(sink.caller(callId)));
    }
  }

  #answerUnknown(callId: CallId, id: bigint): void {
    const out = this.#begin();
    splitLeaseId(id, this.#id);
    writeIdField(out, LeaseTag.id, this.#id.high, this.#id.low);
    writeNumberField(out, LeaseTag.ttl, TTL_UNKNOWN);
    this.#options.access.waive(callId);
    this.#options.sink.reply(callId, out.bytes, 0, out.length);
  }

  #answerTimeToLive(
    callId: CallId,
    { id, keys }: LeaseTimeToLiveRequest,
    slot: number,
    leftS: number,
  ): void {
    const { lessor, lists, sink, access } = this.#options;
    const refusal = keys ? access.check(callId, { case: "leaseKeys", value: { id } }) : null;
    if (refusal !== null) return sink.finish(callId, refusal.code, refusal.message);
    const out = this.#begin();
    splitLeaseId(id, this.#id);
    writeIdField(out, LeaseTag.id, this.#id.high, this.#id.low);
    writeNumberField(out, LeaseTag.ttl, Math.min(TTL_FOREVER_S, leftS));
    writeNumberField(out, LeaseTag.grantedTtl, lessor.ttlOf(slot));
    if (keys) return lists.keys(callId, out, slot, access.readableKeys(callId));
    access.waive(callId);
    sink.reply(callId, out.bytes, 0, out.length);
  }

  #begin(): ByteWriter {
    const { header, store } = this.#options;
    const out = this.#out;
    out.reset();
    header.write(out, store.currentRevision);
    return out;
  }

  #fail(callId: CallId, error: RequestError): void {
    const { code, message } = WIRE_ERRORS[error];
    this.#options.sink.finish(callId, code, message);
  }
}
