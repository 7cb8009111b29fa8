// Traces calls with etcd's span names and attributes: a span for the call, and a child for each
// operation on keys or leases.
//
// Invariant: attributes are copied by name, so values and passwords cannot reach a collector.

import type { SpanAttributes, Tracer, TraceSpan } from "../platform/tracer.ts";
import type * as pb from "../proto/gen/etcdserverpb.ts";
import { ProtoError } from "../proto/wire.ts";
import { CODE_NAMES } from "../wire/grpc/status.ts";
import { TxnSummary } from "./audit/txn-summary.ts";
import type { Call, Interceptor } from "./call.ts";
import { isClientStreaming, type MethodPath, type RequestOf } from "./methods.ts";
import { type CallId, Code } from "./rpc.ts";

/** Longer keys are truncated. Kubernetes' longest keys have about 600 bytes. */
const KEY_BYTES_MAX = 1024;
/** Any client can ask for sampling, so calls beyond this many open spans are not traced. */
const TRACED_CALLS_MAX = 8192;

/** The codes that OpenTelemetry's conventions count as errors of the server. */
const SERVER_ERRORS: ReadonlySet<Code> = new Set([
  Code.unknown,
  Code.deadlineExceeded,
  Code.unimplemented,
  Code.internal,
  Code.unavailable,
  Code.dataLoss,
]);
const OP_TYPES = {
  requestPut: "put",
  requestRange: "range",
  requestDeleteRange: "delete_range",
  requestTxn: "txn",
};
const UTF8 = new TextDecoder();

type Operation = readonly [name: string, attributes: SpanAttributes];

const OPERATIONS: { readonly [Path in MethodPath]?: (request: RequestOf<Path>) => Operation } = {
  "etcdserverpb.KV/Range": (r) => ["range", rangeAttributes(r)],
  "etcdserverpb.KV/RangeStream": (r) => ["range_streaming", rangeAttributes(r)],
  "etcdserverpb.KV/Put": (r) => ["put", { key: text(r.key) }],
  "etcdserverpb.KV/DeleteRange": (r) => ["delete_range", bounds(r)],
  "etcdserverpb.KV/Compact": (r) => ["compact", { is_physical: r.physical, rev: r.revision }],
  "etcdserverpb.Lease/LeaseGrant": (r) => ["lease_grant", { id: leaseId(r.id), ttl: r.ttl }],
  "etcdserverpb.Lease/LeaseRevoke": (r) => ["lease_revoke", { id: leaseId(r.id) }],
  "etcdserverpb.Lease/LeaseKeepAlive": (r) => ["lease_renew", { id: leaseId(r.id) }],
};

/** The interceptor for `--enable-distributed-tracing`. It decodes only sampled requests. */
export class Tracing implements Interceptor {
  readonly #tracer: Tracer;
  readonly #traced = new Map<CallId, { readonly span: TraceSpan; child: TraceSpan | null }>();

  constructor(tracer: Tracer) {
    this.#tracer = tracer;
  }

  received({ id, method, frontEnd }: Call): null {
    if (frontEnd!.isInProcess || this.#traced.size >= TRACED_CALLS_MAX) return null;
    const span = this.#tracer.startCall(method.path, (name) => frontEnd!.metadata(id, name));
    if (span !== null) this.#traced.set(id, { span, child: null });
    return null;
  }

  admit(call: Call, bytes: Uint8Array, start: number, end: number): null {
    const traced = this.#traced.get(call.id);
    if (traced === undefined || isClientStreaming(call.method)) return null;
    traced.child = startOperation(traced.span, call, bytes.subarray(start, end));
    return null;
  }

  message(call: Call, bytes: Uint8Array, start: number, end: number): void {
    const traced = this.#traced.get(call.id);
    if (traced !== undefined) startOperation(traced.span, call, bytes.subarray(start, end))?.end();
  }

  watchAnswered(call: Call, request: pb.WatchCreateRequest, reason: string): void {
    const span = this.#traced.get(call.id)?.span.startChild("watch", {
      key: text(request.key),
      range_end: text(request.rangeEnd),
      start_rev: request.startRevision,
      progress_notify: request.progressNotify,
      prev_kv: request.prevKv,
      fragment: request.fragment,
    });
    span?.end({}, reason);
  }

  ended(call: Call, code: Code, message: string): void {
    const traced = this.#traced.get(call.id);
    if (traced === undefined) return;
    this.#traced.delete(call.id);
    const attributes = {
      "rpc.system.name": "grpc",
      "rpc.method": call.method.path,
      "rpc.response.status_code": canonicalName(code),
    };
    traced.child?.end();
    traced.span.end(attributes, SERVER_ERRORS.has(code) ? message : "");
  }
}

/** The name in gRPC's specification, such as `OUT_OF_RANGE`. Go spells one of them differently. */
function canonicalName(code: Code): string {
  if (code === Code.canceled) return "CANCELLED";
  return CODE_NAMES[code]!.replace(/(?<=[a-z])(?=[A-Z])/g, "_").toUpperCase();
}

function startOperation(parent: TraceSpan, { method }: Call, bytes: Uint8Array): TraceSpan | null {
  const path = method.path as MethodPath;
  try {
    if (path === "etcdserverpb.KV/Txn") return parent.startChild("txn", txnAttributes(bytes));
    const operation = OPERATIONS[path]?.(method.decode(bytes, 0, bytes.length) as never);
    return operation === undefined ? null : parent.startChild(...operation);
  } catch (error) {
    // The service reports a malformed request.
    if (error instanceof ProtoError) return null;
    throw error;
  }
}

function txnAttributes(bytes: Uint8Array): SpanAttributes {
  const { decoded, isWrite } = new TxnSummary(bytes, 0, bytes.length);
  const first = decoded.success.at(0)?.request;
  return {
    compare_first_key: text(decoded.compare.at(0)?.key),
    success_first_key: first?.case === "requestTxn" ? "" : text(first?.value.key),
    success_first_type: first === undefined ? "" : OP_TYPES[first.case],
    success_first_lease: first?.case === "requestPut" ? leaseId(first.value.lease) : 0,
    compare_len: decoded.compare.length,
    success_len: decoded.success.length,
    failure_len: decoded.failure.length,
    read_only: !isWrite,
  };
}

function rangeAttributes(r: pb.RangeRequest): SpanAttributes {
  return {
    ...bounds(r),
    rev: r.revision,
    limit: r.limit,
    count_only: r.countOnly,
    keys_only: r.keysOnly,
  };
}

function bounds({ key, rangeEnd }: pb.RangeRequest | pb.DeleteRangeRequest): SpanAttributes {
  return { range_begin: text(key), range_end: text(rangeEnd) };
}

function text(key: Uint8Array | undefined): string {
  return UTF8.decode(key?.subarray(0, KEY_BYTES_MAX));
}

/** The SDK has no 64-bit integers, so a large id becomes decimal text. */
function leaseId(id: bigint): number | string {
  return Number.isSafeInteger(Number(id)) ? Number(id) : String(id);
}
