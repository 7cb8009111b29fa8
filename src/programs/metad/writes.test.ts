import assert from "node:assert/strict";
import { test } from "node:test";
import { dataValues, mappingValues, ruleValues } from "./writes.ts";

test("a body that is too deep or has too many elements is refused before it is parsed", () => {
  // These bodies never end, so the parser would report invalid JSON.
  for (const valuesOf of [dataValues, mappingValues, ruleValues]) {
    for (const start of ["", String.raw`["\\",`, String.raw`["\"]]]",`]) {
      for (const [unit, count, error] of [
        ["[", 101, /too deep/],
        ['{"a":', 101, /too deep/],
        ["[],", 20_000, /at most 2000 values/],
        ["0,", 40_000, /at most 2000 values/],
      ] as const) {
        assert.throws(() => valuesOf(start + unit.repeat(count), []), error);
      }
    }
  }
});

test("brackets and commas in strings do not count, and siblings add no depth", () => {
  const text = '"[{,\\'.repeat(40_000);
  assert.equal(dataValues(JSON.stringify({ text }), []).get("text"), text);
  assert.equal(dataValues(JSON.stringify(Array(2000).fill({ a: [1] })), []).size, 2000);
});

test("a rule that forbids a path below /self is refused, because it would hide nothing", () => {
  const valuesOf = (path: string, mode: number) =>
    ruleValues(JSON.stringify({ "10.0.0.1": [{ path, mode }] }));
  for (const path of ["/self", "/self/token", "//self/"])
    assert.throws(() => valuesOf(path, 0), /rules do not apply to \/self/, path);
  assert.throws(() => valuesOf("/nodes/1/tok*", 0), /only for a whole name/);
  assert.equal(valuesOf("/nodes/*/token", 0).size, 1);
  assert.equal(valuesOf("/self", 1).size, 1);
  assert.equal(valuesOf("/nodes/self", 0).size, 1);
});
