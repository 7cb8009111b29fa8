import type { Sliced } from "../../base/sliced.ts";
import { SlicedSort } from "../../state/kv/range/sliced-sort.ts";
import { STEP_KEYS } from "../../state/kv/steps.ts";

/** A stable sort, which pauses only if there are many items. It may change `items`. */
export function* sortInSteps<T>(items: T[], order: (a: T, b: T) => number): Sliced<T[]> {
  if (items.length <= STEP_KEYS) return items.sort(order);
  const sort = new SlicedSort(items.length, (a, b) => order(items[a]!, items[b]!));
  while (!sort.step(STEP_KEYS)) yield;
  const sorted: T[] = [];
  for (const at of sort.order) if (sorted.push(items[at]!) % (16 * STEP_KEYS) === 0) yield;
  return sorted;
}
