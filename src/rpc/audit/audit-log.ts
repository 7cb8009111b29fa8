// One JSON line for each client call. docs/guides/audit.md explains the format, except for:
//
//   time           when the record was made, in UTC; for most calls, that is their end
//   address        the address and port of the client, or `@` for a unix socket
//   method         the gRPC method, also for gateway calls
//   revision       from the header of a unary response, or the one at which a watch was created
//   lease, member  the id of a new lease or member
//
// A batch from a standby has the method `skeinpb.Federation/Peer`, and a standby that connects has
// `request.join`. Other calls between clusters, and `Shards/Routes`, are recorded only if they
// fail. Only a caller with the root role can name users in `request.forwarded`. While
// authentication is disabled, each forwarded `user` is null.

import { utcText } from "../../base/text.ts";
import type { Clock } from "../../platform/clock.ts";
import type { LogFile } from "../../platform/log-file.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import type { WatchCreateRequest } from "../../proto/gen/etcdserverpb.ts";
import { isErrorNamed } from "../../wire/grpc/error-names.ts";
import { CODE_NAMES } from "../../wire/grpc/status.ts";
import type { Call, Interceptor } from "../call.ts";
import type { WireError } from "../errors.ts";
import { isClientStreaming, type RpcMethod } from "../methods.ts";
import { type CallId, Code } from "../rpc.ts";
import { type AuditPlatform, AuditWriter, CHAR_BYTES } from "./audit-writer.ts";
import { type Fields, keyFields, truncate } from "./fields.ts";
import { withoutUsers } from "./peer-summary.ts";
import { RefusalQuota } from "./refusal-quota.ts";
import { PEER, summarizeRequest, summarizeResponse } from "./summaries.ts";

/** A summary up to this length is not charged: the front end's charge for the call bounds it. */
const SMALL_SUMMARY_CHARS = 256;
/** The part of the account for the summaries of calls in flight. The queue needs the rest. */
const IN_FLIGHT_FRACTION = 0.5;
/** With authentication, a larger request is decoded only once the service has admitted its call. */
const EARLY_REQUEST_BYTES = 1024;
/** The daily quota for the records of refusals, as a part of one file. */
const REFUSALS_FRACTION = 0.1;
/** The least file size that counts for that quota. It also applies to a file without rotation. */
const FILE_BYTES = { min: 64 * 1024, unrotated: 100 * 1024 * 1024 };
const TRUNCATED = '{"truncated":true}';

/**
 * Codes that prove that a write had no effect. ResourceExhausted does not: the write that exceeds
 * the quota is applied, and so is a transaction whose response is too large.
 */
const DEFINITE_CODES: ReadonlySet<Code> = new Set([
  Code.invalidArgument,
  Code.notFound,
  Code.permissionDenied,
  Code.failedPrecondition,
  Code.outOfRange,
  Code.unimplemented,
  Code.unauthenticated,
]);

/** If such a transaction ran, a client could hide any read or write behind padding. */
const TXN_TOO_LARGE: WireError = {
  code: Code.invalidArgument,
  message: "skein: transaction is too large for the audit log; split it into smaller ones",
};

/**
 * With authentication, a quota limits the records of refusals, and ordinary records without a user.
 * Essential records are those of logins, and of calls that began while authentication was disabled.
 */
type RecordKind = "essential" | "ordinary" | "refusal";

/** What is known about a call in flight. */
interface Pending {
  /** JSON, so that it holds no reference to the request and has a known size. */
  readonly request: string | undefined;
  readonly chargedBytes: number;
  readonly isWrite: boolean;
  isAdmitted: boolean;
  response: Fields | null;
}

/** Stands for a request that is not summarized yet. */
const POSTPONED: Pending = Object.freeze({
  request: TRUNCATED,
  chargedBytes: 0,
  isWrite: false,
  isAdmitted: false,
  response: null,
});

export interface AuditOptions {
  /** The size at which the file is rotated; 0 is never. */
  readonly fileBytes: number;
  readonly isAuthEnabled: () => boolean;
}

/** Records calls. It must be the last interceptor, so that `admit` means that the call runs. */
export class AuditLog implements Interceptor {
  readonly #clock: Clock;
  readonly #writer: AuditWriter;
  readonly #memory: MemoryAccount;
  readonly #pending = new Map<CallId, Pending>();
  readonly #isAuthEnabled: () => boolean;
  readonly #quota: RefusalQuota;

  constructor(platform: AuditPlatform, file: LogFile, { fileBytes, isAuthEnabled }: AuditOptions) {
    this.#clock = platform.clock;
    this.#writer = new AuditWriter(platform, file);
    this.#memory = platform.memory.account("audit");
    this.#isAuthEnabled = isAuthEnabled;
    const quotaBytes =
      Math.max(fileBytes || FILE_BYTES.unrotated, FILE_BYTES.min) * REFUSALS_FRACTION;
    this.#quota = new RefusalQuota(this.#clock, quotaBytes, (user, omitted) => {
      const line = { time: utcText(this.#clock.wallMs()), user: user && truncate(user), omitted };
      this.#writer.append(`${JSON.stringify(line)}\n`);
    });
  }

  received(call: Call, bytes: Uint8Array, start: number, end: number): WireError | null {
    const { method } = call;
    if (call.frontEnd!.isInProcess === true) return null;
    if (isRoutine(method) && method.path !== PEER) return null;
    // A request of another cluster speaks for other users, so its caller must be verified first.
    const isEarly = end - start <= EARLY_REQUEST_BYTES && method.path !== PEER;
    if (isEarly || !this.#isAuthEnabled()) return this.#summarize(call, bytes, start, end);
    this.#pending.set(call.id, POSTPONED);
    return null;
  }

  #summarize(call: Call, bytes: Uint8Array, start: number, end: number): WireError | null {
    const { method } = call;
    const { isWrite, fields, isTruncated } = summarizeRequest(method, bytes, start, end);
    if (isRoutine(method) && !isWrite) return null;
    const isHearsay = method.path === PEER && call.caller.user === null;
    let request = fields && JSON.stringify(isHearsay ? withoutUsers(fields) : fields);
    let chargedBytes = 0;
    if (request !== undefined && request.length > SMALL_SUMMARY_CHARS) {
      const { heldBytes, capBytes } = this.#memory;
      if (heldBytes < capBytes * IN_FLIGHT_FRACTION) chargedBytes = request.length * CHAR_BYTES;
      else request = TRUNCATED;
    }
    this.#memory.take(chargedBytes);
    this.#pending.set(call.id, {
      request,
      chargedBytes,
      isWrite,
      isAdmitted: false,
      response: null,
    });
    return isTruncated === true ? TXN_TOO_LARGE : null;
  }

  admit(call: Call, bytes: Uint8Array, start: number, end: number): WireError | null {
    const isPostponed = this.#pending.get(call.id) === POSTPONED;
    const hasNoUser = call.caller.user === null && call.caller.credential !== undefined;
    if (isPostponed && hasNoUser && call.method.name === "Txn") {
      // Listing its operations would take milliseconds, and it is about to be refused.
      this.#pending.set(call.id, { ...POSTPONED, isWrite: true });
    } else if (isPostponed) {
      this.#pending.delete(call.id);
      const refusal = this.#summarize(call, bytes, start, end);
      if (refusal !== null) return refusal;
    }
    const pending = this.#pending.get(call.id);
    if (pending === undefined) return null;
    pending.isAdmitted = true;
    // A stream reveals data long before it ends.
    if (call.method.kind !== "unary") this.#record(call, pending.request, { outcome: "started" });
    return null;
  }

  replying(call: Call, bytes: Uint8Array, start: number, end: number): void {
    const pending = this.#pending.get(call.id);
    if (pending !== undefined) pending.response = summarizeResponse(call.method, bytes, start, end);
  }

  watchAnswered(call: Call, request: WatchCreateRequest, reason: string, revision: number): void {
    const fields = { ...keyFields(request), revision: request.startRevision || undefined };
    const result =
      reason === ""
        ? { outcome: "success", revision }
        : { outcome: "failure", error: truncate(reason) };
    this.#record(call, JSON.stringify(fields), result, reason === "" ? "ordinary" : "refusal");
  }

  ended(call: Call, code: Code, message: string): void {
    if (call.frontEnd!.isInProcess === true) return;
    const pending = this.#pending.get(call.id);
    const isUneventful = code === Code.ok || code === Code.canceled;
    if (pending === undefined && isRoutine(call.method) && isUneventful) return;
    this.#pending.delete(call.id);
    this.#memory.release(pending?.chargedBytes ?? 0);
    const result = {
      outcome: outcomeOf(pending, code, message),
      code: CODE_NAMES[code],
      error: code === Code.ok ? undefined : truncate(message),
      ...pending?.response,
    };
    this.#record(call, pending?.request, result, kindOf(call, pending, code));
  }

  /** Writes the remaining records, within a time limit. Call it after the last call has ended. */
  close(): Promise<void> {
    this.#quota.report();
    return this.#writer.close();
  }

  #record(
    { caller, method }: Call,
    summary: string | undefined,
    result: Fields,
    kind: RecordKind = "ordinary",
  ): void {
    const isAnonymous = caller.user === null;
    const isLimited =
      (kind === "refusal" || (kind === "ordinary" && isAnonymous)) && this.#isAuthEnabled();
    const isLong = summary !== undefined && summary.length > SMALL_SUMMARY_CHARS;
    const request = isLimited && isAnonymous && isLong ? TRUNCATED : summary;
    const head = JSON.stringify({
      time: utcText(this.#clock.wallMs()),
      user: caller.user && truncate(caller.user),
      address: caller.address,
      certificate: caller.tlsIdentity === null ? undefined : truncate(caller.tlsIdentity),
      method: method.path,
      ...result,
    });
    const parts =
      request === undefined ? [head, "\n"] : [head.slice(0, -1), ',"request":', request, "}\n"];
    // `join` makes one flat string, which takes no more memory than the writer counts.
    const line = parts.join("");
    if (!isLimited || this.#quota.admits(caller.user, Buffer.byteLength(line)))
      this.#writer.append(line);
  }
}

/** Health checks, renewals and the watch stream itself are recorded only when they fail. */
function isRoutine(method: RpcMethod): boolean {
  return method.lane === "liveness" || isClientStreaming(method);
}

function kindOf({ method, caller }: Call, pending: Pending | undefined, code: Code): RecordKind {
  if (pending?.isAdmitted !== true) return "refusal";
  if (DEFINITE_CODES.has(code) && pending.response === null) return "refusal";
  const isEssential = method.access === "none" ? code === Code.ok : caller.credential === undefined;
  return isEssential ? "essential" : "ordinary";
}

function outcomeOf(pending: Pending | undefined, code: Code, message: string): string {
  if (code === Code.ok) return "success";
  if (pending === undefined || !pending.isAdmitted) return "failure";
  // The request was carried out, but the client did not read all of the response.
  if (pending.response !== null) return "success";
  const isDefinite =
    DEFINITE_CODES.has(code) ||
    isErrorNamed({ message }, "RequestTooManyRequests", "PrefixQuotaExceeded");
  return pending.isWrite && !isDefinite ? "unknown" : "failure";
}
