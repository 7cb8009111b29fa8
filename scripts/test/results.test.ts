import assert from "node:assert/strict";
import { test } from "node:test";
import type { Run } from "./long-runs.ts";
import { frozenCommitOf, objections, rowsOf, withFreeze, withRow } from "./results.ts";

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

const add = (table: string, run: Run, output: string, exitCode: number | null = 0): string =>
  withRow(table, run, "abc", { output, exitCode, wallSeconds: 7.2, cpuSeconds: 0 });
const addOn = (commit: string, table: string, run: Run, output: string): string =>
  withRow(table, run, commit, { output, exitCode: 0, wallSeconds: 7.2, cpuSeconds: 0 });
const explain = (table: string, text: string): string =>
  table.replace("1 failed. ", `1 failed. ${text} `);

test("a row is green only if the suite ended well, and some scenario passed", () => {
  const skipped = "3 skipped or expected to fail";
  for (const [output, exitCode, result] of [
    ["1 passed, 0 failed", 0, "green: 1 passed"],
    [`${skipped}\n${GREEN}`, 0, `green: 2 passed, ${skipped}`],
    [`0 repeated\n${GREEN}`, 0, "green: 2 passed"],
    [`1 repeated\n${GREEN}`, 0, "green: 2 passed, 1 repeated after a failure"],
    [`${skipped}\n0 passed, 0 failed`, 0, `red: 0 passed, ${skipped}.`],
    [RED, 1, "red: 2 passed, 1 failed."],
    [GREEN, 1, "red: 2 passed, 1 failed."],
    [GREEN, null, "red: 2 passed, timed out."],
    ["", 0, "red: 0 passed, 1 failed."],
  ] as const) {
    const row = rowsOf(add("", A, output, exitCode)).get("a");
    assert.equal(row, `| \`a\` | abc | \`ci\`, seed 1 | 7 s | ${result} | no | never |`);
  }
});

test("the row of a simulation names the seeds that really ran", () => {
  const table = add("", B, `a-sim --learners: 12 seeds from 10, 5 s: kill 3\n${GREEN}`);
  assert.match(table, /\| `full --to 9`, seeds 10 to 21 \|/);
});

test("a row tells a repetition after a failure from a later run", () => {
  let table = "";
  for (const [commit, output, failures] of [
    ["c1", GREEN, "no"],
    ["c2", RED, "no"],
    ["c2", RED, "red on c2"],
    ["c3", GREEN, "red on c2, c2"],
    ["c4", GREEN, "no"],
  ] as const) {
    table = addOn(commit, table, A, output);
    assert.ok(table.endsWith(`| ${failures} | never |\n`), table);
  }
});

test("a small run keeps the result of the last full run, also a red one", () => {
  const small: Run = { ...B, size: "ci", amount: "" };
  const full = explain(addOn("c1", "", B, RED), "Reason: x | y");
  assert.ok(full.endsWith("| this one |\n"), full);
  const kept = "| c1, `full --to 9`, red: 2 passed, 1 failed. Reason: x / y |\n";
  const once = addOn("c2", full, small, GREEN);
  assert.ok(once.endsWith(kept), once);
  const twice = addOn("c3", once, small, GREEN);
  assert.ok(twice.endsWith(kept), twice);
});

test("a reason stays with its run, and excuses no later failure", () => {
  const table = add(explain(add("", A, RED), "Reason: x | y"), B, GREEN);
  assert.match(table, /Reason: x \| y/);
  assert.match(add(table, A, "0 passed, 3 failed"), /3 failed\. \| red on abc \|/);
  assert.doesNotMatch(add(table, A, GREEN), /Reason: x/);
});

test("the page begins with the frozen commit and the later changes of the shipped code", () => {
  const table = add("", A, GREEN);
  assert.equal(frozenCommitOf(table), undefined);
  assert.match(
    withFreeze(table, "c1", []),
    /^# .*\n\n.* c1\. No later commit changes it\.\n\n`npm/,
  );
  const page = withFreeze(table, "c1", ["c2: Fix a", "c3: Fix b"]);
  assert.match(page, /\n\n- c2: Fix a\n- c3: Fix b\n\n`npm/);
  assert.equal(frozenCommitOf(page), "c1");
  assert.deepEqual(rowsOf(page), rowsOf(table));
});

test("a release needs a row for each suite and variant, and a reason for each red row", () => {
  const red = add(add("", B, GREEN), A, RED);
  for (const [table, problem] of [
    [add(red, A, GREEN), /^$/],
    [explain(red, "Reason: x"), /^$/],
    [red, /^a is red/],
    [explain(red, "Reason: "), /^a is red/],
    [explain(red, "green: x"), /^a is red/],
    ["| `a` | green: |", /^a is red/],
    [add("", A, GREEN), /^a --shards 4 has no row/],
    ["", /^a has no row/],
  ] as const) {
    assert.match(objections(table, [A, B]).join(), problem);
  }
});
