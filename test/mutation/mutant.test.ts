import assert from "node:assert/strict";
import path from "node:path";
import { test } from "node:test";
import { MUTANTS } from "../compat/differential/mutation/mutants.ts";
import { applyMutant, CONTROL, readMutants, sourceOf } from "./mutant.ts";

for (const [dir, least] of [
  ["raft/mutation/mutants", 15],
  ["sim/mutation/mutants", 12],
  ["sim/repair/mutants", 3],
  ["sim/federation/mutants", 5],
  ["sim/federation/events/mutants", 9],
  ["sim/multiraft/mutants", 6],
  ["sim/shards/mutants", 6],
  ["sim/shards/policy/mutants", 5],
  ["sim/zookeeper/mutants", 5],
  ["compat/antithesis/mutants", 1],
  ["integration/large-values/mutants", 2],
] as const) {
  test(`every mutant of ${dir} quotes an existing file and text`, () => {
    const mutants = readMutants(path.join(import.meta.dirname, "..", dir));
    assert.ok(mutants.length >= least);
    for (const mutant of mutants) assert.ok(applyMutant(mutant, sourceOf).size > 0);
  });
}

test("the control and the differential tester's mutants quote an existing file and text", () => {
  for (const mutant of [CONTROL, ...MUTANTS]) assert.ok(applyMutant(mutant, sourceOf).size > 0);
});
