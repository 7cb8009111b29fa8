// Decides which members vote in the control group. It is a pure function, like the planner.

import { least, type PlanMember, zoneMates } from "./planner.ts";

/** Every write waits for a majority of the voters, so more would slow a large cluster down. */
const VOTERS_MAX = 5;
/** No voter of a smaller group is demoted. */
const VOTERS_MIN = 3;

/** A member, with its role in the control group. */
export interface VoterCandidate extends PlanMember {
  /** A `learner` was added as one, and waits for an operator's promotion. A `spare` does not. */
  readonly role: "voter" | "spare" | "learner";
  readonly isLeader: boolean;
}

/** One change of the control group's configuration. */
export interface VoterChange {
  readonly kind: "promote" | "demote";
  readonly id: bigint;
}

/**
 * The next step towards five voters, or three if fewer members are usable; null if there is none.
 * A voter is replaced by a promotion and then a demotion. Among equals, the first of `members` is
 * chosen.
 */
export function planVoters(members: readonly VoterCandidate[]): VoterChange | null {
  const voters = members.filter(({ role }) => role === "voter");
  const usable = members.filter((member) => member.role !== "learner" && isUsable(member));
  const wanted = usable.length >= VOTERS_MAX ? VOTERS_MAX : VOTERS_MIN;
  const worst = least(voters, (each) => [
    Number(each.health !== "down"),
    Number(!each.isDrained),
    Number(each.health === "up"),
    -zoneMates(each, voters),
    Number(each.isLeader),
  ]);
  if (worst === undefined) return null;
  if (voters.length > wanted) return { kind: "demote", id: worst.id };
  const staying = voters.filter((each) => each !== worst || voters.length < wanted);
  const spares = usable.filter(({ role, health }) => role === "spare" && health === "up");
  const best = least(spares, (each) => [zoneMates(each, staying)]);
  if (best === undefined) return null;
  const isBetter = worst.health === "up" && zoneMates(best, staying) < zoneMates(worst, voters);
  const isNeeded = voters.length < wanted || !isUsable(worst) || isBetter;
  return isNeeded ? { kind: "promote", id: best.id } : null;
}

function isUsable({ health, isDrained }: PlanMember): boolean {
  return health !== "down" && !isDrained;
}
