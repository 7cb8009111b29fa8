import assert from "node:assert/strict";
import { test } from "node:test";
import type { Run } from "./long-runs.ts";
import { NO_RESULTS, objections, readResults, type Results, withRun } from "./results.ts";

const A: Run = {
  name: "a",
  needs: [],
  minutes: 1,
  size: "ci",
  amount: "",
  lane: "shared",
};
const B: Run = { ...A, name: "a --shards 4", size: "full", amount: "--to 9" };
const GREEN = "2 passed, 0 failed";
const RED = "2 passed, 1 failed";

const add = (results: Results, run: Run, output: string, exitCode: number | null = 0): Results =>
  withRun(results, run, "abc", { output, exitCode, wallSeconds: 7.2, cpuSeconds: 0 });
const addOn = (commit: string, results: Results, run: Run, output: string): Results =>
  withRun(results, run, commit, { output, exitCode: 0, wallSeconds: 7.2, cpuSeconds: 0 });
const explain = ({ runs }: Results, { name }: Run, reason: string): Results => ({
  runs: { ...runs, [name]: { ...runs[name]!, reason } },
});

test("a run is green only if the suite ended well, and some scenario passed", () => {
  const skipped = "3 skipped or expected to fail";
  for (const [output, exitCode, isGreen, counts] of [
    ["1 passed, 0 failed", 0, true, "1 passed"],
    [`${skipped}\n${GREEN}`, 0, true, `2 passed, ${skipped}`],
    [`0 repeated\n${GREEN}`, 0, true, "2 passed"],
    [`1 repeated\n${GREEN}`, 0, true, "2 passed, 1 repeated after a failure"],
    [`${skipped}\n0 passed, 0 failed`, 0, false, `0 passed, ${skipped}`],
    [RED, 1, false, "2 passed, 1 failed"],
    [GREEN, 1, false, "2 passed, 1 failed"],
    [GREEN, null, false, "2 passed, timed out"],
    ["", 0, false, "0 passed, 1 failed"],
  ] as const) {
    assert.deepEqual(add(NO_RESULTS, A, output, exitCode).runs["a"], {
      commit: "abc",
      size: "ci",
      seeds: "1",
      seconds: 7,
      isGreen,
      counts,
      failedBefore: [],
      lastFull: undefined,
    });
  }
});

test("the result of a simulation names the seeds that really ran", () => {
  const output = `a-sim --learners: 12 seeds from 10, 5 s: kill 3\n${GREEN}`;
  const latest = add(NO_RESULTS, B, output).runs[B.name]!;
  assert.equal(latest.size, "full --to 9");
  assert.equal(latest.seeds, "10 to 21");
});

test("a result tells a repetition after a failure from a later run", () => {
  let results = NO_RESULTS;
  for (const [commit, output, failedBefore] of [
    ["c1", GREEN, []],
    ["c2", RED, []],
    ["c2", RED, ["c2"]],
    ["c3", GREEN, ["c2", "c2"]],
    ["c4", GREEN, []],
  ] as const) {
    results = addOn(commit, results, A, output);
    assert.deepEqual(results.runs["a"]!.failedBefore, failedBefore);
  }
});

test("a small run keeps the result of the last full run, also a red one", () => {
  const small: Run = { ...B, size: "ci", amount: "" };
  const full = explain(addOn("c1", NO_RESULTS, B, RED), B, "x");
  const once = addOn("c2", full, small, GREEN);
  assert.deepEqual(once.runs[B.name]!.lastFull, full.runs[B.name]);
  const twice = addOn("c3", once, small, GREEN);
  assert.deepEqual(twice.runs[B.name]!.lastFull, full.runs[B.name]);
  assert.equal(addOn("c4", twice, B, GREEN).runs[B.name]!.lastFull, undefined);
});

test("a reason stays with its run, and excuses no later failure", () => {
  const results = add(explain(add(NO_RESULTS, A, RED), A, "x"), B, GREEN);
  assert.equal(results.runs["a"]!.reason, "x");
  assert.equal(add(results, A, RED).runs["a"]!.reason, undefined);
  assert.equal(add(results, A, GREEN).runs["a"]!.reason, undefined);
});

test("a release needs a result for each suite and variant, and a reason for each red one", () => {
  const red = add(add(NO_RESULTS, B, GREEN), A, RED);
  for (const [results, problem] of [
    [add(red, A, GREEN), /^$/],
    [explain(red, A, "x"), /^$/],
    [red, /^a is red/],
    [explain(red, A, " "), /^a is red/],
    [explain(red, B, "x"), /^a is red/],
    [add(NO_RESULTS, A, GREEN), /^a --shards 4 has no result/],
    [NO_RESULTS, /^a has no result/],
  ] as const) {
    assert.match(objections(results, [A, B]).join(), problem);
  }
});

test("a clone without the file has no results", () => {
  assert.deepEqual(readResults(import.meta.dirname), NO_RESULTS);
});
