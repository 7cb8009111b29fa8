import { byteText } from "../../base/text.ts";
import {
  type Compare,
  createCompare,
  createDeleteRangeRequest,
  createPutRequest,
  createRangeRequest,
  encodeTxnRequestToBytes,
  type RangeRequest,
  type RequestOp,
  sizeTxnRequest,
} from "../../proto/gen/etcdserverpb.ts";
import { leaseInName } from "./key-names.ts";

/** Compare.CompareTarget. */
const TARGET_CREATE = 1;
const TARGET_MOD = 2;
const TARGET_LEASE = 4;
/** Compare.CompareResult. */
const RESULT_EQUAL = 0;
const RESULT_NOT_EQUAL = 3;
/** RangeRequest.SortOrder and SortTarget. */
const SORT_ASCEND = 1;
const SORT_BY_CREATE = 2;

/** A key and its create revision, which distinguishes it from other keys of the same name. */
export interface OwnedKey {
  readonly key: Uint8Array;
  readonly createRevision: number;
}

/** A text that names a key with its create revision. */
export function idOf({ key, createRevision }: OwnedKey): string {
  return `${createRevision} ${byteText(key)}`;
}

/** The fields of a put, other than its key. */
export interface Put {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  readonly lease: bigint;
  /** The key keeps its value. */
  readonly ignoreValue?: boolean;
}

/** Puts a key if its create revision is still `createRevision`; 0: if it does not exist. */
export function putTxn(owned: OwnedKey, value: Uint8Array, lease: bigint): Uint8Array {
  return guarded(owned, putOp({ key: owned.key, value, lease }));
}

/** Puts the key again with the value and lease that it has: only its modRevision changes. */
export function touchTxn(owned: OwnedKey): Uint8Array {
  const kept = { value: new Uint8Array(0), ignoreValue: true, lease: 0n, ignoreLease: true };
  return guarded(owned, putOp({ key: owned.key, ...kept }));
}

/** Deletes a key if its mod revision is still `modRevision`, and if `other`, if any, exists. */
export function deleteUntouchedTxn(
  key: Uint8Array,
  modRevision: number,
  other: OwnedKey | null,
): Uint8Array {
  const targetUnion = { case: "modRevision", value: modRevision } as const;
  const isUntouched = { ...createCompare(), target: TARGET_MOD, key, targetUnion };
  const compare = other === null ? [isUntouched] : [isUntouched, compareOf(other)];
  return encodeTxnRequestToBytes({ compare, success: [deleteOp(key)], failure: [] });
}

/** The key that Unlock or Resign names. Only Resign knows its create revision. */
export interface ReleasedKey {
  readonly key: Uint8Array;
  readonly createRevision: number | null;
}

/** Deletes the key if it is that of a lock or a candidate, and reads it otherwise. */
export function releaseTxn(released: ReleasedKey): Uint8Array {
  const { key } = released;
  const failure = [rangeOp({ ...createRangeRequest(), key, keysOnly: true })];
  return encodeTxnRequestToBytes({
    compare: isWaiterKey(released),
    success: [deleteOp(key)],
    failure,
  });
}

/** Changes a candidate's value. As in etcd, a create revision of 0 makes a new key. */
export function proclaimTxn(owned: OwnedKey, value: Uint8Array, lease: bigint): Uint8Array {
  const compare = owned.createRevision === 0 ? [compareOf(owned)] : isWaiterKey(owned);
  const success = [putOp({ key: owned.key, value, lease })];
  return encodeTxnRequestToBytes({ compare, success, failure: [] });
}

/** Conditions that keep a caller's mistake from deleting or overwriting an ordinary key. */
function isWaiterKey({ key, createRevision }: ReleasedKey): Compare[] {
  const lease = leaseInName(key);
  // No key has a negative create revision.
  if (lease === null) return [compareOf({ key, createRevision: -1 })];
  if (createRevision === null) return [compareLease(key, RESULT_EQUAL, lease)];
  // A resumed election may have moved the key to another lease.
  return [compareOf({ key, createRevision }), compareLease(key, RESULT_NOT_EQUAL, 0n)];
}

function compareLease(key: Uint8Array, result: number, lease: bigint): Compare {
  const targetUnion = { case: "lease", value: lease } as const;
  return { ...createCompare(), result, target: TARGET_LEASE, key, targetUnion };
}

/**
 * Size of the transaction with which etcd would create the waiter's key. It is larger than ours,
 * because for a lock it also reads the oldest key. We refuse the requests that are too large for
 * etcd.
 */
export function etcdWaiterBytes(kind: "lock" | "campaign", prefix: Uint8Array, put: Put): number {
  const { key, value, lease } = put;
  const success = [putOp({ key, value, lease })];
  const failure: RequestOp[] = [rangeOp({ ...createRangeRequest(), key })];
  if (kind === "lock") {
    const range = { ...createRangeRequest(), key: prefix, rangeEnd: prefix, limit: 1 };
    const oldest = rangeOp({ ...range, sortOrder: SORT_ASCEND, sortTarget: SORT_BY_CREATE });
    success.push(oldest);
    failure.push(oldest);
  }
  return sizeTxnRequest({ compare: [compareOf({ key, createRevision: 0 })], success, failure });
}

function guarded(owned: OwnedKey, op: RequestOp): Uint8Array {
  return encodeTxnRequestToBytes({ compare: [compareOf(owned)], success: [op], failure: [] });
}

function compareOf({ key, createRevision }: OwnedKey): Compare {
  const targetUnion = { case: "createRevision", value: createRevision } as const;
  return { ...createCompare(), target: TARGET_CREATE, key, targetUnion };
}

function putOp(put: Put): RequestOp {
  return { request: { case: "requestPut", value: { ...createPutRequest(), ...put } } };
}

function deleteOp(key: Uint8Array): RequestOp {
  const value = { ...createDeleteRangeRequest(), key };
  return { request: { case: "requestDeleteRange", value } };
}

function rangeOp(value: RangeRequest): RequestOp {
  return { request: { case: "requestRange", value } };
}
