// Splits a range request for several groups, and merges their responses by etcd's rules.

import type { Sliced } from "../../../base/sliced.ts";
import { compareBytes } from "../../../base/text.ts";
import type { RangeRequest, RangeResponse } from "../../../proto/gen/etcdserverpb.ts";
import type { KeyValue } from "../../../proto/gen/mvccpb.ts";
import { EMPTY_BYTES } from "../../../proto/wire.ts";
import { planRange, SortOrder, SortTarget } from "../../../state/kv/range/range-plan.ts";
import { sortInSteps } from "../../protocol/sort.ts";

type Order = (a: KeyValue, b: KeyValue) => number;

/** A group is first asked for this many times its even share of a limit, and a few keys more. */
const SHARE_FACTOR = 1.5;
const SHARE_EXTRA_KEYS = 8;

const BY_KEY: Order = (a, b) => compareBytes(a.key, b.key);
const ORDERS: Readonly<Record<number, Order>> = {
  [SortTarget.key]: BY_KEY,
  [SortTarget.version]: (a, b) => a.version - b.version,
  [SortTarget.create]: (a, b) => a.createRevision - b.createRevision,
  [SortTarget.mod]: (a, b) => a.modRevision - b.modRevision,
  [SortTarget.value]: (a, b) => compareBytes(a.value, b.value),
};

/** What each group is asked, so that `mergeRanges` has every key that the response may need. */
export function groupRange(request: RangeRequest): RangeRequest {
  const { isPlain, readMax } = planRange(request);
  const keysOnly = request.keysOnly && request.sortTarget !== SortTarget.value;
  if (isPlain || readMax === Infinity) return { ...request, keysOnly };
  // Without an order, etcd sorts only the first keys of the whole range.
  return { ...request, keysOnly, sortTarget: SortTarget.key, limit: readMax };
}

/**
 * `groupRange(request)`, with a lower limit if the keys are spread over many `groups`. Otherwise a
 * page of 500 keys would read 64,000. The groups that `shortGroups` names must then be asked again.
 */
export function firstGroupRange(request: RangeRequest, groups: number): RangeRequest {
  const whole = groupRange(request);
  const { isPlain, limit } = planRange(whole);
  const share = Math.ceil((limit / groups) * SHARE_FACTOR) + SHARE_EXTRA_KEYS;
  return isPlain && share < limit ? { ...whole, limit: share } : whole;
}

/** The groups whose response to `firstGroupRange` may end before a key that is needed. */
export function* shortGroups(
  request: RangeRequest,
  parts: ReadonlyMap<number, RangeResponse>,
): Sliced<number[]> {
  const { isPlain, limit } = planRange(groupRange(request));
  const cut = [...parts].filter(([, { more, kvs }]) => isPlain && more && kvs.length < limit);
  if (cut.length === 0) return [];
  const last = (yield* inKeyOrder([...parts.values()].map(({ kvs }) => kvs)))[limit - 1];
  const isShort = (kvs: KeyValue[]): boolean => last === undefined || BY_KEY(kvs.at(-1)!, last) < 0;
  return cut.filter(([, { kvs }]) => isShort(kvs)).map(([group]) => group);
}

/** Merges lists that are in key order. */
export function* inKeyOrder(lists: readonly KeyValue[][]): Sliced<KeyValue[]> {
  const all = ([] as KeyValue[]).concat(...lists);
  return lists.length === 1 ? all : yield* sortInSteps(all, BY_KEY);
}

/** The response to `request`, without a header, from the responses to `groupRange(request)`. */
export function* mergeRanges(
  request: RangeRequest,
  parts: readonly RangeResponse[],
): Sliced<RangeResponse> {
  const { isPlain, readMax, limit } = planRange(request);
  const count = parts.reduce((sum, part) => sum + part.count, 0);
  const lists = parts.map((part) => part.kvs);
  // One group may have sorted by another target.
  let read = yield* isPlain ? inKeyOrder(lists) : sortInSteps(lists.flat(), BY_KEY);
  if (read.length > readMax) read.length = readMax;
  const order = ORDERS[request.sortTarget]!;
  const isDescending = request.sortOrder === SortOrder.descend;
  // The sort is stable, so ties stay in key order.
  if (!isPlain) read = yield* sortInSteps(read, isDescending ? (a, b) => order(b, a) : order);
  const hasMore = read.length > limit || parts.some((part) => part.more);
  const kvs = read.slice(0, limit);
  if (request.keysOnly) for (const kv of kvs) kv.value = EMPTY_BYTES;
  const more = !request.countOnly && (isPlain ? count > kvs.length : hasMore);
  return { header: undefined, kvs, more, count };
}
