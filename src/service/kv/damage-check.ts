// An entry that needs a damaged value stops the member, and again at each replay. So a member does
// not propose a write that may need damage which it knows. See docs/design/damage.md#damaged-pages.

import type { Sliced } from "../../base/sliced.ts";
import { newSpan } from "../../base/span.ts";
import * as pb from "../../proto/gen/etcdserverpb.ts";
import { keyRangeOf } from "../../state/kv/range/range-reader.ts";
import { STEP_KEYS } from "../../state/kv/steps.ts";
import { readsEntry } from "../../state/kv/txn/compare.ts";
import { LongTxn } from "../../state/kv/txn/long-txn.ts";
import type { KvStore } from "../../state/mvcc/store/store.ts";
import { type KeyState, newKeyState } from "../../state/mvcc/types.ts";
import { unlessDamaged } from "../../storage/bolt/pages/error.ts";

/** True if `put` keeps a part of a stored entry that lies in a damaged page. */
export function putNeedsDamage(store: KvStore, put: pb.PutRequest): boolean {
  if ((!put.ignoreValue && !put.ignoreLease) || !store.hasDamage) return false;
  const state = newKeyState();
  return store.find(newSpan(put.key), store.currentRevision, state) && isDamaged(store, state);
}

/**
 * True if a compare or a put of `txn` needs a damaged page. All branches count, because other
 * writes may change the results of the compares before the transaction is applied.
 */
export function* txnNeedsDamage(store: KvStore, txn: pb.TxnRequest): Sliced<boolean> {
  if (txn instanceof LongTxn) yield* txn.open();
  let isNeeded = false;
  for (const compare of txn.compare.filter(readsEntry)) {
    isNeeded ||= yield* compareNeedsDamage(store, compare);
  }
  for (const { request } of txn.success.concat(txn.failure)) {
    if (request?.case === "requestPut") isNeeded ||= putNeedsDamage(store, request.value);
    if (request?.case === "requestTxn") isNeeded ||= yield* txnNeedsDamage(store, request.value);
  }
  if (txn instanceof LongTxn) txn.close();
  return isNeeded;
}

function* compareNeedsDamage(store: KvStore, compare: pb.Compare): Sliced<boolean> {
  const isOfLease = compare.target === pb.CompareCompareTarget.LEASE;
  const cursor = store.newCursor();
  cursor.open(keyRangeOf(compare), store.currentRevision);
  cursor.skipsLeft = STEP_KEYS;
  for (let keys = 1; ; keys += 1) {
    if (cursor.next()) {
      // The index knows that a key has no lease.
      if ((!isOfLease || cursor.hasLease) && isDamaged(store, cursor)) return true;
      if (keys % STEP_KEYS !== 0) continue;
    } else if (!cursor.isPaused) break;
    yield;
    cursor.skipsLeft = STEP_KEYS;
  }
  if (compare.rangeEnd.length > 0) yield;
  return false;
}

/** The page decides, and not a read: a cache may have a value that a replay could not read. */
function isDamaged(store: KvStore, state: KeyState): boolean {
  return unlessDamaged(() => store.isInDamagedLeaf(state)) !== false;
}
