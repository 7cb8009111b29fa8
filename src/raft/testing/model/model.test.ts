import assert from "node:assert/strict";
import { test } from "node:test";
import { RAFT_VARIANTS } from "../../../consensus/raft-variants.ts";
import { sized } from "../../../base/testing/tier.ts";
import { type Bounds, type Exploration, explore } from "./explore.ts";
import { CUT_WORLDS, LIBRARY_WORLDS, SERVER_WORLDS } from "./worlds.ts";

/** `npm run long -- raft-model` explores every world up to its full bounds. */
const STATES_MAX = sized({ quick: 300, full: 5000 });

test("the first states of every world break no safety property", () => {
  for (const [name, bounds] of Object.entries({
    ...SERVER_WORLDS,
    ...LIBRARY_WORLDS,
    ...CUT_WORLDS,
  })) {
    const { isComplete, states } = exploreSafely(name, { ...bounds, statesMax: STATES_MAX });
    assert.ok(isComplete || states >= STATES_MAX, `${name} ended after ${states} states`);
  }
});

test("each variant of the server has a world", () => {
  const covered = new Set(Object.values(SERVER_WORLDS).map(({ variant }) => variant));
  assert.deepEqual(covered, new Set(Object.keys(RAFT_VARIANTS)));
});

function exploreSafely(name: string, bounds: Bounds): Exploration {
  const found = explore(bounds);
  const { violation, ...figures } = found;
  console.log(`${name}: ${JSON.stringify(figures)}`);
  const trace = violation === null ? "" : `${violation.text}\n${violation.trace.join("\n  -> ")}`;
  assert.equal(violation, null, `${name}: ${trace}`);
  return found;
}
