import assert from "node:assert/strict";
import { test } from "node:test";
import { parseFilter } from "./filter.ts";
import { type Shape, SHAPES } from "./filter-shapes.ts";

const ITEM = {
  Port: 80,
  Tags: ["a"],
  Meta: { "k.1": "v w" },
  Checks: [{ S: "x" }, { S: "y" }],
  None: null,
};
const SHAPE: Shape = {
  Port: 0,
  Tags: [""],
  Meta: { "*": "" },
  Checks: [{ S: "" }],
  None: [""],
  Kind: "",
  On: false,
};

test("operators, selectors and precedence", () => {
  for (const [holds, fails] of [
    ["Port == 80", "Port != 80"],
    ["a in Tags", "a not in Tags"],
    ["Meta contains `k.1`", "Meta contains constructor"],
    ['Meta["k.1"] == "v w"', "Meta.other == v"],
    ["Checks.S == y", "Checks.S == z"],
    ['Kind == ""', 'Meta.other == ""'],
    ["On == false", "On == T"],
    ["None is empty", "None is not empty"],
    ["Port == 80 or Port == 1 and b in Tags", "(Port == 80 or Port == 1) and not a in Tags"],
  ]) {
    assert.equal(parseFilter(holds, SHAPE)!(ITEM), true, holds);
    assert.equal(parseFilter(fails, SHAPE)!(ITEM), false, holds);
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
    assert.throws(() => parseFilter(text, SHAPE), { status: 400 }, text);
  }
});

test("a misspelt field, a wrong operator or a wrong value is refused without any row", () => {
  for (const [valid, wrong] of [
    ["Service.Port == 1", "service.Port == 1"],
    ["Service.Port != -1", "Service.Port == x"],
    ["x in Service.Tags", "x not in Service.Tag"],
    ["Service.Tags is empty", "Service.Tags == x"],
    ["Service.Meta.a == 1", "Service.Meta.a.b == 1"],
    ["Checks.Status != passing", "Checks.State != passing"],
    ["Checks is empty", "Service is empty"],
    ["x in Service.Service", "1 in Service.Port"],
    ["Service.Connect.Native == true", "Service.Connect.Native == yes"],
    ["Node.Meta.constructor == x", "Node.constructor == x"],
  ]) {
    parseFilter(valid, SHAPES.health);
    assert.throws(() => parseFilter(`${valid} or ${wrong}`, SHAPES.health), { status: 400 }, wrong);
  }
});
