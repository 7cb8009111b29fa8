import { PLAIN_BUCKETS } from "../backend/backend.ts";
import type { Meta } from "../bolt/pages/meta.ts";
import { KEY_BUCKET } from "../bolt/pages/revision-key.ts";
import { allLeaves, type BucketList, listAt, readBuckets } from "./bucket-lists.ts";
import { pairsOf } from "./leaves.ts";
import type { LogPoint } from "./log-point.ts";
import { pagesOf, type Stitcher, type Tree } from "./stitch.ts";
import type { Survey } from "./survey.ts";
import { leavesOf } from "./walk.ts";

/** A commit in which every link fits. Without checksums, a page may still be from another time. */
export interface Commit {
  readonly meta: Meta;
  readonly list: BucketList;
  /** Null if the `key` bucket is empty. */
  readonly tree: Tree | null;
  /** The revision at which a store on this commit would be. */
  readonly revision: number;
  /** True if all its pages match their checksums; false if there are no checksums. */
  readonly isVerified: boolean;
}

/** The log index that a commit states, with its revision. */
export function pointOf({ list, revision }: Commit): LogPoint {
  return { index: list.index, revision };
}

/** The commit of a meta page; null if a link does not fit, or a page fails its checksum. */
export function commitOf(survey: Survey, stitcher: Stitcher, meta: Meta): Commit | null {
  const { pages } = survey;
  const list = listAt(pages, meta.rootPage);
  const root = list?.roots.get(KEY_BUCKET);
  if (list === null || root === undefined || readBuckets(list, PLAIN_BUCKETS) === null) return null;
  const tree = stitcher.whole(survey.rootPage(root));
  if (tree === null && allLeaves(pages, root)?.flatMap(pairsOf).length !== 0) return null;
  const revision = Math.max(1, tree?.lastLeaf.last.main ?? 0, list.compactRevision);
  const checksums = pages.checksumsOf(meta);
  if (checksums === undefined) return { meta, list, tree, revision, isVerified: false };
  const read = (id: number): Uint8Array | null => {
    const page = pages.readUnchecked(id);
    return page !== null && checksums.get(id) === pages.checksumOf(page) ? page : null;
  };
  const others = [meta.rootPage, ...PLAIN_BUCKETS.map((name) => list.roots.get(name))];
  if (tree === null) others.push(root);
  const isVerified =
    pagesOf(tree).every(({ id, checksum }) => checksums.get(id) === checksum) &&
    others.every((other) => ![...leavesOf({ read }, other)].includes(null));
  return isVerified ? { meta, list, tree, revision, isVerified } : null;
}
