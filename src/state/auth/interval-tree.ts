/**
 * A red-black interval tree (Cormen et al., chapters 13 and 14) with the same shape as the one in
 * which etcd keeps a user's permissions.
 *
 * The shape matters for a request whose range is inverted: etcd allows it if its search reaches a
 * permission that contains the range's key. With the tree below, it allows [e, d), but it denies
 * [e, b), because the search stops at the root, which starts after b.
 *
 *            [c, d)
 *           /      \
 *       [a, b)    [e, f)
 *
 * Such a range holds no key. But a transaction can contain one beside a put, and all members of a
 * mixed cluster must then reach the same verdict.
 */
import { type ByteSpan, compareSpans } from "../../base/span.ts";

/** Null is greater than every key. */
type Bound = ByteSpan | null;

/** The keys in [start, end). */
export interface Bounds {
  readonly start: Bound;
  readonly end: Bound;
}

/** An immutable tree, or null for the empty one. */
export type IntervalTree = TreeNode | null;

interface TreeNode extends Bounds {
  readonly isRed: boolean;
  readonly left: IntervalTree;
  readonly right: IntervalTree;
  /** The greatest end in this subtree. */
  readonly endMax: Bound;
}

/** Inserts the intervals in the given order, which determines the shape. */
export function buildIntervalTree(intervals: readonly Bounds[]): IntervalTree {
  return intervals.reduce<IntervalTree>((tree, each) => black(insert(tree, each)), null);
}

/** True if etcd's search for `range`, with end <= start, finds an interval that contains start. */
export function findsInverted(tree: IntervalTree, range: Bounds): boolean {
  if (tree === null || compare(tree.endMax, range.start) <= 0) return false;
  if (compare(range.start, tree.start) < 0) return findsInverted(tree.left, range);
  if (compare(range.start, tree.end) < 0) return true;
  if (compare(tree.start, range.end) >= 0) return false;
  return findsInverted(tree.left, range) || findsInverted(tree.right, range);
}

function insert(tree: IntervalTree, added: Bounds): TreeNode {
  if (tree === null) return join(null, added, null);
  const isLeft = (compare(added.start, tree.start) || compare(added.end, tree.end)) < 0;
  const child = insert(isLeft ? tree.left : tree.right, added);
  const [left, right] = isLeft ? [child, tree.right] : [tree.left, child];
  const grandchild = [child.left, child.right].find((each) => each?.isRed) ?? null;
  if (!child.isRed || grandchild === null) return join(left, tree, right, tree.isRed);
  // Two red nodes in a row: recolour if the uncle is red too, else rotate once or twice.
  if (left?.isRed && right?.isRed) return join(black(left), tree, black(right));
  if (isLeft && grandchild === child.left)
    return black(join(grandchild, child, join(child.right, tree, right)));
  if (!isLeft && grandchild === child.right)
    return black(join(join(left, tree, child.left), child, grandchild));
  const [low, high] = isLeft ? [child, tree] : [tree, child];
  return black(
    join(
      join(low.left, low, grandchild.left),
      grandchild,
      join(grandchild.right, high, high.right),
    ),
  );
}

function join(
  left: IntervalTree,
  { start, end }: Bounds,
  right: IntervalTree,
  isRed = true,
): TreeNode {
  let endMax = end;
  for (const child of [left, right]) {
    if (child !== null && compare(child.endMax, endMax) > 0) endMax = child.endMax;
  }
  return { start, end, isRed, left, right, endMax };
}

function black(node: TreeNode): TreeNode {
  return { ...node, isRed: false };
}

function compare(a: Bound, b: Bound): number {
  return a === null || b === null ? Number(a === null) - Number(b === null) : compareSpans(a, b);
}
