import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../src/base/testing/bytes.ts";
import { changeOf, History, type Pair } from "./history.ts";
import { identify, makeValue, WrongAnswer } from "./values.ts";

function pairOf(sequence: number, modRevision: number): Pair {
  return { key: utf8("k"), value: makeValue("k", "w", sequence, 100), modRevision, version: 1 };
}

test("a value with any wrong byte, another length or another key is refused", () => {
  const value = makeValue("k", "w", 1, 100);
  assert.equal(identify("k", value), "k w 1 100");
  for (const [at, byte] of value.entries()) {
    assert.throws(() => identify("k", value.with(at, byte ^ 1)), WrongAnswer);
  }
  assert.throws(() => identify("k", value.subarray(0, 99)), WrongAnswer);
  assert.throws(() => identify("other", value), WrongAnswer);
});

test("an intact value of another revision is refused, and so is a missing key", () => {
  const history = new History();
  history.record([pairOf(1, 2), pairOf(2, 3)].map(changeOf));
  history.expectState("get", "k", 2, [pairOf(1, 2)]);
  assert.throws(() => history.expectState("get", "k", 3, [pairOf(1, 3)]), WrongAnswer);
  assert.throws(() => history.expectState("get", "k", 3, [pairOf(1, 2)]), WrongAnswer);
  assert.throws(() => history.expectState("get", "k", 3, []), WrongAnswer);
});

test("an acknowledgement that is ahead of the history is checked later", () => {
  const history = new History();
  history.expectPut("k", 2, pairOf(1, 2).value);
  assert.throws(() => history.record([changeOf(pairOf(2, 2))]), WrongAnswer);
});
