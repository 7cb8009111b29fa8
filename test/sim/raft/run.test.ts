import assert from "node:assert/strict";
import { test } from "node:test";
import { FAULT_KINDS } from "../../../src/sim/workload/all-faults.ts";
import { CRASH_AHEAD } from "./crash-ahead.ts";
import { runPlan, TROUBLE_MS_MAX } from "./run.ts";

const SEED = Number(process.env["SEED"] ?? 1);

test(`a Raft group survives a seed's faults, twice in the same way (SEED=${SEED})`, () => {
  const plan = { seed: SEED, without: [], troubleMsMax: TROUBLE_MS_MAX };
  const outcome = runPlan(plan);
  assert.equal(outcome.wrong, null, outcome.message);
  assert.equal(runPlan(plan).hash, outcome.hash);
  const counts = new Map(outcome.counts);
  assert.ok(counts.get("operations")! >= 2000);
  const faults = FAULT_KINDS.reduce((sum, kind) => sum + (counts.get(kind) ?? 0), 0);
  assert.ok(faults >= 20, `${faults} faults`);
});

test("without faults every request is answered", () => {
  const plan = {
    seed: SEED,
    without: [...FAULT_KINDS, CRASH_AHEAD, "operator"],
    troubleMsMax: 5000,
  };
  const { wrong, message, counts } = runPlan(plan);
  assert.equal(wrong, null, message);
  assert.ok(new Map(counts).get("operations")! > 100);
});
