// A file can be well-formed although it has lost its keys: after a lost write, the root page of
// `key` may hold a leaf that was there earlier. The real tree then lies in the free pages.
//
// A sound file has newer changes in free pages too, if its writer died in the middle of a commit.
// So newer changes alone prove nothing.

import { ADVISED_BUMP } from "../restore/restored-revisions.ts";
import { findLists } from "./bucket-lists.ts";
import { type Commit, commitOf } from "./commits.ts";
import { hasMoreRevisionsThanEntries } from "./log-point.ts";
import { byteText } from "./plain-buckets.ts";
import { leavesIn, Stitcher } from "./stitch.ts";
import type { KeyPage, Survey } from "./survey.ts";

/** Bounds the memory of the search. One missing key is enough. */
const SOUGHT_KEYS_MAX = 10_000;
/** A cluster takes fewer writes than this while its snapshot is downloaded. */
const DOWNLOAD_ENTRIES_MAX = 100_000;

/** Says why the tree of the last commit, though well-formed, is not the real one; or null. */
export function lostTreeProblem(survey: Survey): string | null {
  const [meta] = survey.pages.metas;
  const commit = meta === undefined ? null : commitOf(survey, new Stitcher(survey), meta);
  if (commit === null || commit.isVerified || mayBeJustRestored(survey, commit)) return null;
  const end = commit.tree?.lastLeaf.last.main ?? 1;
  const later = survey.leaves.filter(({ last }) => last.main > end && last.main >= commit.revision);
  if (later.length === 0) return null;
  if (!lacksUpdatedKey(survey, commit, later) && !lacksSeveralCommits(survey, commit, later))
    return null;
  const newest = later.reduce((max, { last }) => Math.max(max, last.main), 0);

  return (
    `the bucket \`key\` has lost its tree: it ends at revision ${end}, ` +
    `but free pages go on to revision ${newest}`
  );
}

/**
 * The free pages of etcd's snapshot have writes from the time of its download, and a restore keeps
 * them. Only a restore gives more revisions than entries. Such writes add a few leaves, so they do
 * not explain a root that is only a part of a larger tree.
 */
function mayBeJustRestored({ branches }: Survey, { list, tree, revision }: Commit): boolean {
  if (tree === null || tree.page.links === null) return false;
  if (branches.some(({ first }) => first.main > tree.lastLeaf.last.main)) return false;
  // A restore with a bump marks the store as compacted far beyond the revisions of those writes.
  // So only the revisions after such a mark can show a further restore, without a bump.
  const { index, compactRevision } = list;
  const start = { index: 0, revision: compactRevision >= ADVISED_BUMP ? compactRevision : 1 };
  return index < DOWNLOAD_ENTRIES_MAX && hasMoreRevisionsThanEntries({ index, revision }, start);
}

/** True if a later put is of a key that must have existed at the commit, but is not in it. */
function lacksUpdatedKey(
  survey: Survey,
  { tree, revision }: Commit,
  later: readonly KeyPage[],
): boolean {
  const sought = new Set<string>();
  for (const leaf of later) {
    if (sought.size >= SOUGHT_KEYS_MAX) break;
    for (const { main, kv } of survey.changesIn(leaf)) {
      if (main >= revision && kv.version > 0 && kv.createRevision <= revision)
        sought.add(byteText(kv.key));
    }
  }
  for (const leaf of leavesIn(tree)) {
    if (sought.size === 0) break;
    for (const { kv } of survey.changesIn(leaf)) sought.delete(byteText(kv.key));
  }
  return sought.size > 0;
}

/** One unfinished commit writes each change once. Leaves that overlap are from several commits. */
function lacksSeveralCommits(
  survey: Survey,
  { list, revision }: Commit,
  later: readonly KeyPage[],
): boolean {
  if (findLists(survey).some(({ index }) => index > list.index)) return false;
  return later.some(({ first, last }, at) => {
    const before = later[at - 1];
    return (
      before?.first.main === first.main &&
      Math.min(before.last.main, last.main) > revision &&
      before.first.sub === first.sub &&
      before.last.main !== last.main
    );
  });
}
