// A server that starts on a damaged database gives old revisions to new writes. This file finds
// that start without a base, so that a partial result does not merge the two histories.

import type { SalvagedChange } from "../../storage/salvage/leaves.ts";
import { copiesOf } from "../../storage/salvage/merge.ts";
import type { KeyPage } from "../../storage/salvage/survey.ts";
import { hasSameShape, isClean } from "./copy-base.ts";
import type { Evidence } from "./evidence.ts";
import type { DamagedLog } from "./log.ts";
import type { Anchor } from "./put-index.ts";
import { isSame } from "./requests.ts";

/** So many of a term's first anchors are compared. A few of them may repeat older puts. */
const FIRST_ANCHORS = 9;
/** A refused put can equal a stored change, so this many anchors may be out of order by chance. */
const STRAY_ANCHORS_MAX = 1;

/** The last entry before a start on a damaged database; Infinity if the files show none. */
export function findFork(evidence: Evidence): number {
  const { runs } = evidence.log;
  const firstTerm = runs[0]?.termAt(runs[0].first) ?? 0;
  if (!runs.some((run) => run.termAt(run.lastWrite) > firstTerm)) return Infinity;
  const terms = [...termsThatGoBack(evidence), ...termsWithRivals(evidence)];
  const term = Math.min(...terms.filter((each) => each > firstTerm));
  return runs.find((run) => run.termAt(run.last) >= term)?.endOfTerm(term - 1) ?? Infinity;
}

/** The terms that begin with revisions which an earlier term had passed. */
function* termsThatGoBack(evidence: Evidence): Generator<number> {
  const { puts, log, lists, commits } = evidence;
  const anchors = [...puts.anchors()].sort((a, b) => a.index - b.index);
  const [last] = commits;
  const isPassed = ({ index, revision }: Anchor): boolean =>
    log.termAt(index) < last!.list.term && revision > last!.revision;
  if (last && anchors.some(isPassed)) yield log.termAt(anchors.findLast(isPassed)!.index) + 1;
  // What a later term has committed too was not lost at its start. Such an anchor is too high if a
  // client has written the same value again, and the log lacks that put.
  const inTree = entriesOfLastTree(evidence);
  const mayBeLost = ({ index }: Anchor): boolean =>
    !last || !inTree.has(index) || log.termAt(index) >= last.list.term;
  yield* termsAfterReplays(anchors, log, mayBeLost);
  let reached = 0;
  for (const [term, own] of Map.groupBy(anchors, ({ index }) => log.termAt(index))) {
    for (const list of lists) {
      if (list.term > 0 && list.term < term) reached = Math.max(reached, list.compactRevision);
    }
    const first = own.slice(0, FIRST_ANCHORS);
    const passed = reached;
    if (first.filter(({ revision }) => revision <= passed).length > first.length / 2) yield term;
    for (const { revision } of own.filter(mayBeLost)) reached = Math.max(reached, revision);
  }
}

/** The entries whose puts are in the tree of the last commit. */
function entriesOfLastTree(evidence: Evidence): Set<number> {
  const { survey, puts } = evidence;
  const entries = new Set<number>();
  for (const leaf of evidence.leavesOfLastTree()) {
    for (const { kv } of survey.changesIn(leaf)) entries.add(puts.firstEntryOf(kv));
  }
  return entries;
}

/**
 * A server that starts on too few revisions applies the last entries of the term before again, at
 * lower revisions. Its own term may then begin above all that is left of the first history.
 */
function* termsAfterReplays(
  anchors: readonly Anchor[],
  log: DamagedLog,
  mayBeLost: (anchor: Anchor) => boolean,
): Generator<number> {
  let highest: Anchor[] = [];
  let behind = 0;
  // A refused put that equals a change from before the log is below this.
  const floor = anchors[STRAY_ANCHORS_MAX]?.revision ?? 0;
  for (const anchor of anchors) {
    const passed = highest[STRAY_ANCHORS_MAX];
    if (passed && anchor.revision > floor && anchor.revision < passed.revision) {
      if (++behind > STRAY_ANCHORS_MAX)
        yield Math.max(log.termAt(passed.index) + 1, log.termAt(anchor.index));
    }
    if (!mayBeLost(anchor)) continue;
    highest = [...highest, anchor]
      .sort((a, b) => b.revision - a.revision)
      .slice(0, STRAY_ANCHORS_MAX + 1);
  }
}

/** The terms that have made a revision of which a page has another, earlier put. */
function termsWithRivals({ survey, puts, log, wasRestored }: Evidence): Set<number> {
  const terms = new Set<number>();
  const termOf = ({ kv }: SalvagedChange): number => log.termAt(puts.firstEntryOf(kv));
  const leaves = survey.leaves.filter((leaf) => isClean({ leaf }));
  for (const copies of copiesOf(survey, leaves)) {
    const [one, ...others] = copies.map(({ change }) => change).filter((each) => !each.isTombstone);
    for (const other of others) {
      // A flipped bit changes the shape or the value, but not both.
      const isLogged = (): boolean => termOf(one!) > 0 && termOf(other) > 0;
      if (isSame(one!.value, other.value) || termOf(one!) === termOf(other)) continue;
      const isRival = !hasSameShape(one!, other) && !isSame(one!.kv.value, other.kv.value);
      // The free pages of a restored file may have the former cluster's puts.
      if (!isLogged() && !(isRival && !wasRestored)) continue;
      const later = termOf(one!) > termOf(other) ? one! : other;
      // A later term may have repeated a put, so only a put that occurs once tells its term.
      if (puts.isUnique(later.kv)) terms.add(termOf(later));
    }
  }
  return terms;
}

/**
 * True if the leaves outside the last commit may be the former cluster's: the member came from a
 * restore, its commits and its log are whole, and no put of the log is later than the last commit.
 */
export function mayHaveFormerLeaves({ log, commits, puts }: Evidence): boolean {
  const [last, previous] = commits;
  if (!log.beginsWithRestore || !last || !previous || log.runs.length !== 1) return false;
  if (log.damage.length > 0 || !log.runs[0]!.reaches(last.list.index)) return false;
  return [...puts.anchors()].every(({ revision }) => revision <= last.revision);
}

/**
 * The leaves with changes of the history that a result leaves out, and the first such revision in
 * each. That history is the one after `fork`, or with `isLastOnly` the one before the log.
 */
export function foreignLeaves(
  evidence: Evidence,
  fork: number,
  isLastOnly: boolean,
): Map<KeyPage, number> {
  const { survey, puts } = evidence;
  const foreign = new Map<KeyPage, number>();
  if (fork === Infinity && !isLastOnly) return foreign;
  const own = new Set(evidence.leavesOfLastTree());
  for (const leaf of survey.leaves) {
    const changes = survey.changesIn(leaf);
    const origins = changes.map(({ kv }) => puts.firstEntryOf(kv));
    let at = origins.findIndex((origin) => origin > fork);
    // A deletion does not tell its entry, so it is counted with the put that follows it.
    while (changes[at - 1]?.isTombstone === true) at--;
    if (at >= 0) foreign.set(leaf, changes[at]!.main);
    else if (isLastOnly && !own.has(leaf) && origins.every((origin) => origin === 0))
      foreign.set(leaf, 0);
  }
  return foreign;
}
