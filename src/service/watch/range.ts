import { compareSpans, copyOf, newSpan } from "../../base/span.ts";
import type { KeyRange } from "../../state/auth/permissions.ts";
import { NO_END, WatchFlag, type WatchSpec } from "../../state/mvcc/watch/watcher.ts";
import type { WatchCreateRequest } from "../../proto/gen/etcdserverpb.ts";

const FIRST_KEY = Uint8Array.of(0);
const NO_BYTES = new Uint8Array(0);
/** WatchCreateRequest.FilterType. */
const FilterType = { noPut: 0, noDelete: 1 } as const;

/** Copies the range and filters from a request. Returns null if the range is empty. */
export function readSpec(request: WatchCreateRequest): WatchSpec | null {
  const { filters, prevKv } = request;
  let flags = prevKv ? WatchFlag.prevKv : 0;
  for (const filter of filters) {
    if (filter === FilterType.noPut) flags |= WatchFlag.noPut;
    else if (filter === FilterType.noDelete) flags |= WatchFlag.noDelete;
  }
  const key = copyOf(watchedKey(request));
  const { rangeEnd } = request;
  if (rangeEnd.length === 0) return { key, end: null, flags };
  if (rangeEnd.length === 1 && rangeEnd[0] === 0) return { key, end: NO_END, flags };
  if (compareSpans(newSpan(key), newSpan(rangeEnd)) >= 0) return null;
  return { key, end: copyOf(rangeEnd), flags };
}

/** The range of a spec, as a request would name it. */
export function rangeOf({ key, end }: WatchSpec): KeyRange {
  return { key, rangeEnd: end === NO_END ? FIRST_KEY : (end ?? NO_BYTES) };
}

/** An empty key stands for the lowest key. */
export function watchedKey({ key }: WatchCreateRequest): Uint8Array {
  return key.length === 0 ? FIRST_KEY : key;
}
