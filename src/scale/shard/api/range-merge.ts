// Splits a range request for several shards, and merges their responses by etcd's rules.

import { compareBytes } from "../../../base/text.ts";
import type { RangeRequest, RangeResponse } from "../../../proto/gen/etcdserverpb.ts";
import type { KeyValue } from "../../../proto/gen/mvccpb.ts";
import { EMPTY_BYTES } from "../../../proto/wire.ts";
import { planRange, SortOrder, SortTarget } from "../../../state/kv/range/range-plan.ts";

type Order = (a: KeyValue, b: KeyValue) => number;

const BY_KEY: Order = (a, b) => compareBytes(a.key, b.key);
const ORDERS: Readonly<Record<number, Order>> = {
  [SortTarget.key]: BY_KEY,
  [SortTarget.version]: (a, b) => a.version - b.version,
  [SortTarget.create]: (a, b) => a.createRevision - b.createRevision,
  [SortTarget.mod]: (a, b) => a.modRevision - b.modRevision,
  [SortTarget.value]: (a, b) => compareBytes(a.value, b.value),
};

/** What each shard is asked, so that `mergeRanges` has every key that the response may need. */
export function shardRange(request: RangeRequest): RangeRequest {
  const { isPlain, readMax } = planRange(request);
  const keysOnly = request.keysOnly && request.sortTarget !== SortTarget.value;
  if (isPlain || readMax === Infinity) return { ...request, keysOnly };
  // Without an order, etcd sorts only the first keys of the whole range.
  return { ...request, keysOnly, sortTarget: SortTarget.key, limit: readMax };
}

/** The response to `request`, without a header, from the responses to `shardRange(request)`. */
export function mergeRanges(request: RangeRequest, parts: readonly RangeResponse[]): RangeResponse {
  const { isPlain, readMax, limit } = planRange(request);
  const count = parts.reduce((sum, part) => sum + part.count, 0);
  const read = parts.flatMap((part) => part.kvs).sort(BY_KEY);
  if (read.length > readMax) read.length = readMax;
  const order = ORDERS[request.sortTarget]!;
  // The sort is stable, so ties stay in key order.
  if (!isPlain) read.sort(request.sortOrder === SortOrder.descend ? (a, b) => order(b, a) : order);
  const hasMore = read.length > limit || parts.some((part) => part.more);
  const kvs = read.slice(0, limit);
  if (request.keysOnly) for (const kv of kvs) kv.value = EMPTY_BYTES;
  const more = !request.countOnly && (isPlain ? count > kvs.length : hasMore);
  return { header: undefined, kvs, more, count };
}
