// The commands that several rules print.

import type { ExaminedMember, Facts } from "./facts.ts";
import type { Step } from "./texts.ts";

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
