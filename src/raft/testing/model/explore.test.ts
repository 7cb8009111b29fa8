import assert from "node:assert/strict";
import { test } from "node:test";
import { explore } from "./explore.ts";
import { WHOLE_WORLDS } from "./worlds.ts";

test("a world without anything that happens has one state", () => {
  const bounds = { ...WHOLE_WORLDS["elections"]!, terms: 0 };
  const { states, isComplete } = explore(bounds);
  assert.equal(states, 1);
  assert.equal(isComplete, true);
});

test("the same world is the same states in every run", () => {
  const bounds = { ...WHOLE_WORLDS["a new leader and a proposal"]!, statesMax: 5_000 };
  assert.deepEqual(explore(bounds), explore(bounds));
});
