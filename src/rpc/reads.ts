// Answers "is this call a read?", from the column `effect` of the method table.

import {
  AlarmRequestAlarmAction,
  type RequestOp,
  type TxnRequest,
} from "../proto/gen/etcdserverpb.ts";
import { SKEIN_READ_REQUESTS } from "./method-table/skein-methods.ts";
import {
  methodIdOf,
  type MethodPath,
  METHODS,
  type PathWith,
  type RequestOf,
  type RpcMethod,
} from "./methods.ts";

/** True if no call of the method changes stored data, whatever its request says. */
export function isRead(path: MethodPath): boolean {
  const { effect } = METHODS[methodIdOf(path)]!;
  return effect === "read" || effect === "renewal";
}

/** True if a second call with the same requests does no harm. That holds for all streams. */
export function isRepeatable({ kind, path }: RpcMethod): boolean {
  return kind !== "unary" || isRead(path as MethodPath);
}

/** The type makes a row mandatory for each method whose effect depends on its request. */
const READ_REQUESTS: {
  readonly [Path in PathWith<"effect", "byRequest">]: (request: RequestOf<Path>) => boolean;
} = {
  "etcdserverpb.KV/Txn": hasOnlyRangesAtEveryDepth,
  "etcdserverpb.Maintenance/Alarm": ({ action }) => action === AlarmRequestAlarmAction.GET,
  ...SKEIN_READ_REQUESTS,
};

/** True if this request changes no stored data. */
export function isReadRequest<Path extends MethodPath>(
  path: Path,
  request: RequestOf<Path>,
): boolean {
  if (!(path in READ_REQUESTS)) return isRead(path);
  return READ_REQUESTS[path as keyof typeof READ_REQUESTS](request as never);
}

/**
 * True if a member answers the transaction without a log entry: its branches have only ranges.
 * As in etcd, a nested transaction needs a log entry even if it only reads.
 */
export function isReadOnly({ success, failure }: TxnRequest): boolean {
  return success.every(isRange) && failure.every(isRange);
}

function isRange({ request }: RequestOp): boolean {
  return request?.case === "requestRange";
}

function hasOnlyRangesAtEveryDepth(outermost: TxnRequest): boolean {
  const transactions = [outermost];
  for (const { success, failure } of transactions) {
    for (const op of [...success, ...failure]) {
      if (op.request?.case === "requestTxn") transactions.push(op.request.value);
      else if (!isRange(op)) return false;
    }
  }
  return true;
}
