import assert from "node:assert/strict";
import { test } from "node:test";
import { runPlan, TROUBLE_MS } from "./run.ts";

const SEED = Number(process.env["SEED"] ?? 1);
const SEEDS = 2;

test(`groups survive faults and moves, twice in the same way (SEED=${SEED})`, () => {
  const run = (seed: number) => runPlan({ seed, without: [], troubleMsMax: TROUBLE_MS });
  const outcomes = Array.from({ length: SEEDS }, (_, at) => run(SEED + at));
  for (const [at, { wrong, message }] of outcomes.entries()) {
    assert.equal(wrong, null, `seed ${SEED + at}: ${message}`);
  }
  assert.equal(run(SEED).hash, outcomes[0]!.hash);
  const happened = new Set(outcomes.flatMap(({ counts }) => counts.map(([what]) => what)));
  for (const what of ["acknowledged", "read", "moved", "restore"]) assert.ok(happened.has(what));
});
