import assert from "node:assert/strict";
import { test } from "node:test";
import { parseFilter } from "./filter.ts";

const ITEM = {
  Port: 80,
  Tags: ["a"],
  Meta: { "k.1": "v w" },
  Checks: [{ S: "x" }, { S: "y" }],
  None: null,
};

test("operators, selectors and precedence", () => {
  for (const [holds, fails] of [
    ["Port == 80", "Port != 80"],
    ["a in Tags", "a not in Tags"],
    ["Meta contains `k.1`", "Meta contains constructor"],
    ['Meta["k.1"] == "v w"', "Meta.other == v"],
    ["Checks.S == y", "Checks.S == z"],
    ["None is empty", "None is not empty"],
    ["Port == 80 or Port == 1 and b in Tags", "(Port == 80 or Port == 1) and not a in Tags"],
  ]) {
    assert.deepEqual([parseFilter(holds)!(ITEM), parseFilter(fails)!(ITEM)], [true, false], holds);
  }
});

test("a filter that is not understood is refused, and never ignored", () => {
  for (const text of [
    "Port",
    "Port ==",
    "(a in Tags",
    "a in Tags)",
    'a == "',
    "a matches b",
    "(".repeat(5000),
  ]) {
    assert.throws(() => parseFilter(text), { status: 400 }, text);
  }
});
