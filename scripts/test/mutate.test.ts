import assert from "node:assert/strict";
import { test } from "node:test";
import { drawSample, filesToMutate } from "./mutate.ts";

test("a file is mutated against the tests of its own folder only", () => {
  const { files, tests } = filesToMutate(["./src/state/lease/lessor.ts"]);
  assert.deepEqual(files, ["src/state/lease/lessor.ts"]);
  assert.ok(tests.includes("src/state/lease/lessor.property.test.ts"));
  assert.ok(tests.every((file) => /^src\/state\/lease\/[^/]+\.test\.ts$/u.test(file)));
});

test("the tests and test helpers of a folder are not mutated", () => {
  const { files } = filesToMutate(["src/base/"]);
  assert.ok(files.includes("src/base/metrics/registry.ts"));
  assert.ok(!files.some((file) => file.includes("test")));
});

test("a sample depends on its seed, and stays when another mutant goes", () => {
  const mutants = Array.from({ length: 200 }, (_, at) => ({ key: String(at) }));
  const sample = drawSample(mutants, 20, "1");
  assert.equal(sample.length, 20);
  assert.notDeepEqual(drawSample(mutants, 20, "2"), sample);
  const other = mutants.findIndex((mutant) => !sample.includes(mutant));
  assert.deepEqual(drawSample(mutants.toSpliced(other, 1), 20, "1"), sample);
});
