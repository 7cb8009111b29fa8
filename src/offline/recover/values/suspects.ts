// Decides which lone values are in doubt. That depends on when their leaves were written, and not
// on their revisions: a compaction, a defragmentation and a restore write old values again.

import { leavesIn } from "../../../storage/salvage/stitch.ts";
import type { Base } from "../base.ts";
import type { Evidence } from "../evidence.ts";
import { SETTLED_BYTES } from "../run.ts";
import type { LoneValues, ValueId } from "./lone-values.ts";

/** A new file needs more than `SETTLED_BYTES`: nothing tells what its lost blocks would have. */
const SETTLED_FILE_BYTES = 256 * 1024;
/** etcd commits ten times in a second, so a file with this many commits is half a minute old. */
const SETTLED_COMMITS = 300;
/** The transactions of a new file that no entry accounts for: its creation, and a compaction. */
const FIRST_COMMITS = 8;
/** etcd's defragmentation commits after 10,000 changes, which fill at least this many leaves. */
const LEAVES_PER_COMMIT = 100;
/** Each of those commits frees a few pages, so up to this share of the leaves is out of order. */
const UNORDERED_SHARE = 0.1;

/** True if the database shows no lost write, and what the log lacks is not due to one either. */
export function isOnlyLogDamaged({ log }: Evidence, base: Base): boolean {
  if (base.trust !== "intact") return false;
  if (log.runs.length === 1 && log.isCutOff) return true;
  return log.damage.length === 1 && log.hasChangedRecord;
}

/** The lone values of a base that may have a block from another time. */
export function suspectsAmong(
  values: LoneValues,
  evidence: Evidence,
  base: Base,
): Iterable<ValueId> {
  if (values.revisions.size === 0) return [];
  const { log, survey } = evidence;
  const isCompacted = mayBeJustCompacted(evidence, base);
  if (mayBeNewFile(evidence, base, isCompacted)) return values.revisions;
  if (isOnlyLogDamaged(evidence, base)) return values.withAnySign(log.runs, survey);
  if (!isCompacted) {
    // Skein's defragmentation moves leaves at any time, and only its checksums would cover them.
    const mayBeMoved = survey.pages.hasLostChecksums;
    return mayBeMoved ? values.withAnySign(log.runs, survey) : values.withLoggedBlock(log.runs);
  }
  const hasLostWrites =
    base.trust !== "intact" ||
    log.damage.length > 0 ||
    evidence.newestIndex > (log.runs.at(-1)?.last ?? Infinity);
  return hasLostWrites ? values.revisions : values.withAnySign(log.runs, survey);
}

/** True if the last compaction may be in the lost seconds. */
function mayBeJustCompacted(evidence: Evidence, base: Base): boolean {
  const { compactRevision, log } = evidence;
  if (compactRevision === 0) return false;
  for (const run of log.runs) {
    const entry = run.events.find(
      ({ request }) => request.case === "compaction" && request.value.revision >= compactRevision,
    );
    if (entry === undefined) continue;
    const end = Math.min(run.last, base.end);
    return entry.index > end || run.bytesIn(entry.index, end) < SETTLED_BYTES;
  }
  return compactRevision >= evidence.firstLoggedRevision(base);
}

/** True if the whole file may have been written in the lost seconds. */
function mayBeNewFile(evidence: Evidence, base: Base, isCompacted: boolean): boolean {
  const { log, lists, survey } = evidence;
  const run = base.run.length > 0 ? base.run : log.runs[0];
  const isRecent = (index: number): boolean =>
    intactBytesFrom(evidence, index) < SETTLED_FILE_BYTES;
  if ((log.beginsWithRestore || log.isReceived) && isRecent(0)) return true;
  // A defragmentation leaves no older list behind.
  if (!isRecent(lists[0]?.index ?? Infinity)) return false;
  const isPacked = hasOrderedLeaves(base, evidence.firstLoggedRevision(base));
  // An offline defragmentation is followed by a start, and so by a new term.
  const lastStop = run?.endOfTerm(run.termAt(run.lastWrite) - 1) ?? 0;
  if (isPacked && run !== undefined && lastStop >= run.first && isRecent(lastStop)) return true;
  // etcd counts the transactions of a defragmented file from 0, and each later one has an entry.
  const txid = survey.pages.metas[0]?.txid ?? 0;
  const commits = txid - FIRST_COMMITS - Math.ceil(survey.leaves.length / LEAVES_PER_COMMIT);
  const createdAt = (lists.at(-1)?.index ?? Infinity) - commits;
  if (run !== undefined && createdAt < log.runs[0]!.first) return false;
  if (commits >= SETTLED_COMMITS) return false;
  return (isPacked || isCompacted) && isRecent(createdAt);
}

/** The size of the longest stretch of the log without a hole, among the entries from `index` on. */
function intactBytesFrom({ log }: Evidence, index: number): number {
  return log.runs.reduce(
    (max, run) => Math.max(max, run.bytesIn(Math.max(index, run.first), run.last)),
    0,
  );
}

/** True if the leaves before `revision` lie in their order, as a defragmentation writes them. */
function hasOrderedLeaves({ tree }: Base, revision: number): boolean {
  const leaves = leavesIn(tree).filter(({ last }) => last.main < revision);
  const unordered = leaves.filter(({ id }, at) => id < (leaves[at - 1]?.id ?? 0));
  return unordered.length <= leaves.length * UNORDERED_SHARE;
}
