// Decides whether a tree has lost the keys from before its compaction.
//
// A free leaf with such keys says nothing, as they may have been deleted. It counts only if it is
// tied to the compaction's revision: by a free branch of a commit that had reached this revision,
// or by revisions without a gap, which leave no place for a deletion. Such leaves show which keys
// existed at that revision. Every tree with the same past has those keys.

import type { Sliced } from "../../base/sliced.ts";
import { byteText } from "../../base/text.ts";
import {
  branchChild,
  ELEMENT_BYTES,
  elementAt,
  pageCount,
  PageFlag,
  pageFlags,
} from "../bolt/pages/format.ts";
import { KEY_BUCKET } from "../bolt/pages/revision-key.ts";
import type { BucketList } from "./bucket-lists.ts";
import type { DamagedPages } from "./damaged-pages.ts";
import { countingUndeleted } from "./deletions.ts";
import { SOUGHT_BYTES_MAX } from "./former-cluster.ts";
import type { FreeBranch } from "./later-pages.ts";
import { changesOf, type Leaf, type SalvagedChange } from "./leaves.ts";
import { leavesOf } from "./walk.ts";

/** A false tree has one old leaf, which a later write may have split. */
const FALSE_PAST_LEAVES_MAX = 2;
/** A child's page may still have an older version of that leaf, but not so many children's. */
const LOST_LEAVES_MIN = 3;
/** Bounds the work. Each commit leaves another version of the same branches. */
const BRANCHES_MAX = 32;
/** A deletion takes its element, a marked revision of 18 bytes, and a field with its key. */
const DELETION_BYTES_MIN = ELEMENT_BYTES + 18 + 2;

/** Leaves of one time in the order of their revisions, with null for one that was overwritten. */
interface Witness {
  readonly leaves: Iterable<Leaf | null>;
  /** The size of what a null stands for. */
  readonly lostBytes: number;
  /** The revision from which a deletion of their keys may be in other pages. */
  readonly end: number;
}

/** What the free pages say about the time up to a commit's compaction. */
export class FreePast {
  readonly #list: BucketList;
  /** The changes of the tree up to its compaction; null if a false tree cannot have so many. */
  readonly #own: readonly SalvagedChange[] | null;
  readonly #branches: FreeBranch[] = [];
  /** The revisions at which the pages begin that reach the compaction. */
  readonly #starts = new Set<number>();
  /** The leaves that end before the tree, by their last revision. */
  readonly #earlier = new Map<number, { readonly id: number; readonly firstMain: number }>();

  constructor(list: BucketList) {
    this.#list = list;
    this.#own = this.#readShortPast();
  }

  /** Takes a leaf that reaches the compaction, or that ends near the tree's first change. */
  addLeaf(id: number, changes: readonly SalvagedChange[]): void {
    const { compactRevision } = this.#list;
    const firstMain = changes[0]!.main;
    const lastMain = changes.at(-1)!.main;
    if (this.#own === null || firstMain > compactRevision) return;
    if (lastMain >= compactRevision) this.#starts.add(firstMain);
    // A deletion may go on in the next leaf.
    if (lastMain < (this.#own[0]?.main ?? 0) && !changes.at(-1)!.isTombstone)
      this.#earlier.set(lastMain, { id, firstMain });
  }

  addBranch(branch: FreeBranch): void {
    if (this.#own !== null && branch.firstMain <= this.#list.compactRevision)
      this.#branches.push(branch);
  }

  /**
   * True if the tree has almost no past, and lacks several leaves of keys, with no deletion that
   * explains it. Only puts up to `sharedEnd` count.
   */
  *isLacked(sharedEnd: number): Sliced<boolean> {
    const own = new Set(this.#own?.map(({ kv }) => byteText(kv.key)));
    for (const witness of this.#witnesses()) {
      const lost = yield* findingLostKeys(this.#list, witness, own, sharedEnd);
      if (new Set(lost.values()).size < LOST_LEAVES_MIN) continue;
      return (yield* countingUndeleted(this.#list, lost.keys(), witness.end)) > lost.size / 2;
    }
    return false;
  }

  *#witnesses(): Generator<Witness> {
    const { pages, compactRevision } = this.#list;
    let tries = BRANCHES_MAX;
    // A branch comes before its parent, whose last child begins where that branch does.
    for (const branch of this.#branches.toSorted((a, b) => b.lastMain - a.lastMain)) {
      const { id, firstMain, lastMain } = branch;
      if (lastMain < compactRevision && !this.#starts.has(lastMain)) continue;
      if (tries-- === 0) break;
      this.#starts.add(firstMain);
      const lostBytes = hasBranchBelow(pages, id) ? Infinity : pages.pageBytes;
      yield { leaves: leavesOf(pages, id), lostBytes, end: lastMain };
    }
    if (this.#own === null || !isGapless(this.#own, compactRevision)) return;
    const leaves: (Leaf | null)[] = [];
    const end = this.#own[0]!.main;
    for (let first = end; leaves.length < LOST_LEAVES_MIN;) {
      const leaf = this.#earlier.get(first - 1);
      if (leaf === undefined) return;
      leaves.unshift(...leavesOf(pages, leaf.id));
      first = leaf.firstMain;
    }
    yield { leaves, lostBytes: Infinity, end };
  }

  #readShortPast(): SalvagedChange[] | null {
    const { pages, roots, compactRevision } = this.#list;
    const own: SalvagedChange[][] = [];
    for (const leaf of leavesOf(pages, roots.get(KEY_BUCKET))) {
      const changes = leaf && changesOf(leaf);
      // A leaf that cannot be read may have the keys.
      if (changes === null) return null;
      const past = changes.filter(({ main }) => main <= compactRevision);
      if (past.length === 0) break;
      if (own.push(past) > FALSE_PAST_LEAVES_MAX) return null;
      if (changes.at(-1)!.main >= compactRevision) this.#starts.add(past[0]!.main);
    }
    return own.flat();
  }
}

/** True if these changes lead to `revision`, and skip nothing but the revisions of a bump. */
function isGapless(changes: readonly SalvagedChange[], revision: number): boolean {
  const follows = ({ main, sub, value }: SalvagedChange, at: number): boolean => {
    const before = changes[at - 1] ?? { main: main - 1, sub: 0 };
    if (main === before.main) return sub === before.sub + 1;
    return sub === 0 && (main === before.main + 1 || value.length === 0);
  };
  return changes.at(-1)?.main === revision && changes.every(follows);
}

/** The keys that a witness shows at the compaction and that are not `own`, with their leaves. */
function* findingLostKeys(
  { compactRevision }: BucketList,
  { leaves, lostBytes }: Witness,
  own: ReadonlySet<string>,
  sharedEnd: number,
): Sliced<Map<string, number>> {
  const leafOfLostKey = new Map<string, number>();
  let keyBytes = 0;
  for (const leaf of leaves) {
    yield;
    const changes = leaf && changesOf(leaf);
    if (changes === null) {
      // The page was used again. It may have had deletions of the keys before it.
      forgetDeletable(leafOfLostKey, lostBytes);
      continue;
    }
    for (const { main, kv, isTombstone } of changes) {
      if (main > compactRevision) return leafOfLostKey;
      const key = byteText(kv.key);
      if (isTombstone) leafOfLostKey.delete(key);
      else if (
        kv.version > 0 &&
        main <= sharedEnd &&
        !own.has(key) &&
        keyBytes < SOUGHT_BYTES_MAX
      ) {
        leafOfLostKey.set(key, leaf!.id);
        keyBytes += key.length;
      }
    }
  }
  return leafOfLostKey;
}

/** Removes as many keys as the deletions in `bytes` of leaves can have deleted. */
function forgetDeletable(leafOfKey: Map<string, number>, bytes: number): void {
  let left = bytes;
  for (const key of leafOfKey.keys()) {
    if (left <= 0) return;
    left -= DELETION_BYTES_MIN + key.length;
    leafOfKey.delete(key);
  }
}

/** True if a child of `branch` is a branch, so that a lost child may stand for many leaves. */
function hasBranchBelow(pages: DamagedPages, branch: number): boolean {
  const page = pages.read(branch);
  if (page === null) return false;
  for (let index = 0; index < pageCount(page, 0); index++) {
    const child = pages.read(branchChild(page, elementAt(0, index)));
    if (child !== null && pageFlags(child, 0) === PageFlag.branch) return true;
  }
  return false;
}
