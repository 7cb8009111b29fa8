// Proposes bases. Nothing here proves one: `attempt` does that.

import { assert } from "../../base/assert.ts";
import { FIRST_REVISION } from "../../state/mvcc/types.ts";
import { KEY_BUCKET } from "../../storage/bolt/pages/revision-key.ts";
import { type Commit, pointOf } from "../../storage/salvage/commits.ts";
import { byRevision } from "../../storage/salvage/leaves.ts";
import {
  entriesWithoutRevision,
  hasMoreRevisionsThanEntries,
} from "../../storage/salvage/log-point.ts";
import { leavesIn, type Tree } from "../../storage/salvage/stitch.ts";
import type { KeyPage, Survey } from "../../storage/salvage/survey.ts";
import type { Base } from "./base.ts";
import type { Evidence } from "./evidence.ts";
import type { Anchor } from "./put-index.ts";
import { Run } from "./run.ts";

/** Each attempt copies the database, so only the likeliest trees and compactions are tried. */
const TREES_MAX = 3;
const COMPACTIONS_MAX = 4;
/** Each look for the next anchor visits all puts of the log. */
const FALSE_ANCHORS_MAX = 20;
/** Bounds the time to find different trees among the many old copies of a root. */
const ROOTS_MAX = 200;

/**
 * A disk that has lost all of the log's writes for this many leaves has not kept all the leaves.
 */
const UNLOGGED_LEAVES_MIN = 4;

/** A run without entries, for a state at `index` that the log does not reach. */
export function emptyRun(index: number): Run {
  return new Run(index + 1, () => {
    assert(false, "recover: a read of an empty run");
  });
}

/**
 * The last entry of a run that belongs to the history of the database. A server that starts on a
 * WAL without its end gives the lost indexes to new entries, in a new term.
 */
export function endOf({ lists }: Evidence, run: Run): number {
  let end = run.lastWrite === 0 ? run.last : run.endOfTerm(run.termAt(run.lastWrite));
  for (const { index, term } of lists) {
    if (term > 0 && term < run.termAt(index)) end = Math.min(end, run.endOfTerm(term));
  }
  return end;
}

/** The empty store, if the log begins with the cluster itself. */
export function emptyBase(evidence: Evidence): Base | null {
  const { log, survey } = evidence;
  const [run] = log.runs;
  // Without a write, the log may have lost the very records that show a restore.
  if (run?.first !== 1 || !run.isAuthentic || evidence.wasRestored || run.lastWrite === 0)
    return null;
  return {
    source: "the empty store",
    trust: "exact",
    survey,
    tree: null,
    index: 0,
    revision: FIRST_REVISION,
    compactRevision: 0,
    list: null,
    run,
    end: endOf(evidence, run),
  };
}

/** A whole commit, at the index that it states. */
export function commitBase(
  evidence: Evidence,
  survey: Survey,
  { list, tree, revision }: Commit,
  { source, trust }: Pick<Base, "source" | "trust">,
): Base {
  const { index, term, compactRevision } = list;
  const fits = (run: Run): boolean =>
    run.reaches(index) && (index < run.first || term === 0 || run.termAt(index) === term);
  const fitting = evidence.log.runs.filter(fits);
  const run =
    fitting.findLast(({ isAuthentic }) => isAuthentic) ?? fitting.at(-1) ?? emptyRun(index);
  const end = run.isAuthentic ? Math.max(index, endOf(evidence, run)) : index;
  return { source, trust, survey, tree, index, revision, compactRevision, list, run, end };
}

/** The last commit, unless anything in the file suggests that a write to it was lost. */
export function intactCommit(evidence: Evidence): Commit | null {
  const { commits, lists, newestRevision, likelyLoss, survey } = evidence;
  const [last, previous] = commits;
  if (!last || !previous || likelyLoss !== null || showsLostWrite(evidence, last, previous))
    return null;
  if (newestRevision > last.revision || last.list.index !== lists.at(-1)?.index) return null;
  // The revision of a commit may come from its compaction mark alone.
  const treeEnd = last.tree?.lastLeaf.last.main ?? 0;
  return survey.leaves.some((each) => each.last.main > treeEnd) ? null : last;
}

/**
 * True if two whole commits contradict each other or the log. Later pages alone do not count, as
 * sound files have them too: `Evidence.likelyLoss` judges those.
 */
export function showsLostWrite(evidence: Evidence, last: Commit, previous: Commit): boolean {
  const { hasRegressed, log, puts } = evidence;
  if (hasRegressed || last.meta.txid !== previous.meta.txid + 1) return true;
  if (hasMoreRevisionsThanEntries(pointOf(last), pointOf(previous)) && !log.beginsWithRestore)
    return true;
  for (const { index, revision } of puts.anchors()) {
    if (index <= last.list.index && revision > last.revision) return true;
  }
  // Only a new change or a compaction moves the last leaf. If neither shows, it is an old copy.
  const leaf = last.tree?.lastLeaf;
  const hasMoved = leaf?.start === 0 && leaf !== previous.tree?.lastLeaf && previous.tree !== null;
  const isOldCopy = hasMoved && last.revision === previous.revision;
  return isOldCopy && leaf.first.main > last.list.compactRevision;
}

/**
 * True if the trees of both commits could be older copies, while the log has lost the entries that
 * would show it. `logged`: the last point of the log whose revision is known.
 */
export function mayLag(evidence: Evidence, logged: Anchor | null): boolean {
  const { commits, log } = evidence;
  const last = commits[0]!;
  const logEnd = log.runs.at(-1)?.last;
  if (logEnd === undefined || log.isCutOff) return false;
  if (logged === null && last.list.index <= logEnd) return false;
  // A tree that lags would have fewer revisions than its entries allow.
  if (logged !== null && entriesWithoutRevision(pointOf(last), logged) <= 0) return false;
  return !isFarAhead(evidence, logged);
}

/** True if the last commit has several leaves of which the log has nothing. See `mayLag`. */
function isFarAhead(evidence: Evidence, logged: Anchor | null): boolean {
  const { commits, log, lastRevisionOfFirstRun } = evidence;
  const last = commits[0]!;
  const logEnd = log.runs.at(-1)?.last ?? 0;
  const lastLogged = Math.max(
    lastRevisionOfFirstRun,
    logged?.revision ?? last.revision - (last.list.index - logEnd),
  );
  return (
    leavesIn(last.tree).filter(({ first }) => first.main > lastLogged).length >= UNLOGGED_LEAVES_MIN
  );
}

/** The first anchor gives the longest replay, and so the most checks. */
export type AnchorChoice = "first" | "last";

/** An anchor of a run, among those from `revision` on. */
function anchorIn(
  evidence: Evidence,
  run: Run,
  revision: number,
  choice: AnchorChoice,
): Anchor | null {
  // A put that no commit has reached may repeat one from before the log.
  // Without any list the users are lost, so the result is partial anyway.
  const end = Math.min(endOf(evidence, run), evidence.lists.at(-1)?.index ?? Infinity);
  let best: Anchor | null = null;
  for (const anchor of evidence.puts.anchors()) {
    if (anchor.revision < revision || anchor.index < run.first || anchor.index > end) continue;
    // A commit from before the entry cannot have its change.
    if (
      evidence.commits.some(
        (commit) =>
          commit !== null && commit.list.index < anchor.index && commit.revision >= anchor.revision,
      )
    )
      continue;
    if (
      best === null ||
      (choice === "first" ? anchor.index < best.index : anchor.revision > best.revision)
    )
      best = anchor;
  }
  return best;
}

/** The state next to an anchor: before its entry, unless a compaction has removed that state. */
function baseAt(
  evidence: Evidence,
  run: Run,
  compactRevision: number,
  choice: AnchorChoice,
): Base | null {
  let anchor = anchorIn(evidence, run, compactRevision, choice);
  for (let left = FALSE_ANCHORS_MAX; anchor !== null && left > 0; left--) {
    // A refused put can equal an older change. The next anchor is then too many revisions ahead.
    const next = anchorIn(evidence, run, anchor.revision + 1, "first");
    if (next === null || !hasMoreRevisionsThanEntries(next, anchor)) break;
    anchor = next;
  }
  if (anchor === null) return null;
  const back = anchor.revision > compactRevision ? 1 : 0;
  return {
    source: "the database",
    trust: "intact",
    survey: evidence.survey,
    tree: null,
    index: anchor.index - back,
    revision: anchor.revision - back,
    compactRevision,
    list: null,
    run,
    end: endOf(evidence, run),
  };
}

/** The intact commit, cut back to an anchor; null if the run has none. */
export function alignedBase(
  evidence: Evidence,
  run: Run,
  { list, tree }: Commit,
  choice: AnchorChoice,
): Base | null {
  const base = baseAt(evidence, run, list.compactRevision, choice);
  return base && { ...base, tree };
}

/** Old and stitched trees, each cut back to the first anchor after a recent compaction. */
export function* linkedBases(evidence: Evidence, run: Run): Generator<Base> {
  let triedRevision = 0;
  for (const compactRevision of recentCompactions(evidence, run)) {
    const base = baseAt(evidence, run, compactRevision, "first");
    if (base === null || base.revision === triedRevision) continue;
    triedRevision = base.revision;
    for (const tree of treesUpTo(evidence, base.revision)) {
      const source = `${tree.isStitched ? "a stitched tree" : "the older pages"} of the database`;
      yield { ...base, source, trust: "linked", tree };
    }
  }
}

/** Newest first. */
function recentCompactions({ lists, compactRevision }: Evidence, run: Run): number[] {
  const revisions = new Set(lists.map((list) => list.compactRevision)).add(0);
  const later: number[] = [];
  for (const { request } of run.events) {
    if (request.case !== "compaction") continue;
    if (request.value.revision <= compactRevision)
      revisions.add(Math.max(0, request.value.revision));
    else later.push(request.value.revision);
  }
  // Only gaps in leaves may show that the next compaction has run.
  if (!revisions.has(compactRevision) && later.length > 0) revisions.add(later[0]!);
  return [...revisions].sort((a, b) => b - a).slice(0, COMPACTIONS_MAX);
}

function* treesUpTo(evidence: Evidence, revision: number): Generator<Tree> {
  const stitch = evidence.stitcher.upTo(revision);
  const trees = possibleRoots(evidence).flatMap(
    (root) => (root.first.main > revision + 1 ? null : stitch(root)) ?? [],
  );
  trees.sort(
    (a, b) =>
      byRevision(a.page.first, b.page.first) ||
      Number(a.isStitched) - Number(b.isStitched) ||
      byRevision(b.page.last, a.page.last),
  );
  const seen = new Set<string>();
  for (const tree of trees.slice(0, ROOTS_MAX)) {
    const name = leavesIn(tree)
      .map(({ id }) => id)
      .join();
    if (!seen.has(name)) yield tree;
    seen.add(name);
    if (seen.size === TREES_MAX) return;
  }
}

/** The pages that begin where a root began. Any other would give a tree without its oldest keys. */
function possibleRoots({ survey, lists, commits }: Evidence): KeyPage[] {
  const { leaves, branches, pages } = survey;
  const all = [...branches, ...leaves];
  const firsts = new Set([FIRST_REVISION + 1]);
  const named = lists.flatMap(({ roots }) => survey.rootPage(roots.get(KEY_BUCKET) ?? 0) ?? []);
  // Most old lists name a page that has since become a leaf, which the larger tree spans.
  const isInner = (page: KeyPage): boolean =>
    page.links === null &&
    page.start === 0 &&
    branches.some(({ first }) => first.main < page.first.main);
  for (const root of new Set(named)) {
    if (!isInner(root) || commits.some((commit) => commit?.tree?.page === root))
      firsts.add(root.first.main);
  }
  // A file that has its beginning and its end has not lost all of its oldest pages.
  if (pages.metas.some(({ endPage }) => endPage <= pages.endPage)) {
    firsts.add(branches.reduce((min, { first }) => Math.min(min, first.main), Infinity));
    // That branch may be from before a compaction. A later root begins before any branch ends.
    const firstEnd = branches.reduce((min, { last }) => Math.min(min, last.main), Infinity);
    for (const { first, links } of branches) {
      if (first.main < firstEnd && survey.follow(links![0]!)?.links) firsts.add(first.main);
    }
  }
  return all.filter(({ first }) => firsts.has(first.main));
}
