import type { LongOptions, LongResult } from "../../scripts/test/long.ts";
import { explore } from "../../src/raft/testing/model/explore.ts";
import { CUT_WORLDS, LARGEST_WORLD, WHOLE_WORLDS } from "../../src/raft/testing/model/worlds.ts";
import { variantsFor } from "../sample.ts";

/** A full run in which no small world has this many states has pruned too much. */
const STATES_MIN = 1_000_000;

/** Model-checks the Raft core in every world. At CI size, the seed chooses two small worlds. */
export async function run(options: LongOptions): Promise<LongResult> {
  const worlds = [WHOLE_WORLDS, CUT_WORLDS].flatMap((each) =>
    variantsFor(Object.entries(each), options),
  );
  if (options.size === "full") worlds.push(["largest", LARGEST_WORLD]);
  let passed = 0;
  let mostStates = 0;
  for (const [name, bounds] of worlds) {
    const { violation, ...figures } = explore(bounds);
    console.log(`${name}: ${JSON.stringify(figures)}`);
    if (violation !== null) console.log([violation.text, ...violation.trace].join("\n  -> "));
    else if (figures.isComplete || name in CUT_WORLDS) passed += 1;
    if (name in WHOLE_WORLDS) mostStates = Math.max(mostStates, figures.states);
  }
  if (options.size === "full" && mostStates < STATES_MIN)
    throw new Error(`no small world has more than ${mostStates} states`);
  return { passed, failed: worlds.length - passed };
}
