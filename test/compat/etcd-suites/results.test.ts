import assert from "node:assert/strict";
import { test } from "node:test";
import { hasLostRace, isCutOff, isUnexpected, outcomeOf, parseList, sample } from "./results.ts";

test("the outcome comes from the result lines of the innermost tests", () => {
  const outcome = (...lines: string[]): string =>
    outcomeOf(lines.map((line) => `--- ${line} (0.10s)\n`).join(""));
  assert.equal(outcome("PASS: TestA"), "passed");
  assert.equal(outcome("PASS: TestA", "SKIP: TestA/x", "PASS: TestA/y"), "passed");
  assert.equal(outcome("PASS: TestA", "PASS: TestA/x", "SKIP: TestA/x/y"), "skipped");
  assert.equal(outcome("FAIL: TestA", "PASS: TestA/x"), "failed");
  assert.equal(outcomeOf("=== RUN TestA\npanic: oops"), "failed");
});

test("exactly the listed tests must fail", () => {
  const outcomes = ["passed", "failed", "skipped"] as const;
  assert.deepEqual(
    outcomes.filter((each) => isUnexpected(each, false)),
    ["failed"],
  );
  assert.deepEqual(
    outcomes.filter((each) => isUnexpected(each, true)),
    ["passed", "skipped"],
  );
});

test("a list entry needs a known test and a text", () => {
  assert.deepEqual([...parseList("# note\n\na  no proxy\n", ["a"])], [["a", "no proxy"]]);
  assert.throws(() => parseList("a", ["a"]));
  assert.throws(() => parseList("b reason", ["a"]));
});

test("a sample fills its budget and depends only on the seed", () => {
  const durations = new Map(Array.from({ length: 50 }, (_, at) => [`t${at}`, 3]));
  assert.equal(new Set(sample(durations, 20, 1)).size, 6);
  assert.deepEqual(sample(durations, 20, 1), sample(durations, 20, 1));
  assert.notDeepEqual(sample(durations, 20, 1), sample(durations, 20, 2));
});

test("only the runner's time limit cuts a test off, and only before its first failure", () => {
  assert.ok(isCutOff(null, "=== RUN TestA"));
  assert.ok(!isCutOff(1, "etcdserver: request timed out"));
  assert.ok(!isCutOff(null, "    --- FAIL: TestA/first (0.1s)"));
  assert.ok(!isCutOff(null, "Error Trace: a_test.go:12"));
});

test("a race excuses only the one failure that it causes", () => {
  const lost = "Error Trace: a_test.go:12\nchecked 0 times\n";
  assert.ok(hasLostRace(lost, "checked 0 times"));
  assert.ok(!hasLostRace(lost, undefined));
  assert.ok(!hasLostRace("Error Trace: a_test.go:9\nchecked 3 times", "checked 0 times"));
  assert.ok(!hasLostRace(`Error Trace: a_test.go:9\n${lost}`, "checked 0 times"));
  assert.ok(!hasLostRace("checked 0 times\npanic: oops", "checked 0 times"));
});
