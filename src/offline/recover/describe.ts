// The parts of the report that tell about the old directory.

import { ProtoError } from "../../proto/wire.ts";
import { decodeV1 } from "../../raft/conf-change-codec.ts";
import { ConfChangeType } from "../../raft/conf-change.ts";
import { decodeMemberContext } from "../../state/membership/membership.ts";
import type { BucketList } from "../../storage/salvage/bucket-lists.ts";
import { lostTreeProblem } from "../../storage/salvage/lost-tree.ts";
import { intactCommit } from "./bases.ts";
import { type Evidence, membersIn } from "./evidence.ts";
import type { OldMember, RecoveryReport } from "./report.ts";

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

/** One line for each kind of damage that the files show by themselves. */
export function describeDamage(evidence: Evidence): string[] {
  const { log, lists } = evidence;
  const lines = [...log.damage];
  const first = log.runs[0];
  const last = log.runs.at(-1);
  const index = lists.at(-1)?.index ?? 0;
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

function databaseProblem(evidence: Evidence): string | null {
  const { survey, commits, log } = evidence;
  const [last] = commits;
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
  if (last.isVerified || intactCommit(evidence) !== null) return null;
  return lostTreeProblem(survey) ?? "the database has pages that do not fit its last commit";
}
