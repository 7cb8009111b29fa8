// The commands that several rules print.

import type { ExaminedMember, Facts } from "./facts.ts";
import type { Finding, Step } from "./texts.ts";

/** The commands of skeinctl that write to the log, or need a leader for another reason. */
const NEEDS_LEADER = /^(member|alarm|compaction|defrag|move-leader)$/;

/** For a cluster without a leader: replaces the steps of `finding` if one of them would fail. */
export function withoutLeader(finding: Finding, facts: Facts): Finding {
  const wouldFail = finding.steps.some(({ words }) => NEEDS_LEADER.test(words[0] ?? ""));
  return wouldFail ? { ...finding, steps: [statusTable(facts)] } : finding;
}

/** A command for these members. Unlike `--cluster`, it needs no quorum to find them. */
export function at(members: readonly ExaminedMember[], ...words: string[]): Step {
  const endpoints = members.map(({ endpoint }) => endpoint).filter(Boolean);
  return endpoints.length === 0 ? { words } : { words, flags: { endpoints: endpoints.join(",") } };
}

/** The status of all members that answer. */
export function statusTable({ members }: Facts): Step {
  const answering = members.filter(({ contact }) => contact === "answers");
  return at(answering, "endpoint", "status");
}

/** The voters that can take a command about `member`. */
export function othersThan(member: ExaminedMember, { members }: Facts): ExaminedMember[] {
  return members.filter((each) => each !== member && !each.isLearner && each.state?.leader);
}
