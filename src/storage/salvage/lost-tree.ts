// Judges whether a well-formed file has lost its keys, for a start, `check` and `recover`.
//
// After a lost write, the root page of `key` may hold a page that was there earlier. The real tree
// then lies in the free pages, and has changes from after the end of the false one.
//
// A sound file can have such later changes in its free pages too, so alone they prove nothing:
//
//   their writer                              what they are
//   a commit that a crash has interrupted     the future of this store, each change once
//   several such commits, as in a crash loop  the future of this store, from several commits
//   the leader, while it sent a snapshot      the future of this store, from several commits
//   the source of a restored snapshot         the future of another history, from several commits
//
// Only etcd sends its free pages with a snapshot, and only etcdutl keeps them in a restore.
//
// If a server has run on the false tree, that tree may have passed the end of the real one. The
// free pages then have puts that no compaction has removed, and that the tree lacks all the same.
// Of the writers above, only the last one leaves such puts (`former-cluster.ts`).
//
// None of these writers explains a tree that lacks the keys of its compaction (`lost-past.ts`), or
// more later leaves than a store without a compaction can have left free pages.
//
// A free page can also be the rest of a client's value, with any bytes. So a proof also needs a
// sign in the pages that a meta page leads to, which no client can write.

import { inOneGo, type Sliced } from "../../base/sliced.ts";
import { byteText, compareBytes } from "../../base/text.ts";
import type { Meta } from "../bolt/pages/meta.ts";
import { KEY_BUCKET } from "../bolt/pages/revision-key.ts";
import { type BucketList, listAt } from "./bucket-lists.ts";
import { commitOf } from "./commits.ts";
import type { DamagedPages } from "./damaged-pages.ts";
import { keysAliveAt, OtherHistory, SOUGHT_BYTES_MAX } from "./former-cluster.ts";
import {
  findingLaterPages,
  type LaterLeaf,
  type LaterPages,
  type LeafVisitor,
} from "./later-pages.ts";
import { changesOf, type SalvagedChange } from "./leaves.ts";
import { hasMoreRevisionsThanEntries } from "./log-point.ts";
import { FreePast } from "./lost-past.ts";
import { Stitcher } from "./stitch.ts";
import type { Survey } from "./survey.ts";
import { lastLeafOf, leafFor, leavesOf } from "./walk.ts";

/** A leaf that no compaction has thinned out spans fewer revisions. */
const LEAF_REVISIONS_MAX = 1000;

/** The commits of a tree that has always been one page leave fewer pages free than this. */
const SPARE_PAGES_MAX = 8;

const LIKELY_LOSS = "the bucket `key` has probably lost changes";

/** A sign that the tree of the last commit is not the real one. */
export interface LostTree {
  /** False if crashes, a restore or a Raft snapshot can leave the same pages in a sound file. */
  readonly isLikely: boolean;
  /** True if it is likely, and no client's value can have imitated the evidence. */
  readonly isProven: boolean;
  readonly text: string;
}

/** What the caller already knows of the last commit. It saves work, and changes no verdict. */
export interface TreeHints {
  /** True for a page of the commit, which is then not searched. */
  readonly isUsedPage?: (id: number) => boolean;
  /** True if the commit has a change of the key. Without it, the whole tree may be read. */
  readonly hasKey?: (key: Uint8Array) => boolean;
  readonly onProgress?: (done: number, total: number) => void;
}

/** Where the keys of a commit end. */
export interface TreeEnd {
  readonly list: BucketList;
  /** The revision of its last change; 1 if it has none. */
  readonly end: number;
  /** The revision at which a store on this commit would be. */
  readonly revision: number;
  /** The high-water mark: the first page that no commit up to this one has used. */
  readonly endPage: number;
  readonly isOneLeaf: boolean;
  /** True if it is one leaf without overflow pages, so that no page begins inside a value. */
  readonly isOnePage: boolean;
}

/**
 * Judges the last commit of a file whose pages are well-formed. Null if nothing speaks against it.
 * Of a sound file it reads each free page once, and keeps nothing. @throws DiskError
 */
export function* findingLostTree(pages: DamagedPages, hints: TreeHints): Sliced<LostTree | null> {
  const [meta, previousMeta] = pages.metas;
  const last = meta === undefined ? null : treeEndOf(pages, meta);
  // Checksums prove more than free pages can.
  if (last === null || pages.checksumsOf(meta!) !== undefined) return null;
  const { list, end, revision } = last;
  const laterMin = Math.max(end + 1, revision);
  const point = { revision: laterMin, index: list.index + 1 };
  let lackedPut = 0;
  const [firstLeaf] = leavesOf(pages, list.roots.get(KEY_BUCKET));
  const oldest = (firstLeaf && changesOf(firstLeaf)) ?? [];
  const firstMain = oldest[0]?.main ?? Infinity;
  const { compactRevision } = list;
  const other = new OtherHistory(list, revision);
  const past = new FreePast(list);
  let lacksCompaction = end < compactRevision;
  let hasDeletionAtCompaction = false;
  const visitor: LeafVisitor = {
    wants: (lastMain) =>
      lastMain >= compactRevision || Math.abs(lastMain - firstMain) < LEAF_REVISIONS_MAX,
    visit: (id, changes) => {
      const put = lackedPutOf(last, id, changes) || rivalPutOf(oldest, changes);
      lackedPut ||= put;
      if (put > 0 || changes.at(-1)!.main >= laterMin) other.add(changes);
      past.addLeaf(id, changes);
      const change = changes.findLast(({ main }) => main === compactRevision);
      if (change === undefined) return;
      hasDeletionAtCompaction ||= change.isTombstone;
      lacksCompaction ||= put > 0 && lacksRevisionOf(list, change);
    },
    visitBranch: (branch) => past.addBranch(branch),
  };
  const later = yield* findingLaterPages(pages, point, { ...hints, visitor });
  const hasOtherHistory = lackedPut > 0 || later.leaves.length > 0;
  // A store that never had a second leaf is a few pages, which etcd copies at once.
  const isTiny = last.isOneLeaf && compactRevision === 0;
  // Every tree has a change at its compaction's revision. Old releases of etcd remove a deletion.
  const mayBeRestored = !isTiny && (!lacksCompaction || hasDeletionAtCompaction);
  const isExplained = hasOtherHistory && mayBeRestored && (yield* other.isOfFormerCluster());
  const lost = yield* judgingLaterPages({ ...last, isExplained }, previousMeta, later, hints);
  if (lost?.isLikely === true) return lost;
  if (lackedPut > 0 && !isExplained) {
    return likelyLoss(`a free page has a put of revision ${lackedPut}, which the tree lacks`);
  }
  const sharedEnd = hasOtherHistory ? other.sharedEnd : null;
  if (!(yield* past.isLacked(sharedEnd ?? Infinity))) return lost;
  return likelyLoss(`it lacks keys that free pages show at revision ${compactRevision}`);
}

/** True if the tree has no change at all with the revision of `change`. */
function lacksRevisionOf({ pages, roots }: BucketList, change: SalvagedChange): boolean {
  const leaf = leafFor(pages, roots.get(KEY_BUCKET), change.key);
  return (leaf && changesOf(leaf))?.every(({ main }) => main !== change.main) === true;
}

function likelyLoss(evidence: string): LostTree {
  return { isLikely: true, isProven: false, text: `${LIKELY_LOSS}: ${evidence}` };
}

/** Judges a commit by the leaves from after its end. `isExplained`: they fit a restore. */
function* judgingLaterPages(
  last: TreeEnd & { readonly isExplained: boolean },
  previousMeta: Meta | undefined,
  later: LaterPages,
  hints: TreeHints,
): Sliced<LostTree | null> {
  const { list, end, revision } = last;
  if (later.leaves.length === 0) return null;
  const lacksKey = yield* lackingUpdatedKey(last, later.leaves, hints);
  const room = roomFor(later.leaves, last);
  if (!lacksKey && room === "usual" && !lacksSeveralCommits(last, later)) return null;

  const previous = previousMeta === undefined ? null : treeEndOf(list.pages, previousMeta);
  // No snapshot has left the pages of the previous commit, because this member has written them.
  const hasGoneBack = previous !== null && previous.end > revision && !later.hasList;
  // An entry makes at most one revision. A leaf beyond that may be the rest of a client's value.
  const isReachable = later.leaves.some(({ main }) => main <= revision + list.index);
  const lacksPast = isReachable && lacksKey && !last.isExplained;
  const isLikely = hasGoneBack || lacksPast || room === "unexplained";
  const isProven = hasGoneBack || (lacksPast && isSuspectByItself(last));
  const newest = later.leaves.reduce((max, { lastMain }) => Math.max(max, lastMain), 0);
  const evidence = `it ends at revision ${end}, but free pages reach revision ${newest}`;
  const excuse = "Crashes and snapshots leave such pages";
  let text = `the bucket \`key\` may lack changes: ${evidence}. ${excuse}`;
  if (isLikely) text = `${LIKELY_LOSS}: ${evidence}`;
  if (isProven) text = `the bucket \`key\` has lost its tree: ${evidence}`;
  return { isLikely, isProven, text };
}

/**
 * Judges how many later leaves lie below the commit's high-water mark. A later writer can have used
 * such a page only if the commit had left it free. A compaction can free any number of pages, so
 * after one, the count never makes a loss likely.
 */
function roomFor(
  leaves: readonly LaterLeaf[],
  { list, endPage, isOnePage }: TreeEnd,
): "usual" | "unusual" | "unexplained" {
  const allocated = leaves.filter(({ id }) => id < endPage);
  // Several versions of one leaf count once.
  const count = new Set(allocated.map(({ main, sub }) => `${main}.${sub}`)).size;
  if (count < SPARE_PAGES_MAX) return "usual";
  const fillsFile = 2 * count > endPage;
  if (list.compactRevision === 0) return isOnePage || fillsFile ? "unexplained" : "usual";
  return isOnePage ? "unusual" : "usual";
}

/**
 * The revision of a put in leaf `id` that the tree must have and lacks; or 0. Two histories never
 * join again, so only the last such put of the leaf is looked up. The change of a bump is a put.
 */
function lackedPutOf(
  { list, revision }: TreeEnd,
  id: number,
  changes: readonly SalvagedChange[],
): number {
  const { pages, roots, compactRevision } = list;
  // A transaction can put and delete a key. Old releases of etcd compact both at its revision.
  const hasDeletion = changes.some((each) => each.isTombstone && each.main === compactRevision);
  const first = hasDeletion ? compactRevision + 1 : compactRevision;
  const put = changes.findLast(
    ({ main, isTombstone }) => !isTombstone && main >= first && main <= revision,
  );
  if (put === undefined) return 0;
  const leaf = leafFor(pages, roots.get(KEY_BUCKET), put.key);
  // A leaf that cannot be read may have the put.
  const stored = leaf === null || leaf.id === id ? null : changesOf(leaf);
  if (stored === null) return 0;
  const same = stored.find(({ key }) => compareBytes(key, put.key) === 0);
  return same !== undefined && compareBytes(same.kv.key, put.kv.key) === 0 ? 0 : put.main;
}

/**
 * The revision of a put for which the tree's first leaf has a put of another key; or 0. This shows
 * a tree that has grown from an empty bucket, also after its compaction. A restored tree shares its
 * oldest changes with the former cluster, so only a leaf that begins before the tree counts.
 */
function rivalPutOf(oldest: readonly SalvagedChange[], changes: readonly SalvagedChange[]): number {
  if (changes[0]!.main >= (oldest[0]?.main ?? 0)) return 0;
  const isRival = ({ key, kv }: SalvagedChange): boolean =>
    kv.version > 0 &&
    oldest.some(
      (own) => compareBytes(own.key, key) === 0 && compareBytes(own.kv.key, kv.key) !== 0,
    );
  return changes.find(isRival)?.main ?? 0;
}

/** Says why the last commit of a surveyed file has probably lost its tree; or null. */
export function lostTreeProblem(survey: Survey): string | null {
  const [meta] = survey.pages.metas;
  if (meta === undefined || commitOf(survey, new Stitcher(survey), meta) === null) return null;
  const lost = inOneGo(findingLostTree(survey.pages, {}));
  return lost?.isLikely === true ? lost.text : null;
}

/** Where the keys of a commit end; null if its list or its last leaf cannot be read. */
export function treeEndOf(pages: DamagedPages, { rootPage, endPage }: Meta): TreeEnd | null {
  const list = listAt(pages, rootPage);
  const root = list?.roots.get(KEY_BUCKET);
  const leaf = lastLeafOf(pages, root);
  const changes = leaf && changesOf(leaf);
  if (list === null || changes === null) return null;
  const isOneLeaf = leaf === root || leaf!.id === root;
  const end = changes.at(-1)?.main ?? 1;
  const isOnePage = isOneLeaf && leaf!.page.length <= pages.pageBytes;
  const revision = Math.max(end, list.compactRevision);
  return { list, end, revision, endPage, isOneLeaf, isOnePage };
}

/** True if a commit's own pages show that its later leaves are no imitations. */
function isSuspectByItself({ list, end, revision, isOneLeaf, isOnePage }: TreeEnd): boolean {
  // Without a compaction, a sound tree has every value that was ever written.
  if (list.compactRevision === 0) return isOnePage;
  // A restore with a bump also leaves a tree that ends before its compaction.
  const mayBeBumped = !isOneLeaf && hasMoreRevisionsThanEntries({ index: list.index, revision });
  return end < list.compactRevision && !mayBeBumped;
}

/** True if a later put is of a key that must have existed at the commit, but is not in it. */
function* lackingUpdatedKey(
  { list, revision }: TreeEnd,
  later: readonly LaterLeaf[],
  { hasKey }: TreeHints,
): Sliced<boolean> {
  const { pages } = list;
  const sought = new Set<string>();
  let soughtBytes = 0;
  for (const { id } of later) {
    if (soughtBytes >= SOUGHT_BYTES_MAX) break;
    const page = pages.readUnchecked(id);
    for (const key of keysAliveAt(revision, (page && changesOf({ id, page, start: 0 })) ?? [])) {
      if (hasKey?.(key) === false) return true;
      if (hasKey !== undefined || sought.has(byteText(key))) continue;
      sought.add(byteText(key));
      soughtBytes += key.length;
    }
    yield;
  }
  for (const leaf of leavesOf(pages, list.roots.get(KEY_BUCKET))) {
    const changes = sought.size === 0 ? null : leaf && changesOf(leaf);
    // A leaf that cannot be read may have the keys.
    if (changes === null) return false;
    for (const { kv } of changes) sought.delete(byteText(kv.key));
    yield;
  }
  return sought.size > 0;
}

/**
 * One unfinished commit writes each change once, so leaves that overlap are from several commits.
 * If those commits were later than the last one, they have left a later list of buckets, unless
 * a crash has interrupted each of them. So this is a reason for doubt, and no proof.
 */
function lacksSeveralCommits({ revision }: TreeEnd, { leaves, hasList }: LaterPages): boolean {
  if (hasList) return false;
  const sorted = leaves
    .filter(({ lastMain }) => lastMain > revision)
    .sort((a, b) => a.main - b.main || a.sub - b.sub);
  return sorted.some(({ main, sub, lastMain }, at) => {
    const before = sorted[at - 1];
    return before?.main === main && before.sub === sub && before.lastMain !== lastMain;
  });
}
