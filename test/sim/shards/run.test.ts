import assert from "node:assert/strict";
import { test } from "node:test";
import { runPlan } from "./run.ts";

const SEED = Number(process.env["SEED"] ?? 1);

test(`a sharded cluster survives the faults of a seed (SEED=${SEED})`, () => {
  const { wrong, message, counts } = runPlan({ seed: SEED, without: [], troubleMsMax: 5000 });
  assert.equal(wrong, null, message);
  assert.ok(new Map(counts).has("transfer"));
});
