import assert from "node:assert/strict";
import { test } from "node:test";
import { explore, isVerified } from "./explore.ts";
import { CI_WORLDS, LIBRARY_WORLDS } from "./worlds.ts";

test("a world without anything that happens has one state", () => {
  const bounds = { ...LIBRARY_WORLDS["elections"]!, terms: 0 };
  const { states, isComplete } = explore(bounds);
  assert.equal(states, 1);
  assert.equal(isComplete, true);
});

test("the same world is the same states in every run", () => {
  const bounds = { ...LIBRARY_WORLDS["a new leader and a proposal"]!, statesMax: 5_000 };
  assert.deepEqual(explore(bounds), explore(bounds));
});

test("a world is verified only if it is finished, and has shown what it is for", () => {
  const bounds = CI_WORLDS["a leader steps down"]!;
  assert.equal(isVerified(explore(bounds)), true);
  assert.equal(isVerified(explore({ ...bounds, statesMax: 100 })), false);
  assert.equal(isVerified(explore({ ...bounds, candidates: [] })), false);
});
