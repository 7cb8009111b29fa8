import type { LongOptions, LongResult } from "../../scripts/test/long.ts";
import { explore, isVerified } from "../../src/raft/testing/model/explore.ts";
import {
  CI_WORLDS,
  CUT_WORLDS,
  LARGEST_WORLD,
  LIBRARY_WORLDS,
  SERVER_WORLDS,
} from "../../src/raft/testing/model/worlds.ts";

/** A full run in which no small world has this many states has pruned too much. */
const STATES_MIN = 1_000_000;

/** Model-checks the Raft core. A world counts as passed only if it was explored to its end. */
export async function run({ size }: LongOptions): Promise<LongResult> {
  const all = { ...SERVER_WORLDS, ...LIBRARY_WORLDS, ...CUT_WORLDS, largest: LARGEST_WORLD };
  const result = { passed: 0, failed: 0, uncounted: 0 };
  let mostStates = 0;
  for (const [name, bounds] of Object.entries(size === "full" ? all : CI_WORLDS)) {
    const exploration = explore(bounds);
    const { violation, ...figures } = exploration;
    let verdict = "verified";
    if (isVerified(exploration)) {
      result.passed += 1;
    } else if (violation === null && name in CUT_WORLDS) {
      verdict = "searched in part, not verified";
      result.uncounted += 1;
    } else {
      verdict = "FAILED";
      result.failed += 1;
    }
    console.log(
      `${verdict}: ${name} (${bounds.variant ?? "etcd's defaults"}): ${JSON.stringify(figures)}`,
    );
    if (violation !== null) console.log([violation.text, ...violation.trace].join("\n  -> "));
    if (name in LIBRARY_WORLDS) mostStates = Math.max(mostStates, figures.states);
  }
  if (size === "full" && mostStates < STATES_MIN)
    throw new Error(`no small world has more than ${mostStates} states`);
  return result;
}
