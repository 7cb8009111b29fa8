import assert from "node:assert/strict";
import { test } from "node:test";
import { type Bounds, type Exploration, explore } from "./explore.ts";
import { CUT_WORLDS, WHOLE_WORLDS } from "./worlds.ts";

const STATES_MIN = 1_000_000;

test("no state of the small worlds breaks a safety property", () => {
  let largest = 0;
  for (const [name, bounds] of Object.entries(WHOLE_WORLDS)) {
    const found = exploreSafely(name, bounds);
    assert.ok(found.isComplete, `${name} has more than ${bounds.statesMax} states`);
    largest = Math.max(largest, found.states);
  }
  for (const [name, bounds] of Object.entries(CUT_WORLDS)) exploreSafely(name, bounds);
  assert.ok(largest >= STATES_MIN, `the largest whole world has ${largest} states`);
});

function exploreSafely(name: string, bounds: Bounds): Exploration {
  const found = explore(bounds);
  const { violation, ...figures } = found;
  console.log(`${name}: ${JSON.stringify(figures)}`);
  const trace = violation === null ? "" : `${violation.text}\n${violation.trace.join("\n  -> ")}`;
  assert.equal(violation, null, `${name}: ${trace}`);
  return found;
}
