import assert from "node:assert/strict";
import { test } from "node:test";
import { runPlan, TROUBLE_MS } from "./run.ts";

/** In this seed a synchronous standby takes over, and the old primary returns. */
const SEED = Number(process.env["SEED"] ?? 18);

test(`a federation survives the faults of a seed (SEED=${SEED})`, () => {
  const { wrong, message, counts } = runPlan({ seed: SEED, without: [], troubleMsMax: TROUBLE_MS });
  assert.equal(wrong, null, message);
  assert.ok(new Map(counts).get("write at a standby")! > 0);
});
