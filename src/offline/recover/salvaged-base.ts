// The base of a partial result: all intact changes, as `--allow-damaged` finds them.

import { FIRST_REVISION } from "../../state/mvcc/types.ts";
import { KEY_BUCKET } from "../../storage/bolt/pages/revision-key.ts";
import { findChanges } from "../../storage/salvage/find-changes.ts";
import type { SalvagedChange } from "../../storage/salvage/leaves.ts";
import { hasMoreRevisionsThanEntries } from "../../storage/salvage/log-point.ts";
import { byteText } from "../../storage/salvage/plain-buckets.ts";
import type { Root } from "../../storage/salvage/walk.ts";
import type { Base } from "./base.ts";
import { emptyRun, endOf } from "./bases.ts";
import type { UncheckedValues } from "./copy-base.ts";
import type { Evidence } from "./evidence.ts";
import type { Findings } from "./findings.ts";
import { LastWrites } from "./last-writes.ts";
import type { Anchor } from "./put-index.ts";
import { LISTED_MAX } from "./report.ts";

function newestAnchor({ puts }: Evidence): Anchor | null {
  let newest: Anchor | null = null;
  for (const each of puts.anchors()) if (each.revision > (newest?.revision ?? 0)) newest = each;
  return newest;
}

/**
 * Takes the changes before the newest anchor, so that the log can go on from there. If the file is
 * ahead of the log, it takes all changes.
 */
export function salvagedBase(evidence: Evidence): Base {
  const { survey, lists, log } = evidence;
  const anchor = newestAnchor(evidence);
  const listed = lists.at(-1)?.index ?? 0;
  const stored = survey.leaves.reduce((max, { last }) => Math.max(max, last.main), FIRST_REVISION);
  const found = log.runs.find(
    (run) =>
      anchor !== null &&
      run.isAuthentic &&
      anchor.index >= run.first &&
      anchor.index <= endOf(evidence, run),
  );
  const goesOn =
    anchor !== null &&
    found !== undefined &&
    found.last >= listed &&
    !hasMoreRevisionsThanEntries({ index: found.last, revision: stored }, anchor);
  const index = goesOn ? anchor.index : listed;
  const revision = goesOn ? anchor.revision : stored;
  const run = goesOn ? found : emptyRun(index);
  const end = goesOn ? endOf(evidence, run) : index;
  return {
    source: "the intact pages of the database",
    trust: "salvaged",
    survey,
    tree: null,
    index,
    revision,
    compactRevision: revision,
    list: null,
    run,
    end,
  };
}

/**
 * The newest root that a list names, if it is not plainly a part of a larger tree. The lists of the
 * two commits come first, because any other may be a client's value.
 */
function likeliestRoot({ survey, lists, committedLists }: Evidence): Root | undefined {
  const first = survey.branches.reduce((min, page) => Math.min(min, page.first.main), Infinity);
  const roots = [...lists, ...committedLists].map((list) => list.roots.get(KEY_BUCKET) ?? 0);
  return roots.findLast((root) => {
    const page = survey.rootPage(root);
    return page !== undefined && page.links !== null && page.first.main === first;
  });
}

/** Yields the changes of a salvaged base, and records what is lost or may have been deleted. */
export function* salvagedChanges(
  evidence: Evidence,
  base: Base,
  unchecked: UncheckedValues,
  findings: Findings,
): Generator<SalvagedChange> {
  const { survey, puts, compactRevision, longValues } = evidence;
  const anchor = newestAnchor(evidence);
  const run = evidence.log.runs.find((each) => anchor !== null && each.reaches(anchor.index));
  // A start on the damaged file gives old revisions to new puts.
  const laterFrom = run === undefined ? Infinity : run.endOfTerm(run.termAt(anchor!.index));
  const rejects = ({ kv }: SalvagedChange): boolean => {
    const origin = puts.firstEntryOf(kv);
    const isLater = origin > laterFrom && origin <= run!.last && kv.modRevision < anchor!.revision;
    findings.hasTwoHistories ||= isLater;
    return isLater;
  };
  const lastWrites = new LastWrites(
    evidence,
    Math.min(base.index, run?.last === laterFrom ? Infinity : laterFrom),
  );
  let last = FIRST_REVISION;
  const root = likeliestRoot(evidence);
  if (!evidence.committedLists.some((list) => list.roots.get(KEY_BUCKET) === root))
    findings.doubt("no commit leads to the pages of the keys, and a value can imitate such a page");
  for (const found of findChanges({ survey, root, compactRevision, rejects })) {
    const { change, isOrphan, followsLoss } = found;
    if (change.main > base.revision) break;
    const from = (followsLoss ? last : Math.max(last, compactRevision)) + 1;
    if (from < change.main) findings.lose({ from, to: change.main - 1 });
    last = change.main;
    // A free page may have kept a put whose tombstone a compaction has removed.
    if (
      change.main <= compactRevision &&
      !change.isTombstone &&
      isOrphan &&
      lastWrites.hasDeleted(change.kv)
    )
      continue;
    // A leaf outside the tree may be a client's value, whose own leaf has lost its first page.
    const needsEntry = isOrphan || longValues.mayHideOldBlock(found);
    const isUnchecked =
      (isOrphan && change.main <= compactRevision) ||
      (needsEntry && puts.firstEntryOf(change.kv) === 0);
    if (isUnchecked && unchecked.size < LISTED_MAX)
      unchecked.set(byteText(change.kv.key), change.main);
    yield change;
  }
  if (last < base.revision) findings.lose({ from: last + 1, to: base.revision });
}
