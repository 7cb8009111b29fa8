// What a log entry may do, as far as that can be told without the state before it.

import {
  type Compare,
  decodeInternalRaftRequest,
  type DeleteRangeRequest,
  type PutRequest,
  type RequestHeader,
  type TxnRequest,
  createRequestHeader,
} from "../../proto/gen/etcdserverpb.ts";
import type { LogRequest } from "../../proto/log-request.ts";
import { ProtoError } from "../../proto/wire.ts";
import { type Entry, EntryType } from "../../raft/types.ts";
import { readV2Entry } from "../../state/apply/v2-entry.ts";

/** The requests that can change users, roles or permissions. */
const AUTH_CHANGES =
  /^(settingsChange|auth(Enable|Disable|(User|Role)(Add|Delete|Change|Grant|Revoke)))/u;

/** The `result` of a compare that tests for equality. */
const EQUAL = 0;

/** A decoded entry. Its bytes are views of the entry's data. */
export interface LoggedRequest {
  readonly index: number;
  readonly header: RequestHeader;
  readonly request: LogRequest;
}

/** The compares of a transaction, and the result that leads to one of its branches. */
export interface Guard {
  readonly compares: readonly Compare[];
  readonly mustHold: boolean;
  readonly outer: Guard | null;
}

/** The writes in all branches of a request. */
export interface Writes {
  readonly puts: { readonly put: PutRequest; readonly guard: Guard | null }[];
  readonly deletes: { readonly range: DeleteRangeRequest; readonly guard: Guard | null }[];
  /** True if the request reads at a revision, which can fail all of it. */
  readsHistory: boolean;
}

/** Null for an entry without a request of the v3 API, and for one that does not decode. */
export function requestOf({ index, type, data }: Entry): LoggedRequest | null {
  try {
    if (type !== EntryType.normal || data.length === 0 || readV2Entry(data) !== null) return null;
    const { header = createRequestHeader(), request } = decodeInternalRaftRequest(
      data,
      0,
      data.length,
    );
    return request === undefined ? null : { index, header, request };
  } catch (error) {
    if (!(error instanceof ProtoError)) throw error;
    return null;
  }
}

/** True for a request that changes users, roles or permissions if it succeeds. */
export function changesAuth(request: LogRequest): boolean {
  return AUTH_CHANGES.test(request.case);
}

/** The puts and deletes that a request may make. A lease's revocation names none. */
export function writesOf(request: LogRequest): Writes {
  const writes: Writes = { puts: [], deletes: [], readsHistory: false };
  if (request.case === "put") writes.puts.push({ put: request.value, guard: null });
  if (request.case === "deleteRange") writes.deletes.push({ range: request.value, guard: null });
  const txns: [TxnRequest, Guard | null][] = request.case === "txn" ? [[request.value, null]] : [];
  for (const [txn, outer] of txns) {
    for (const mustHold of [true, false]) {
      const guard = { compares: txn.compare, mustHold, outer };
      for (const { request: op } of mustHold ? txn.success : txn.failure) {
        if (op?.case === "requestPut") writes.puts.push({ put: op.value, guard });
        else if (op?.case === "requestDeleteRange") writes.deletes.push({ range: op.value, guard });
        else if (op?.case === "requestTxn") txns.push([op.value, guard]);
        else if (op?.case === "requestRange" && op.value.revision !== 0) writes.readsHistory = true;
      }
    }
  }
  return writes;
}

/** True if two byte strings are equal. */
export function isSame(a: Uint8Array, b: Uint8Array): boolean {
  return Buffer.compare(a, b) === 0;
}

/** True if a range in etcd's notation includes `key`. */
export function covers(range: Pick<Compare, "key" | "rangeEnd">, key: Uint8Array): boolean {
  const { rangeEnd } = range;
  if (rangeEnd.length === 0) return isSame(range.key, key);
  const isOpen = rangeEnd.length === 1 && rangeEnd[0] === 0;
  return Buffer.compare(key, range.key) >= 0 && (isOpen || Buffer.compare(key, rangeEnd) < 0);
}

/** True if `put` can have stored this key, value and lease. */
export function mayHaveStored(
  put: PutRequest,
  kv: Pick<PutRequest, "key" | "value" | "lease">,
): boolean {
  return (
    isSame(put.key, kv.key) &&
    (put.ignoreLease || put.lease === kv.lease) &&
    (put.ignoreValue || isSame(put.value, kv.value))
  );
}

/** The revision that a branch expects `key` to have, as Kubernetes does; null if it names none. */
export function expectedRevision(guard: Guard | null, key: Uint8Array): number | null {
  for (const { key: compared, result, targetUnion } of guard?.mustHold === true
    ? guard.compares
    : []) {
    if (result === EQUAL && targetUnion?.case === "modRevision" && isSame(compared, key))
      return targetUnion.value;
  }
  return null;
}
