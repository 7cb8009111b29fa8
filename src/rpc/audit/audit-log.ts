// One JSON line for each client call. docs/audit.md defines the format.

import { utcText } from "../../base/text.ts";
import type { Clock } from "../../platform/clock.ts";
import type { LogFile } from "../../platform/log-file.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import type { WatchCreateRequest } from "../../proto/gen/etcdserverpb.ts";
import { CODE_NAMES } from "../../wire/grpc/status.ts";
import type { Call, Interceptor } from "../call.ts";
import { WIRE_ERRORS, type WireError } from "../errors.ts";
import { isClientStreaming, type RpcMethod } from "../methods.ts";
import { type CallId, Code } from "../rpc.ts";
import { type AuditPlatform, AuditWriter, CHAR_BYTES } from "./audit-writer.ts";
import { type Fields, keyFields, truncate } from "./fields.ts";
import { PEER, summarizeRequest, summarizeResponse } from "./summaries.ts";

/** A summary up to this length is not charged: the front end's charge for the call bounds it. */
const SMALL_SUMMARY_CHARS = 256;
/** The part of the account for the summaries of calls in flight. The queue needs the rest. */
const IN_FLIGHT_FRACTION = 0.5;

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

/** What is known about a call in flight. */
interface Pending {
  /** JSON, so that it holds no reference to the request and has a known size. */
  readonly request: string | undefined;
  readonly chargedBytes: number;
  readonly isWrite: boolean;
  isAdmitted: boolean;
  response: Fields | null;
}

/** Records calls. It must be the last interceptor, so that `admit` means that the call runs. */
export class AuditLog implements Interceptor {
  readonly #clock: Clock;
  readonly #writer: AuditWriter;
  readonly #memory: MemoryAccount;
  readonly #pending = new Map<CallId, Pending>();

  constructor(platform: AuditPlatform, file: LogFile) {
    this.#clock = platform.clock;
    this.#writer = new AuditWriter(platform, file);
    this.#memory = platform.memory.account("audit");
  }

  received(call: Call, bytes: Uint8Array, start: number, end: number): WireError | null {
    const { method } = call;
    if (call.frontEnd!.isInProcess === true) return null;
    if (isRoutine(method) && method.path !== PEER) return null;
    const { isWrite, fields, isTruncated } = summarizeRequest(method, bytes, start, end);
    if (isRoutine(method) && !isWrite) return null;
    let request = fields && JSON.stringify(fields);
    let chargedBytes = 0;
    if (request !== undefined && request.length > SMALL_SUMMARY_CHARS) {
      const { heldBytes, capBytes } = this.#memory;
      if (heldBytes < capBytes * IN_FLIGHT_FRACTION) chargedBytes = request.length * CHAR_BYTES;
      else request = '{"truncated":true}';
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

  admit(call: Call): null {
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
    this.#record(call, JSON.stringify(fields), result);
  }

  ended(call: Call, code: Code, message: string): void {
    if (call.frontEnd!.isInProcess === true) return;
    const pending = this.#pending.get(call.id);
    const isUneventful = code === Code.ok || code === Code.canceled;
    if (pending === undefined && isRoutine(call.method) && isUneventful) return;
    this.#pending.delete(call.id);
    this.#memory.release(pending?.chargedBytes ?? 0);
    this.#record(call, pending?.request, {
      outcome: outcomeOf(pending, code, message),
      code: CODE_NAMES[code],
      error: code === Code.ok ? undefined : truncate(message),
      ...pending?.response,
    });
  }

  /** Writes the remaining records, within a time limit. Call it after the last call has ended. */
  close(): Promise<void> {
    return this.#writer.close();
  }

  #record({ caller, method }: Call, request: string | undefined, result: Fields): void {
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
    this.#writer.append(parts.join(""));
  }
}

/** Health checks, renewals and the watch stream itself are recorded only when they fail. */
function isRoutine(method: RpcMethod): boolean {
  return method.lane === "liveness" || isClientStreaming(method);
}

function outcomeOf(pending: Pending | undefined, code: Code, message: string): string {
  if (code === Code.ok) return "success";
  if (pending === undefined || !pending.isAdmitted) return "failure";
  // The request was carried out, but the client did not read all of the response.
  if (pending.response !== null) return "success";
  const isDefinite = DEFINITE_CODES.has(code) || message === WIRE_ERRORS.tooManyRequests.message;
  return pending.isWrite && !isDefinite ? "unknown" : "failure";
}
