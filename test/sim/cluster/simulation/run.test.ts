import assert from "node:assert/strict";
import { test } from "node:test";
import { CLUSTER_FAULTS } from "./faults.ts";
import {
  PRIORITY_TROUBLE_MS,
  runLearnerPlan,
  runPlan,
  runPriorityPlan,
  TROUBLE_MS,
} from "./run.ts";
import { MINORITY_FAULTS } from "./sick-minority.ts";

const SEED = Number(process.env["SEED"] ?? 1);

test(`a cluster of whole members survives a seed, twice in the same way (SEED=${SEED})`, () => {
  const plan = { seed: SEED, without: [], troubleMsMax: TROUBLE_MS };
  const outcome = runPlan(plan);
  assert.equal(outcome.wrong, null, outcome.message);
  assert.equal(runPlan(plan).hash, outcome.hash);
  const counts = new Map(outcome.counts);
  assert.ok(CLUSTER_FAULTS.some((kind) => counts.has(kind)));
  assert.ok(counts.get("put")! > 0 && counts.get("read")! > 0);
});

test(`no request fails at the healthy members while a minority is sick (SEED=${SEED})`, () => {
  const { wrong, message, counts } = runPlan({
    seed: 4 * SEED,
    without: [],
    troubleMsMax: TROUBLE_MS,
  });
  assert.equal(wrong, null, message);
  assert.ok(counts.some(([kind]) => MINORITY_FAULTS.includes(kind)));
});

test(`observers, automatic promotion and demotions survive a seed (SEED=${SEED})`, () => {
  const { wrong, message } = runLearnerPlan({ seed: SEED, without: [], troubleMsMax: TROUBLE_MS });
  assert.equal(wrong, null, message);
});

test(`leadership settles on the highest priority after faults (SEED=${SEED})`, () => {
  const plan = { seed: SEED, without: [], troubleMsMax: PRIORITY_TROUBLE_MS };
  const { wrong, message } = runPriorityPlan(plan);
  assert.equal(wrong, null, message);
});

test("without faults every request is answered", () => {
  const plan = { seed: SEED, without: [...CLUSTER_FAULTS, "operator"], troubleMsMax: 3000 };
  const { wrong, message, counts } = runPlan(plan);
  assert.equal(wrong, null, message);
  assert.equal(new Map(counts).get("in doubt"), 0);
});
