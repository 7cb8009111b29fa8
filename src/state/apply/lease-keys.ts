import type { Sliced } from "../../base/sliced.ts";
import { compareSpans, newSpan } from "../../base/span.ts";
import type { Lessor } from "../lease/lessor.ts";
import type { KvStore } from "../mvcc/store/store.ts";
import { SlicedSort } from "../kv/range/sliced-sort.ts";
import { STEP_KEYS } from "../kv/steps.ts";

/**
 * Ids of the lease's keys, in bytewise order of the keys. It takes eight bytes a key, as the keys
 * are not copied. Nobody may put or delete meanwhile.
 */
export function* sortedKeysOf(lessor: Lessor, slot: number, store: KvStore): Sliced<Uint32Array> {
  const ids = new Uint32Array(lessor.keyCountOf(slot));
  let id = lessor.firstKeyOf(slot);
  for (let at = 0; at < ids.length; at += 1) {
    ids[at] = id;
    id = lessor.keyAfter(id);
    if ((at + 1) % STEP_KEYS === 0) yield;
  }
  const [x, y] = [newSpan(), newSpan()];
  const sort = new SlicedSort(ids, (idX, idY) => {
    store.keyOf(idX, x);
    store.keyOf(idY, y);
    return compareSpans(x, y);
  });
  while (!sort.step(STEP_KEYS)) yield;
  return sort.order;
}
