// Finds the changes that a damaged file still has.
//
// The tree of the `key` bucket gives most of them. A lost branch or meta page leaves *orphans*:
// intact leaves that no tree reaches. Each leaf has its page number and its revisions, so a scan
// of the file finds them. But free pages hold old leaves too, and those may have changes that a
// compaction has removed. Such a change can bring back a deleted key. So the change of an orphan
// is used only where the tree has lost something, or if no compaction can have removed it.

import { META_PAGES } from "../bolt/pages/format.ts";
import { byRevision, pairsOf, type Revision } from "./leaves.ts";
import { copiesOf, type Copy } from "./merge.ts";
import type { KeyPage, Survey } from "./survey.ts";
import { leavesOf, type Root } from "./walk.ts";

/** What `findChanges` searches. */
export interface Search {
  readonly survey: Survey;
  /** The root of the `key` bucket, unless that is lost. */
  readonly root: Root | undefined;
  /** No compaction has removed a change of a later revision. Infinity if that is not known. */
  readonly compactRevision: number;
  /** Returns true for a copy of a change that must be left out. */
  readonly rejects: (copy: Copy) => boolean;
  /** Returns true for a leaf whose place in the tree counts as lost, so that orphans fill it. */
  readonly distrusts?: (leaf: KeyPage) => boolean;
}

/** The intact leaves that the tree reaches, and the places between them where it has lost some. */
class Reached {
  /** Ascending. */
  readonly places: KeyPage[] = [];
  /** Has n if something is lost between the leaves n − 1 and n. */
  readonly #holes = new Set<number>();

  /** By default, the loss is behind the last leaf so far. */
  noteLoss(place = this.places.length): void {
    this.#holes.add(place);
  }

  locate(revision: Revision): "leaf" | "hole" | "between" {
    const { places } = this;
    let low = 0;
    let high = places.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (byRevision(places[middle]!.last, revision) < 0) low = middle + 1;
      else high = middle;
    }
    if (low < places.length && byRevision(places[low]!.first, revision) <= 0) return "leaf";
    return this.#holes.has(low) ? "hole" : "between";
  }
}

function isIntact(leaf: KeyPage): boolean {
  return !leaf.looksDamaged && !leaf.isRefuted;
}

function walkTree({ survey, root, distrusts }: Search): Reached {
  const reached = new Reached();
  for (const leaf of leavesOf(survey.pages, root)) {
    const found = leaf === null ? undefined : survey.keyPage(leaf.id);
    const isDistrusted = found !== undefined && distrusts?.(found) === true;
    // Such a tree may have grown from any leaf of the true one.
    if (isDistrusted) reached.noteLoss(0);
    if (found !== undefined && isIntact(found) && !isDistrusted) reached.places.push(found);
    else if (leaf === null || pairsOf(leaf).length > 0) reached.noteLoss();
  }
  if (survey.pages.metas.length < META_PAGES) reached.noteLoss();
  return reached;
}

/** An intact change, and how it was found. */
export interface FoundChange extends Copy {
  readonly isOrphan: boolean;
  /** True if changes may be lost between the previous change and this one. */
  readonly followsLoss: boolean;
}

/** Yields each intact change once, oldest first. @throws DiskError */
export function* findChanges(search: Search): Generator<FoundChange> {
  const { survey, compactRevision, rejects } = search;
  const reached = walkTree(search);
  const isMissed = (change: Revision): boolean => {
    const place = reached.locate(change);
    return place === "hole" || (place === "between" && change.main > compactRevision);
  };
  const inTree = new Set(reached.places);
  const leaves = survey.leavesWith(inTree).filter(isIntact);
  let previous: KeyPage | undefined;
  for (const copies of copiesOf(survey, leaves)) {
    const copy = copies.find(
      (each) => (inTree.has(each.leaf) || isMissed(each.change)) && !rejects(each),
    );
    if (copy === undefined) continue;
    const { change, leaf } = copy;
    const followsLoss =
      leaf !== previous && reached.locate({ main: change.main, sub: change.sub - 1 }) === "hole";
    previous = leaf;
    yield { change, leaf, isOrphan: !inTree.has(leaf), followsLoss };
  }
}
