// Decides whether free pages that disagree with a tree can be those of a former cluster.
//
// etcd writes to the free pages while it sends a snapshot, and etcdutl keeps them in a restore. So
// they can have a future that the restored store never had. But the two histories share their past,
// and the restored tree has all of it. A false tree has only the one old leaf from which it grew.

import type { Sliced } from "../../base/sliced.ts";
import { byteText } from "../../base/text.ts";
import { KEY_BUCKET } from "../bolt/pages/revision-key.ts";
import type { BucketList } from "./bucket-lists.ts";
import { countingUndeleted } from "./deletions.ts";
import { changesOf, type SalvagedChange } from "./leaves.ts";
import { hasMoreRevisionsThanEntries } from "./log-point.ts";
import { leavesOf } from "./walk.ts";

/** Bounds the memory of the keys that are sought. */
export const SOUGHT_BYTES_MAX = 1024 * 1024;
/** A cluster takes fewer writes than this while its snapshot is downloaded. */
const DOWNLOAD_ENTRIES_MAX = 100_000;
/** A store that was never compacted has too few free pages for a future of so many pasts. */
const FUTURE_PER_PAST_MAX = 3;

/** What the free leaves that disagree with a commit say about the past. */
export class OtherHistory {
  readonly #list: BucketList;
  /**
   * Up to this revision, the commit has the same history as any former cluster, as each entry since
   * a restore has made at most one revision. It is null if the store was not restored recently.
   */
  readonly sharedEnd: number | null;
  /** The keys of that shared history that they show to have existed at the commit's compaction. */
  readonly #sought = new Set<string>();
  #soughtBytes = 0;
  #firstMain = Infinity;
  #lastMain = 0;

  /** `revision`: that of a store on the commit `list`. */
  constructor(list: BucketList, revision: number) {
    const { pages, index } = list;
    this.#list = list;
    // Only a restore gives more revisions than entries. Later entries without one hide that.
    const isRestored =
      index < DOWNLOAD_ENTRIES_MAX &&
      (hasMoreRevisionsThanEntries({ index, revision }) || pages.hasRecordOfRestore());
    this.sharedEnd = isRestored ? revision - index : null;
  }

  /** Takes a leaf with a change that the commit lacks. */
  add(changes: readonly SalvagedChange[]): void {
    this.#firstMain = Math.min(this.#firstMain, changes[0]!.main);
    this.#lastMain = Math.max(this.#lastMain, changes.at(-1)!.main);
    const shared = changes.filter(({ kv }) => kv.createRevision <= (this.sharedEnd ?? 0));
    for (const key of keysAliveAt(this.#list.compactRevision, shared)) {
      if (this.#soughtBytes >= SOUGHT_BYTES_MAX || this.#sought.has(byteText(key))) continue;
      this.#sought.add(byteText(key));
      this.#soughtBytes += key.length;
    }
  }

  /** True if a recent restore can have left these leaves beside the commit. */
  *isOfFormerCluster(): Sliced<boolean> {
    if (this.sharedEnd === null) return false;
    if (this.#list.compactRevision > 0) return yield* this.#sharingKeys(this.sharedEnd);
    return this.#lastMain - this.#firstMain <= FUTURE_PER_PAST_MAX * this.#firstMain;
  }

  /**
   * False if the tree lacks more keys of its compaction than it has beyond one leaf. A restored
   * tree lacks only those that were deleted since.
   */
  *#sharingKeys(sharedEnd: number): Sliced<boolean> {
    const { pages, roots, compactRevision } = this.#list;
    const lacked = new Set(this.#sought);
    let kept = 0;
    let isFirst = true;
    for (const leaf of leavesOf(pages, roots.get(KEY_BUCKET))) {
      const changes = leaf && changesOf(leaf);
      // A leaf that cannot be read may have the keys.
      if (changes === null) return true;
      const past = changes.filter(({ main }) => main <= compactRevision);
      for (const { kv } of past) lacked.delete(byteText(kv.key));
      if (!isFirst) kept += past.length;
      isFirst = false;
      if (lacked.size <= kept || past.length < changes.length) break;
      yield;
    }
    return lacked.size <= kept || (yield* countingUndeleted(this.#list, lacked, sharedEnd)) <= kept;
  }
}

/** The keys that these changes show to have existed at `revision`. */
export function keysAliveAt(revision: number, changes: readonly SalvagedChange[]): Uint8Array[] {
  // One transaction can put and delete a key. Old releases of etcd then compact both changes.
  const deletions = changes.filter(({ main, isTombstone }) => isTombstone && main === revision);
  const deleted = new Set(deletions.map(({ kv }) => byteText(kv.key)));
  return changes
    .filter(({ main, kv }) => main >= revision && kv.version > 0 && kv.createRevision <= revision)
    .map(({ kv }) => kv.key)
    .filter((key) => deleted.size === 0 || !deleted.has(byteText(key)));
}
