import assert from "node:assert/strict";
import { test } from "node:test";
import { runPlan, TROUBLE_MS } from "./run.ts";

const SEED = Number(process.env["SEED"] ?? 1);

test(`under faults, writes stay in order and a lock has one holder (SEED=${SEED})`, async () => {
  const plan = { seed: SEED, without: [], troubleMsMax: TROUBLE_MS / 2 };
  const { wrong, message, counts } = await runPlan(plan);
  assert.equal(wrong, null, message);
  assert.ok(new Map(counts).get("acknowledged")! > 0);
});
