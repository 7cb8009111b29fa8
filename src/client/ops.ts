import { byteText } from "../base/text.ts";
import {
  CompareCompareResult,
  CompareCompareTarget,
  createResponseHeader,
  RangeRequestSortOrder,
  RangeRequestSortTarget,
} from "../proto/gen/etcdserverpb.ts";
import type {
  Compare,
  DeleteRangeRequest,
  DeleteRangeResponse,
  PutRequest,
  PutResponse,
  RangeRequest,
  RangeResponse,
  RequestOp,
  ResponseOp,
  TxnRequest,
  TxnResponse,
} from "../proto/gen/etcdserverpb.ts";
import { integer, leaseId, oneOf, toBytes, valueBytes, wrongType } from "./arguments.ts";
import { withJson } from "./json.ts";
import { KeyValue, optionalKeyValue } from "./key-value.ts";
import { selectKeys } from "./keys.ts";
import type {
  Bytes,
  DeleteOptions,
  DeleteResult,
  LeaseRef,
  OpResult,
  PutOptions,
  PutResult,
  RangeOptions,
  RangeResult,
  ResponseHeader,
  SortOrder,
  SortTarget,
  TxnResult,
  Value,
} from "./types.ts";
import {
  checkOptions,
  DELETE_OPTIONS,
  type OptionTypes,
  PUT_OPTIONS,
  RANGE_OPTIONS,
} from "./transport/options.ts";

const SORT_ORDERS: Readonly<Record<SortOrder, number>> = {
  none: RangeRequestSortOrder.NONE,
  ascend: RangeRequestSortOrder.ASCEND,
  descend: RangeRequestSortOrder.DESCEND,
};

const SORT_TARGETS: Readonly<Record<SortTarget, number>> = {
  key: RangeRequestSortTarget.KEY,
  version: RangeRequestSortTarget.VERSION,
  create: RangeRequestSortTarget.CREATE,
  mod: RangeRequestSortTarget.MOD,
  value: RangeRequestSortTarget.VALUE,
};

const RESULTS = {
  "=": CompareCompareResult.EQUAL,
  "!=": CompareCompareResult.NOT_EQUAL,
  ">": CompareCompareResult.GREATER,
  "<": CompareCompareResult.LESS,
} as const;

/** A comparison operator. */
export type Relation = keyof typeof RESULTS;

/** One operation of a transaction; made by `ops`, or by a recipe. */
export interface Op extends RequestOp {
  /** What a recipe's operation needs of the transaction that has it. */
  readonly needs?: {
    /** The namespace of its keys. */
    readonly prefix: Uint8Array;
    /** They join the conditions of the transaction. */
    readonly conditions: readonly Condition[];
    /** The key of the job's id, which no other operation may use. */
    readonly idKey?: string | undefined;
  };
}

/** One condition of a transaction; made by `compare`. */
export interface Condition extends Compare {
  /** A second comparison that must hold too, where one cannot express a recipe's condition. */
  readonly and?: Compare;
}

/** A transaction as data, e.g. nested in another one. */
export interface TxnParts {
  readonly compare?: readonly Condition[];
  readonly success?: readonly Op[];
  readonly failure?: readonly Op[];
}

const TXN_PARTS: OptionTypes<TxnParts> = { compare: "other", success: "other", failure: "other" };

/** Builds a RangeRequest. @throws RangeError if the selectors conflict. */
export function rangeRequest(from: Bytes, options: RangeOptions): RangeRequest {
  const { key, rangeEnd } = selectKeys(from, options);
  return {
    key,
    rangeEnd,
    limit: integer(options.limit ?? 0, "limit"),
    revision: integer(options.revision ?? 0, "revision"),
    sortOrder: oneOf(SORT_ORDERS, options.sortOrder ?? "none", "sortOrder"),
    sortTarget: oneOf(SORT_TARGETS, options.sortTarget ?? "key", "sortTarget"),
    serializable: options.serializable ?? false,
    keysOnly: options.keysOnly ?? false,
    countOnly: options.countOnly ?? false,
    minModRevision: integer(options.minModRevision ?? 0, "minModRevision"),
    maxModRevision: integer(options.maxModRevision ?? 0, "maxModRevision"),
    minCreateRevision: integer(options.minCreateRevision ?? 0, "minCreateRevision"),
    maxCreateRevision: integer(options.maxCreateRevision ?? 0, "maxCreateRevision"),
  };
}

/** Builds a PutRequest. */
export function putRequest(key: Bytes, value: Value, options: PutOptions): PutRequest {
  return {
    key: toBytes(key),
    value: valueBytes(value),
    lease: leaseId(options.lease ?? 0n),
    prevKv: options.prevKv ?? false,
    ignoreValue: options.ignoreValue ?? false,
    ignoreLease: options.ignoreLease ?? false,
  };
}

/** Builds a DeleteRangeRequest. @throws RangeError if the selectors conflict. */
export function deleteRequest(from: Bytes, options: DeleteOptions): DeleteRangeRequest {
  const { key, rangeEnd } = selectKeys(from, options);
  return { key, rangeEnd, prevKv: options.prevKv ?? false };
}

/** Builds a TxnRequest. */
export function txnRequest(parts: TxnParts): TxnRequest {
  const { compare: conditions = [], success = [], failure = [] } = checkOptions(parts, TXN_PARTS);
  for (const each of conditions) {
    if (each?.key === undefined) throw wrongType("a condition", "made by `compare`", each);
  }
  for (const each of [...success, ...failure]) {
    if (typeof each !== "object" || each === null || !("request" in each)) {
      throw wrongType("an operation", "made by `ops`, such as ops.put(key, value)", each);
    }
  }
  checkJobOps(success, failure);
  const all = [...conditions, ...success.flatMap(({ needs }) => needs?.conditions ?? [])];
  const comparisons = all.flatMap((each) => (each.and === undefined ? each : [each, each.and]));
  return { compare: comparisons, success: [...success], failure: [...failure] };
}

/** @throws TypeError if a push could be lost, or an acknowledgement could lack its condition. */
function checkJobOps(success: readonly Op[], failure: readonly Op[]): void {
  if (failure.some(({ needs }) => needs !== undefined && needs.conditions.length > 0)) {
    throw new TypeError("an else branch cannot acknowledge a job; invert the condition");
  }
  for (const branch of [success, failure]) {
    const keys = branch.flatMap(({ needs }) => needs?.idKey ?? []);
    const repeated = keys.find((key, at) => keys.indexOf(key) !== at);
    if (repeated === undefined) continue;
    throw new TypeError(`a transaction has two operations for the job ${repeated}; use a new id`);
  }
}

/** @throws TypeError if a recipe's operation would write its keys into another namespace. */
export function checkNamespace(txn: TxnRequest, prefix: Uint8Array): void {
  const operations: readonly Op[] = [...txn.success, ...txn.failure];
  for (const { request, needs } of operations) {
    if (needs !== undefined && byteText(needs.prefix) !== byteText(prefix)) {
      throw new TypeError(
        "the queue belongs to another namespace than the transaction; use the same one for both",
      );
    }
    if (request?.case === "requestTxn") checkNamespace(request.value, prefix);
  }
}

/** True if neither branch of the transaction can write. */
export function isReadOnly({ success, failure }: TxnRequest): boolean {
  return success.every(isRead) && failure.every(isRead);
}

/** True if a branch of the transaction has another transaction. */
export function isNested({ success, failure }: TxnRequest): boolean {
  const isTxn = ({ request }: Op): boolean => request?.case === "requestTxn";
  return success.some(isTxn) || failure.some(isTxn);
}

function isRead({ request }: Op): boolean {
  return request?.case === "requestTxn"
    ? isReadOnly(request.value)
    : request?.case === "requestRange";
}

/** The operations a transaction can hold. */
export const ops = {
  get(key: Bytes, options: RangeOptions = {}): Op {
    checkOptions(options, RANGE_OPTIONS);
    return { request: { case: "requestRange", value: rangeRequest(key, options) } };
  },
  put(key: Bytes, value: Value, options: PutOptions = {}): Op {
    checkOptions(options, PUT_OPTIONS);
    if (options.ttl !== undefined) {
      throw new RangeError("ttl does not work in a transaction; grant a lease and pass that");
    }
    return { request: { case: "requestPut", value: putRequest(key, value, options) } };
  },
  delete(key: Bytes, options: DeleteOptions = {}): Op {
    checkOptions(options, DELETE_OPTIONS);
    return { request: { case: "requestDeleteRange", value: deleteRequest(key, options) } };
  },
  txn(parts: TxnParts): Op {
    return { request: { case: "requestTxn", value: txnRequest(parts) } };
  },
} as const;

function condition(
  target: number,
  key: Bytes,
  relation: Relation,
  targetUnion: Compare["targetUnion"],
): Condition {
  const result = oneOf(RESULTS, relation, "relation");
  return { result, target, key: toBytes(key), targetUnion, rangeEnd: new Uint8Array(0) };
}

/** The conditions a transaction can have. An absent key has version and revisions 0, no value. */
export const compare = {
  version: (key: Bytes, relation: Relation, value: number): Condition =>
    condition(CompareCompareTarget.VERSION, key, relation, {
      case: "version",
      value: integer(value, "version"),
    }),
  createRevision: (key: Bytes, relation: Relation, value: number): Condition =>
    condition(CompareCompareTarget.CREATE, key, relation, {
      case: "createRevision",
      value: integer(value, "createRevision"),
    }),
  modRevision: (key: Bytes, relation: Relation, value: number): Condition =>
    condition(CompareCompareTarget.MOD, key, relation, {
      case: "modRevision",
      value: integer(value, "modRevision"),
    }),
  value: (key: Bytes, relation: Relation, value: Value): Condition =>
    condition(CompareCompareTarget.VALUE, key, relation, {
      case: "value",
      value: valueBytes(value),
    }),
  lease: (key: Bytes, relation: Relation, value: LeaseRef): Condition =>
    condition(CompareCompareTarget.LEASE, key, relation, { case: "lease", value: leaseId(value) }),
  /** Extends a condition to every key in [key, rangeEnd). */
  withRange: (base: Condition, rangeEnd: Bytes): Condition => ({
    ...base,
    rangeEnd: toBytes(rangeEnd, "rangeEnd"),
  }),
} as const;

/** The header of a response. */
export function headerOf(response: {
  readonly header: ResponseHeader | undefined;
}): ResponseHeader {
  return withJson(response.header ?? createResponseHeader());
}

/** The response to a read. */
export function rangeResult(response: RangeResponse): RangeResult {
  const { more, count } = response;
  return {
    header: headerOf(response),
    kvs: response.kvs.map((kv) => new KeyValue(kv)),
    more,
    count,
  };
}

/** The response to a write. */
export function putResult(response: PutResponse): PutResult {
  return { header: headerOf(response), prevKv: optionalKeyValue(response.prevKv) };
}

/** The response to a deletion. */
export function deleteResult(response: DeleteRangeResponse): DeleteResult {
  const prevKvs = response.prevKvs.map((kv) => new KeyValue(kv));
  return { header: headerOf(response), deleted: response.deleted, prevKvs };
}

function opResult({ response }: ResponseOp): OpResult {
  switch (response?.case) {
    case "responseRange":
      return { kind: "range", result: rangeResult(response.value) };
    case "responsePut":
      return { kind: "put", result: putResult(response.value) };
    case "responseDeleteRange":
      return { kind: "delete", result: deleteResult(response.value) };
    case "responseTxn":
      return { kind: "txn", result: txnResult(response.value) };
    case undefined:
      return { kind: "unknown" };
  }
}

/** The response to a transaction. */
export function txnResult(response: TxnResponse): TxnResult {
  return {
    header: headerOf(response),
    succeeded: response.succeeded,
    responses: response.responses.map(opResult),
  };
}
