/**
 * Keeps requests out of the log that apply would refuse for their user. The client gets the error
 * that etcd gives it after applying the entry.
 */
import type { Sliced } from "../../base/sliced.ts";
import type { ByteSpan } from "../../base/span.ts";
import { sizeRequestHeader, type TxnRequest } from "../../proto/gen/etcdserverpb.ts";
import type { Call, Wait } from "../../rpc/call.ts";
import type { Dispatcher } from "../../rpc/dispatcher.ts";
import { WIRE_ERRORS, type WireError } from "../../rpc/errors.ts";
import type { CallId } from "../../rpc/rpc.ts";
import { ANONYMOUS, type AuthInfo } from "../../state/auth/auth-store.ts";
import type { Authorizer } from "../../state/kv/authorizer.ts";
import type { RequestError } from "../../state/kv/errors.ts";
import { refusedByAlarm, type Request, requestCost } from "../../state/kv/gate.ts";
import { isLongTxn, LongTxn } from "../../state/kv/txn/long-txn.ts";
import type { Alarms } from "../../state/membership/alarms.ts";
import type { KeyConsensus } from "../consensus.ts";
import type { PendingReads } from "../reads.ts";
import type { AccessControl } from "./access-control.ts";

/** What a log entry adds to a large request, besides the user. */
const ENTRY_OVERHEAD_BYTES = 17;
/** The writes of keys and leases that `AccessControl.admit` can refuse. */
const ADMITTED_WRITES: ReadonlySet<string> = new Set(["Compact", "LeaseGrant", "LeaseRevoke"]);

/** The size of a large request's log entry, which --max-request-bytes limits. */
export function entryBytes(requestBytes: number, user: AuthInfo): number {
  return ENTRY_OVERHEAD_BYTES + requestBytes + sizeRequestHeader({ ...user, id: 0n });
}

export interface WriteGateOptions {
  readonly dispatcher: Dispatcher;
  readonly access: AccessControl;
  readonly authorizer: Authorizer;
  readonly alarms: Alarms;
  readonly consensus: KeyConsensus;
  readonly reads: PendingReads<"keys">;
  readonly maxRequestBytes: number;
}

/** Invariant: a denial rests on a state with every change that was acknowledged before the call. */
export class WriteGate {
  readonly #options: WriteGateOptions;

  constructor(options: WriteGateOptions) {
    this.#options = options;
  }

  /**
   * Applies `AccessControl.admit`. Also refuses a transaction of very many fields without decoding
   * it, if the call has no user.
   */
  admit(call: Call, bytes: Uint8Array, start: number, end: number): WireError | Wait | null {
    const { access } = this.#options;
    if (!access.isEnabled) return null;
    const refusal = this.#catchUpIfDenied(call) ?? access.admit(call, bytes, start, end);
    if (refusal !== null || call.caller.user !== null) return refusal;
    if (call.method.path !== "etcdserverpb.KV/Txn" || !isLongTxn(bytes, start, end)) return null;
    const early = this.earlyErrorOf(call.id, end - start);
    return access.refuse(early) ?? this.#catchUp(call) ?? access.refuse("userEmpty");
  }

  /** True for root, and for every caller while authentication is disabled. */
  isUnrestricted(callId: CallId): boolean {
    const { access, authorizer } = this.#options;
    const user = access.authenticator.identify(callId);
    return typeof user !== "string" && authorizer.checkRoot(user) === null;
  }

  /** True if authentication is enabled, and the call has neither a token nor a certificate. */
  isAnonymous(callId: CallId): boolean {
    const { access } = this.#options;
    return access.isEnabled && access.authenticator.identify(callId) === ANONYMOUS;
  }

  /** The error for a request that this member's state does not permit, or null. */
  denialOf(callId: CallId, request: Request): RequestError | null {
    const { access, authorizer, alarms } = this.#options;
    const user = access.authenticator.identify(callId);
    if (typeof user === "string") return user;
    const verdict = access.record(callId, authorizer.check(user, request));
    return verdict && (refusedByAlarm(alarms, request.case, requestCost(request)) ?? verdict);
  }

  /** Like `denialOf`, for a validated transaction of any length, whose `txnCost` is `cost`. */
  *denialOfTxn(callId: CallId, txn: TxnRequest, cost: number): Sliced<RequestError | null> {
    if (!(txn instanceof LongTxn)) return this.denialOf(callId, { case: "txn", value: txn });
    const { access, authorizer, alarms } = this.#options;
    const user = access.authenticator.identify(callId);
    if (typeof user === "string") return user;
    const verdict = access.record(callId, yield* authorizer.checkLongTxn(user, txn));
    return verdict && (refusedByAlarm(alarms, "txn", cost) ?? verdict);
  }

  /** The errors that etcd reports before it proposes: a bad token, or a request above the limit. */
  earlyErrorOf(callId: CallId, requestBytes: number): RequestError | null {
    const { access, maxRequestBytes } = this.#options;
    const user = access.authenticator.identify(callId);
    if (typeof user === "string") return user;
    return entryBytes(requestBytes, user) > maxRequestBytes ? "requestTooLarge" : null;
  }

  /** Ends a call with its denial, unless `postpones` applies. */
  refuse(callId: CallId, denial: RequestError, request: ByteSpan): void {
    const { access, dispatcher } = this.#options;
    const early = this.earlyErrorOf(callId, request.end - request.start);
    if (early === null && this.postpones(callId, request)) return;
    const { code, message } = access.refuseCall(callId, early ?? denial);
    dispatcher.sink.finish(callId, code, message);
  }

  /** True if this member may be behind. The handler then gets the call again after a read index. */
  postpones(callId: CallId, request: ByteSpan): boolean {
    const { dispatcher } = this.#options;
    const call = dispatcher.calls.find(callId);
    const wait = call && this.#catchUp(call);
    if (wait !== null) dispatcher.repeat(call!, request, wait);
    return wait !== null;
  }

  #catchUpIfDenied(call: Call): Wait | null {
    const { id, method } = call;
    if (!ADMITTED_WRITES.has(method.name)) return null;
    const wait = this.#options.access.authenticator.authenticate(call);
    if (wait !== null) return wait;
    const isDenied = method.access === "root" ? !this.isUnrestricted(id) : this.isAnonymous(id);
    return isDenied ? this.#catchUp(call) : null;
  }

  #catchUp({ id, hasReadIndex }: Call): Wait | null {
    const { consensus, reads, dispatcher } = this.#options;
    const { calls } = dispatcher;
    if (hasReadIndex || consensus.readNow()) return null;
    return (resume) => {
      const run = (): void => {
        const call = calls.find(id);
        if (call !== null) call.hasReadIndex = true;
        resume();
      };
      reads.add(run, () => calls.abort(id, WIRE_ERRORS.timeout), id);
      return () => reads.cancel(id);
    };
  }
}
