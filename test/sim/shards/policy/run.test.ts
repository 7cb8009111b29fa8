import assert from "node:assert/strict";
import { test } from "node:test";
import { runPlan } from "./run.ts";

const SEED = Number(process.env["SEED"] ?? 1);

test(`no write takes effect after its rights have ended (SEED=${SEED})`, () => {
  const { wrong, message, counts } = runPlan({ seed: SEED, without: [], troubleMsMax: 600 });
  assert.equal(wrong, null, message);
  assert.ok(new Map(counts).has("write refused"));
});
