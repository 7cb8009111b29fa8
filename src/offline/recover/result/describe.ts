// The parts of the report that tell about the old directory.

import { ProtoError } from "../../../proto/wire.ts";
import { decodeV1 } from "../../../raft/conf-change-codec.ts";
import { ConfChangeType } from "../../../raft/conf-change.ts";
import { decodeMemberContext } from "../../../state/membership/membership.ts";
import { readCompactionMarks } from "../../../state/mvcc/store/compaction.ts";
import { checkSnapshot } from "../../../storage/restore/snapshot-check.ts";
import type { BucketList } from "../../../storage/salvage/bucket-lists.ts";
import type { Commit } from "../../../storage/salvage/commits.ts";
import type { OpenFile } from "../../../storage/salvage/damaged-pages.ts";
import { dataDirOf, findingBesideLog, snapshotIndexIn } from "../../check.ts";
import type { Workplace } from "../attempt.ts";
import { showsLostWrite } from "../bases.ts";
import { type Evidence, membersIn } from "../evidence.ts";
import { BOOTSTRAP_TERM } from "../log.ts";
import type { OldMember, RecoveryReport } from "../report.ts";
import type { BaseSearch, Result } from "../search.ts";

/** The members of the newest list that has any, with the log's later changes. */
export function describeMembers(
  { lists, confChanges, log }: Evidence,
  baseList: BucketList | null,
): Pick<RecoveryReport, "member" | "otherMembers"> {
  const list = lists.findLast((each) => membersIn(each).length > 0) ?? baseList;
  const members = new Map<bigint, OldMember>();
  for (const { id, name, peerUrls } of list === null ? [] : membersIn(list))
    members.set(id, { name, peerUrls });
  for (const { index, data } of confChanges) {
    if (index <= (list?.index ?? 0)) continue;
    try {
      const { type, nodeId, context } = decodeV1(data);
      const { name = "", peerUrls = [] } = decodeMemberContext(context) ?? {};
      if (type === ConfChangeType.removeNode) members.delete(nodeId);
      else if (peerUrls.length > 0)
        members.set(nodeId, { name: members.get(nodeId)?.name || name, peerUrls });
    } catch (error) {
      if (!(error instanceof ProtoError)) throw error;
    }
  }
  const ownId = log.memberId ?? (members.size === 1 ? [...members.keys()][0]! : 0n);
  const member = members.get(ownId) ?? null;
  members.delete(ownId);
  return { member, otherMembers: [...members.values()] };
}

/** The index that the database had reached. After a restore, a free page may not be its own. */
function reachedIndex({ wasRestored, committedLists, lists }: Evidence): number {
  return (wasRestored ? committedLists : lists).at(-1)?.index ?? 0;
}

/** One line for each kind of damage that the files show by themselves. */
export function describeDamage(evidence: Evidence): string[] {
  const { log } = evidence;
  const lines = [...log.damage];
  const first = log.runs[0];
  const last = log.runs.at(-1);
  const index = reachedIndex(evidence);
  if (first === undefined || last === undefined)
    lines.push("no WAL was found; if the member has a --wal-dir, run this again with that flag");
  else if (index > last.last)
    lines.push(`the WAL ends at entry ${last.last}, but the database had reached entry ${index}`);
  else if (index > 0 && index < first.first - 1)
    lines.push(`the database is at entry ${index}, but the WAL begins at entry ${first.first}`);
  if (log.runs.length > 1) lines.push(`the WAL has a hole after entry ${first!.last}`);
  const problem = databaseProblem(evidence);
  return problem === null ? lines : [problem, ...lines];
}

/** The first problem that `check` finds in a database in which the survey has found none. */
export function hiddenDamage({ world, evidence, progress }: Workplace, file: OpenFile): string[] {
  if (databaseProblem(evidence) !== null) return [];
  const dataDir = dataDirOf(file.path);
  const { problems } = checkSnapshot({
    ...file,
    newDigest: world.newDigest,
    snapshotIndex: snapshotIndexIn(world, dataDir),
    onProgress: (_, done, total) => progress.show("checking the database", done, total),
    compactedOf: (reader) => readCompactionMarks(reader).scheduled,
  });
  if (problems.length > 0 || dataDir === null) return problems.slice(0, 1);
  const finding = findingBesideLog(world, file.file, dataDir);
  return finding === null || finding.kind === "warning" ? [] : [finding.text];
}

/** The state of the files, without the words of their formats. */
export function describeFiles(
  evidence: Evidence,
  hasOtherDamage: boolean,
  hasOtherHistory: boolean,
): string[] {
  const { log, survey } = evidence;
  const lines: string[] = [];
  const { endPage, pageBytes, metas } = survey.pages;
  const neededPages = metas[0]?.endPage ?? 0;
  if (endPage === 0) lines.push("the database is missing or empty");
  else if (endPage < neededPages) {
    const percent = Math.floor((100 * endPage) / neededPages);
    lines.push(
      `the database was cut short: it has ${percent} % of ${neededPages * pageBytes} bytes`,
    );
  } else if (hasOtherDamage || databaseProblem(evidence) !== null)
    lines.push("the database is damaged");
  const knownIndex = evidence.wasRestored
    ? Math.max(log.commitIndex, reachedIndex(evidence))
    : evidence.newestIndex;
  const isShort = knownIndex > (log.runs.at(-1)?.last ?? 0);
  if (log.runs.length === 0) lines.push("no WAL was found");
  else if (log.isCutOff) lines.push("the WAL was cut short");
  else if (log.runs.length > 1) lines.push("the WAL has a hole");
  else if (isShort) lines.push("the WAL has lost its end");
  else if (log.damage.length > 0) lines.push("the WAL is damaged");
  if (lines.length === 0 && hasOtherHistory) lines.push("they had lost writes before a restart");
  return lines;
}

/** The writes of a server that ran on the damaged files. */
export interface OtherHistory {
  /** The last term of the result's history. */
  readonly term: number;
  /** The value of `--from-entry` that recovers that server's state. */
  readonly entry: number;
}

/** Null unless a server has taken writes after a restart, and the result ends before that. */
export function otherHistoryOf(
  evidence: Evidence,
  search: BaseSearch,
  { base, contents }: Result,
): OtherHistory | null {
  const { index } = contents;
  const fork = base.other?.fork ?? (search.consistent === null ? search.fork : Infinity);
  const { log } = evidence;
  // etcd 3.4 stores no term, which is no sign of a restart.
  const ownTerm = contents.term || log.termAt(index) || base.run.termAt(index + 1);
  // The first start after a restore is no restart, unless the files are damaged.
  if (fork === Infinity && ownTerm === BOOTSTRAP_TERM && describeDamage(evidence).length === 0)
    return null;
  const term = fork < Infinity ? log.termAt(fork + 1) - 1 : ownTerm;
  const run = log.runs.find(
    (each) =>
      each.termAt(each.lastWrite) > term &&
      (fork < Infinity || each === base.run || each.first <= index),
  );
  if (run === undefined) return null;
  const entry = evidence.firstAnchorAfter(term) ?? run.endOfTerm(term) + 1;
  // An entry that leaves out nothing would give this very result again.
  return entry > log.runs[0]!.first ? { term, entry } : null;
}

function databaseProblem(evidence: Evidence): string | null {
  const { survey, commits, log } = evidence;
  const [last, previous] = commits;
  if (survey.pages.endPage === 0) return "the database is missing or empty";
  if (commits.length < 2)
    return `the database has lost ${commits.length === 0 ? "both meta pages" : "a meta page"}`;
  if (!last) return "the last commit of the database is damaged";
  if (last.list.index < log.snapshotIndex)
    return (
      `the database is at entry ${last.list.index}, ` +
      `but it had reached entry ${log.snapshotIndex}`
    );
  if (survey.pages.hasLostChecksums) return "member/db.sums lacks the checksums of the last commit";
  if (last.isVerified) return null;
  if (evidence.likelyLoss !== null) return evidence.likelyLoss;
  const fits = previous
    ? !showsLostWrite(evidence, last, previous)
    : mayBeInterrupted(evidence, last);
  return fits ? null : "the database has pages that do not fit its last commit";
}

/**
 * True if a kill during the commit after `last` explains that the one before it is overwritten. The
 * log then has the entries of the interrupted commit.
 */
function mayBeInterrupted(evidence: Evidence, last: Commit): boolean {
  const { log, lists, puts, hasRegressed, wasRestored, newestRevision } = evidence;
  const logEnd = log.runs.at(-1)?.last ?? 0;
  if (hasRegressed || logEnd <= last.list.index || logEnd < (lists.at(-1)?.index ?? 0))
    return false;
  // An entry makes at most one revision. A restored file can have those of the former cluster.
  if (!wasRestored && newestRevision - last.revision > logEnd - last.list.index) return false;
  return [...puts.anchors()].every(
    ({ index, revision }) => index > last.list.index || revision <= last.revision,
  );
}
