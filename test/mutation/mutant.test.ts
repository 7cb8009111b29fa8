import assert from "node:assert/strict";
import path from "node:path";
import { test } from "node:test";
import { FAULTS } from "../compat/differential/mutation/mutants.ts";
import { planted, readMutants, sourceOf } from "./mutant.ts";

for (const [dir, least] of [
  ["raft/mutation/mutants", 15],
  ["sim/mutation/mutants", 12],
] as const) {
  test(`every mistake of ${dir} still fits into the sources`, () => {
    const mutants = readMutants(path.join(import.meta.dirname, "..", dir));
    assert.ok(mutants.length >= least);
    for (const mutant of mutants) assert.ok(planted(mutant, sourceOf).size > 0);
  });
}

test("every fault for the differential tester still fits into the sources", () => {
  for (const { name, edits } of FAULTS) {
    for (const { file, from } of edits) {
      assert.equal(sourceOf(`src/${file}`).split(from).length - 1, 1, `${name}: ${file}`);
    }
  }
});
