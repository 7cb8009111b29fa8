// The findings about members whose data differs.
//
// Invariant: a command that removes a member is printed only if a majority of all voters
// contradicts that member, and no member is known to have more than this majority. The command is
// a comment, and follows one that saves the member's data.

import { alarmed, type ExaminedMember, type Facts } from "../facts.ts";
import { at, statusTable } from "../steps.ts";
import { critical, type Finding, type Step, type Unchecked } from "../texts.ts";

function gapOf({ revisions }: Facts, ahead: ExaminedMember, behind: ExaminedMember): number {
  const gap = revisions.gaps.find((each) => each.ahead === ahead.id && each.behind === behind.id);
  return gap?.revisions ?? 0;
}

function hashOf({ hashes }: Facts, { id }: ExaminedMember): number | undefined {
  return typeof hashes === "string" ? undefined : hashes?.byMember[id];
}

function differ(facts: Facts, a: ExaminedMember, b: ExaminedMember): boolean {
  if (gapOf(facts, a, b) > 0 || gapOf(facts, b, a) > 0) return true;
  const hashes = [hashOf(facts, a), hashOf(facts, b)];
  return !hashes.includes(undefined) && hashes[0] !== hashes[1];
}

function namesOf(members: readonly ExaminedMember[]): string {
  return members.map(({ name }) => name).join(", ");
}

/** An etcd learner gives no snapshot. */
function saves(members: readonly ExaminedMember[]): Step[] {
  return members
    .filter(({ isLearner, state }) => !isLearner && state !== null)
    .map((member) => at([member], "snapshot", "save", `diverged-${member.id}.db`));
}

/** One finding for each member of a minority, or one for the cluster. */
export function divergence(facts: Facts): Finding[] {
  const { members } = facts;
  const involved = members.filter((a) => members.some((b) => differ(facts, a, b)));
  if (involved.length === 0) return [];
  const voters = members.filter(({ isLearner }) => !isLearner);
  // Without a member list, the size of a majority is unknown.
  const quorum = facts.listError === "" ? Math.floor(voters.length / 2) + 1 : Infinity;
  const isOutvoted = (member: ExaminedMember, by: readonly ExaminedMember[]): boolean =>
    by.filter((each) => !each.isLearner && differ(facts, member, each)).length >= quorum;
  const minority = involved.filter((member) => isOutvoted(member, involved));
  const majority = involved.filter((member) => !minority.includes(member));
  // The members themselves have found no majority, as when one has only copied another's database.
  const isUndecided = alarmed(facts, "CORRUPT").includes("0");
  const isClear =
    !isUndecided &&
    minority.every((member) => isOutvoted(member, majority)) &&
    majority.every((a) => majority.every((b) => !differ(facts, a, b)));
  if (!isClear) {
    const names = namesOf(involved);
    return [critical("diverged-cluster", { names }, statusTable(facts), ...saves(members))];
  }
  const ahead = minority.flatMap((member) => {
    const revisions = Math.max(...majority.map((each) => gapOf(facts, member, each)));
    const values = { name: member.name, revisions };
    const steps = [statusTable(facts), ...saves(members)];
    return revisions > 0 ? [critical("diverged-ahead", values, ...steps)] : [];
  });
  return ahead.length > 0 ? ahead : minority.map((member) => outvoted(facts, member, majority));
}

function outvoted(facts: Facts, member: ExaminedMember, majority: readonly ExaminedMember[]) {
  const { id, name, isLearner } = member;
  const voters = majority.filter((each) => !each.isLearner);
  const steps = [
    ...(isLearner ? [statusTable(facts)] : saves([member])),
    { ...at(voters, "member", "remove", id), needsDecision: true },
  ];
  const revisions = Math.max(...majority.map((each) => gapOf(facts, each, member)));
  if (revisions > 0) return critical("diverged", { name, revisions }, ...steps);
  const revision = typeof facts.hashes === "object" ? facts.hashes!.revision : 0;
  return critical("diverged-hash", { name, revision: String(revision) }, ...steps);
}

/** What the comparison has left out. One member alone has nothing to be compared with. */
export function uncompared(facts: Facts): Unchecked[] {
  const { revisions, hashes } = facts;
  const members = facts.members.filter(({ state }) => state !== null);
  if (members.length < 2) return [];
  const inGaps = revisions.gaps.flatMap(({ ahead, behind }) => [ahead, behind]);
  const unhashed = members.filter((member) => hashOf(facts, member) === undefined);
  const unmatched = unhashed.filter(({ id }) => ![...revisions.matched, ...inGaps].includes(id));
  const unchecked: Unchecked[] = [];
  if (unmatched.length > 0) {
    unchecked.push({ id: "revisions", values: { names: namesOf(unmatched) } });
  }
  if (hashes === null) unchecked.push({ id: "hashes-untried", values: {} });
  else if (typeof hashes === "string") unchecked.push({ id: "hashes", values: { error: hashes } });
  else if (unhashed.length > 0) {
    unchecked.push({ id: "learner-hashes", values: { names: namesOf(unhashed) } });
  }
  return unchecked;
}
