import { AlarmType, type Alarms } from "../membership/alarms.ts";
import type { InternalRaftRequest, RequestOp, TxnRequest } from "../../proto/gen/etcdserverpb.ts";
import type { RequestError } from "./errors.ts";

/** What a put costs beyond its key and value, by etcd's estimate. */
const PUT_OVERHEAD_BYTES = 256;
/** What granting a lease costs, by the same estimate. */
export const LEASE_GRANT_BYTES = 64;

/** The request in a log entry. */
export type Request = NonNullable<InternalRaftRequest["request"]>;

/** Estimated bytes that a put adds. */
export function putCost(keyBytes: number, valueBytes: number): number {
  return PUT_OVERHEAD_BYTES + keyBytes + valueBytes;
}

/**
 * Maximum nesting depth of a client's transaction, which prevents a stack overflow. It is far above
 * what the default `--max-txn-ops` allows. An entry that an etcd member has logged can be deeper.
 */
export const TXN_NESTING_MAX = 1000;

/**
 * Bounds the recursion of `txnCost`. A transaction with more levels is a `LongTxn`, whose cost
 * comes from `prescanTxn`: a level takes six of the `SHORT_TXN_BYTES`, apart from the innermost 32.
 */
const COST_LEVELS_MAX = 1400;

/** Estimated bytes that a transaction adds: the costlier branch, including nested transactions. */
export function txnCost(request: TxnRequest): number {
  return nestedCost(request, COST_LEVELS_MAX);
}

function nestedCost(request: TxnRequest, levels: number): number {
  if (levels === 0) return 0;
  return Math.max(opsCost(request.success, levels), opsCost(request.failure, levels));
}

function opsCost(ops: readonly RequestOp[], levels: number): number {
  let cost = 0;
  for (const { request } of ops) {
    if (request?.case === "requestPut") {
      cost += putCost(request.value.key.length, request.value.value.length);
    } else if (request?.case === "requestTxn") {
      cost += nestedCost(request.value, levels - 1);
    }
  }
  return cost;
}

/** Estimated bytes that a request adds; 0 for requests that are exempt from the quota. */
export function requestCost(request: Request): number {
  switch (request.case) {
    case "put":
      return putCost(request.value.key.length, request.value.value.length);
    case "txn":
      return txnCost(request.value);
    case "leaseGrant":
      return LEASE_GRANT_BYTES;
    default:
      return 0;
  }
}

/**
 * Returns the error if an active alarm forbids the request, like etcd's corrupt and capped
 * appliers. Alarms are replicated, so all members reach the same decision.
 */
export function refusedByAlarm(
  alarms: Alarms,
  kind: Request["case"],
  cost: number,
): RequestError | null {
  if (alarms.active(AlarmType.corrupt) && REFUSED_WHEN_CORRUPT.has(kind)) return "corrupt";
  if (alarms.active(AlarmType.noSpace) && cost > 0) return "noSpace";
  return null;
}

/** Requests that read or change keys; those about alarms, users, roles and members are allowed. */
const REFUSED_WHEN_CORRUPT: ReadonlySet<Request["case"]> = new Set([
  "put",
  "range",
  "deleteRange",
  "txn",
  "compaction",
  "leaseGrant",
  "leaseRevoke",
] as const);
