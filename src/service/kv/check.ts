import type { Sliced } from "../../base/sliced.ts";
import type { RequestError } from "../../state/kv/errors.ts";
import { TXN_NESTING_MAX } from "../../state/kv/gate.ts";
import type {
  Compare,
  DeleteRangeRequest,
  PutRequest,
  RangeRequest,
  RequestOp,
  TxnRequest,
} from "../../proto/gen/etcdserverpb.ts";
import type { LongTxn } from "../../state/kv/txn/long-txn.ts";
import { hasOverlap, hasOverlapInSteps } from "./overlap.ts";

const SORT_ORDER_MAX = 2;
const SORT_TARGET_MAX = 4;

/** Validates a range in etcd's order. Returns the first error, or null. */
export function checkRange(request: RangeRequest): RequestError | null {
  if (request.key.length === 0) return "emptyKey";
  const { sortOrder, sortTarget } = request;
  if (sortOrder < 0 || sortOrder > SORT_ORDER_MAX) return "invalidSortOption";
  if (sortTarget < 0 || sortTarget > SORT_TARGET_MAX) return "invalidSortOption";
  return null;
}

/** Validates a put. Returns the first error, or null. */
export function checkPut(request: PutRequest): RequestError | null {
  if (request.key.length === 0) return "emptyKey";
  if (request.ignoreValue && request.value.length > 0) return "valueProvided";
  if (request.ignoreLease && request.lease !== 0n) return "leaseProvided";
  return null;
}

/** Validates a delete. Returns the error, or null. */
export function checkDeleteRange(request: DeleteRangeRequest): RequestError | null {
  return request.key.length === 0 ? "emptyKey" : null;
}

/**
 * Validates a transaction: operation counts, then keys, then overlaps. `opsMax` is `--max-txn-ops`.
 */
export function checkTxn(request: TxnRequest, opsMax: number): RequestError | null {
  return (
    checkTxnOps(request, { opsMax, levels: TXN_NESTING_MAX }) ??
    (hasOverlap(request.success) || hasOverlap(request.failure) ? "duplicateKey" : null)
  );
}

/** As `checkTxn`, in steps, for a long transaction that is decoded level by level. */
export function* checkLongTxn(txn: LongTxn, opsMax: number): Sliced<RequestError | null> {
  const error = yield* checkLevel(txn, { opsMax, levels: TXN_NESTING_MAX });
  if (error !== null) return error;
  yield* txn.open();
  const overlaps =
    (yield* hasOverlapInSteps(txn.success, txn.counter)) ||
    (yield* hasOverlapInSteps(txn.failure, txn.counter));
  txn.close();
  return overlaps ? "duplicateKey" : null;
}

function* checkLevel(txn: LongTxn, allowance: Allowance): Sliced<RequestError | null> {
  const ops = yield* txn.longestList();
  if (ops > allowance.opsMax || allowance.levels === 0) return "tooManyOps";
  yield* txn.open();
  const nested = { opsMax: allowance.opsMax - ops, levels: allowance.levels - 1 };
  const error =
    checkCompares(txn.compare) ??
    (yield* checkOpsInSteps(txn.success, txn, nested)) ??
    (yield* checkOpsInSteps(txn.failure, txn, nested));
  txn.close();
  return error;
}

function* checkOpsInSteps(
  ops: readonly RequestOp[],
  { counter }: LongTxn,
  nested: Allowance,
): Sliced<RequestError | null> {
  for (const op of ops) {
    const inner = op.request?.case === "requestTxn" ? op.request.value : null;
    // The nested transactions of a long transaction are also decoded lazily.
    const error =
      inner === null ? checkOp(op, nested) : yield* checkLevel(inner as LongTxn, nested);
    if (error !== null) return error;
    if (counter.isDue()) yield;
  }
  return null;
}

/** The limits that remain at one nesting level. */
interface Allowance {
  readonly opsMax: number;
  readonly levels: number;
}

/** A nested transaction's operation limit is its parent's limit minus the parent's longest list. */
function checkTxnOps(request: TxnRequest, allowance: Allowance): RequestError | null {
  const { compare, success, failure } = request;
  const ops = Math.max(compare.length, success.length, failure.length);
  if (ops > allowance.opsMax || allowance.levels === 0) return "tooManyOps";
  const nested = { opsMax: allowance.opsMax - ops, levels: allowance.levels - 1 };
  return checkCompares(compare) ?? checkOps(success, nested) ?? checkOps(failure, nested);
}

function checkCompares(compares: readonly Compare[]): RequestError | null {
  return compares.some(({ key }) => key.length === 0) ? "emptyKey" : null;
}

function checkOps(ops: readonly RequestOp[], nested: Allowance): RequestError | null {
  for (const op of ops) {
    const error = checkOp(op, nested);
    if (error !== null) return error;
  }
  return null;
}

function checkOp(op: RequestOp, nested: Allowance): RequestError | null {
  const { request } = op;
  switch (request?.case) {
    case "requestRange":
      return checkRange(request.value);
    case "requestPut":
      return checkPut(request.value);
    case "requestDeleteRange":
      return checkDeleteRange(request.value);
    case "requestTxn":
      return checkTxnOps(request.value, nested);
    case undefined:
      // etcd's answer to an operation without a request in it.
      return "keyNotFound";
  }
}
