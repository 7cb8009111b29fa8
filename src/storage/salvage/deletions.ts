// Finds what the pages of a file still show of the deletions that a compaction has removed.

import type { Sliced } from "../../base/sliced.ts";
import { byteText } from "../../base/text.ts";
import type { BucketList } from "./bucket-lists.ts";
import { findingLaterPages, type LeafVisitor } from "./later-pages.ts";

/**
 * The number of `keys` that no deletion from revision `from` to the compaction explains. One
 * request can delete any number of keys, and a single leaf of its deletions tells at least how
 * many. This reads the whole file, so call it only where there would be a doubt otherwise.
 */
export function* countingUndeleted(
  { pages, compactRevision }: BucketList,
  keys: Iterable<string>,
  from: number,
): Sliced<number> {
  const left = new Set(keys);
  const all = left.size;
  let largestDeletion = 0;
  const visitor: LeafVisitor = {
    wants: (lastMain) => lastMain >= from,
    visit: (_, changes) => {
      for (const { main, sub, kv, isTombstone } of changes) {
        if (!isTombstone || main < from || main > compactRevision) continue;
        left.delete(byteText(kv.key));
        largestDeletion = Math.max(largestDeletion, sub + 1);
      }
    },
    visitBranch: () => {},
  };
  yield* findingLaterPages(pages, { revision: Infinity, index: Infinity }, { visitor });
  return Math.min(left.size, all - largestDeletion);
}
