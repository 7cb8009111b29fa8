import type { Prng } from "../../../src/base/prng.ts";
import type { Fault } from "../../../src/sim/workload/nemeses.ts";
import type { Member } from "./member.ts";

/** The name under which the fault is counted, and can be left out of a run. */
export const CRASH_AHEAD = "power loss ahead of the disk";
/** The member returns soon, while the others still remember what it has told them. */
const DOWN_MS_MAX = 1000;

/**
 * Cuts the power of a member that has applied entries which its disk lacks, if there is one. A
 * crash at a random moment seldom meets that state.
 */
export function crashAheadOfDisk(prng: Prng): Fault<Member> {
  return {
    kind: CRASH_AHEAD,
    forMs: prng.below(DOWN_MS_MAX),
    begin: ({ machines }) => {
      const victim = machines.find(({ running }) => running?.isAheadOfDisk);
      if (victim === undefined) return null;
      victim.crash("power");
      return () => {
        if (victim.running === null) victim.start();
      };
    },
  };
}
