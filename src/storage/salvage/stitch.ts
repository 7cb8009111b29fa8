// Finds the leaves that a tree of the `key` bucket has up to a revision.
//
// Between compactions a tree changes only at its right edge. So the pages on the path to that
// revision may have been overwritten, while all pages to their left are still in place. A page on
// the path is replaced by another one with the same height and first key, if that reaches past the
// revision by itself. A page to the left is never replaced, as nothing shows where it must end.

import { byRevision } from "./leaves.ts";
import type { KeyPage, Link, Survey } from "./survey.ts";
import { DEPTH_MAX } from "./walk.ts";

/** A page with those of its children that were needed. */
export interface Tree {
  readonly page: KeyPage;
  readonly children: readonly Tree[];
  /** 0 for a leaf. */
  readonly height: number;
  readonly lastLeaf: KeyPage;
  /** True if a page stands in for the one that its parent names. */
  readonly isStitched: boolean;
}

const NO_CHILDREN: readonly Tree[] = [];

/** The pages of a tree. Its leaves are in the order of their revisions. */
export function pagesOf(tree: Tree | null, into: KeyPage[] = []): KeyPage[] {
  if (tree === null) return into;
  into.push(tree.page);
  for (const child of tree.children) pagesOf(child, into);
  return into;
}

/** The leaves of a tree, in the order of their revisions. */
export function leavesIn(tree: Tree | null): KeyPage[] {
  return pagesOf(tree).filter(({ links }) => links === null);
}

/** Builds trees. It remembers each branch, so that many roots cost little more than one. */
export class Stitcher {
  readonly #survey: Survey;
  readonly #whole = new Map<KeyPage, Tree | null>();

  constructor(survey: Survey) {
    this.#survey = survey;
  }

  /** The whole tree below `page`; null unless every link fits. */
  whole(page: KeyPage | undefined, depth = 0): Tree | null {
    if (page === undefined || depth > DEPTH_MAX) return null;
    if (page.links === null)
      return { page, children: NO_CHILDREN, height: 0, lastLeaf: page, isStitched: false };
    if (!this.#whole.has(page)) {
      // A branch that leads back to itself finds this.
      this.#whole.set(page, null);
      const children = this.#wholeChildren(page.links, page.links.length, depth);
      this.#whole.set(page, children && branchOf(page, children, false));
    }
    return this.#whole.get(page)!;
  }

  /** Returns a function that gives the tree below a root up to `revision`, or null. */
  upTo(revision: number): (root: KeyPage) => Tree | null {
    const survey = this.#survey;
    const spares = Map.groupBy(
      [
        ...survey.branches,
        ...survey.leaves.filter(
          ({ first, last }) => first.main <= revision && last.main > revision,
        ),
      ],
      ({ first }) => first.main,
    );
    const known = new Map<KeyPage, Tree | null>();
    const below = (page: KeyPage, depth: number): Tree | null => {
      if (page.links === null) return page.last.main >= revision ? this.whole(page) : null;
      if (known.has(page) || depth > DEPTH_MAX) return known.get(page) ?? null;
      known.set(page, null);
      const place = Math.max(
        0,
        page.links.findLastIndex(({ main }) => main <= revision),
      );
      const left = this.#wholeChildren(page.links, place, depth);
      if (left === null) return null;
      const link = page.links[place]!;
      const named = survey.follow(link);
      for (const child of [named, ...(spares.get(link.main) ?? [])]) {
        const last = child?.first.sub === link.sub ? below(child, depth + 1) : null;
        if (last === null || last.height !== (left[0] ?? last).height) continue;
        known.set(page, branchOf(page, [...left, last], child !== named));
        break;
      }
      return known.get(page)!;
    };
    return (root) => below(root, 0);
  }

  /**
   * The trees of the first `count` links; null unless they are whole, in order and equally high.
   */
  #wholeChildren(links: readonly Link[], count: number, depth: number): Tree[] | null {
    const children: Tree[] = [];
    for (let at = 0; at < count; at++) {
      const child = this.whole(this.#survey.follow(links[at]!), depth + 1);
      if (child === null || child.height !== (children[0] ?? child).height) return null;
      const next = links[at + 1];
      if (next !== undefined && byRevision(child.lastLeaf.last, next) >= 0) return null;
      children.push(child);
    }
    return children;
  }
}

function branchOf(page: KeyPage, children: readonly Tree[], hasSpare: boolean): Tree {
  const { height, lastLeaf, isStitched } = children.at(-1)!;
  return { page, children, height: height + 1, lastLeaf, isStitched: isStitched || hasSpare };
}
