import type { BackendReader } from "../backend/backend.ts";

/**
 * The main revision of the newest change in the `key` bucket; 0 if it is empty. Uses binary search,
 * because cursors only move forward and the bucket may have 100 million changes.
 */
export function lastMain(reader: BackendReader): number {
  const changes = reader.changes();
  const from = (main: number): number | null => {
    changes.seek(main, 0);
    return changes.next() ? changes.main : null;
  };
  let last = from(0);
  if (last === null) return 0;
  // There is a change at `last`, and none at `end` or above.
  let end = Number.MAX_SAFE_INTEGER;
  for (let step = 1; last + step < end; step *= 2) {
    const next = from(last + step);
    if (next === null) end = last + step;
    else last = next;
  }
  while (last + 1 < end) {
    const middle = last + Math.ceil((end - last) / 2);
    const next = from(middle);
    if (next === null) end = middle;
    else last = next;
  }
  return last;
}
