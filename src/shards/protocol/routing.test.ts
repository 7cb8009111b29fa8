import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../base/prng.ts";
import { utf8 } from "../../base/testing/bytes.ts";
import { Routing } from "./routing.ts";

const routing = Routing.even(128, 128);

test("routing never changes, because stored data depend on it", () => {
  const keys = ["a", "b", "/registry/pods/default/web-0"];
  assert.deepEqual(
    keys.map((key) => routing.shardOf(utf8(key))),
    [64, 40, 102],
  );
});

test("similar keys spread evenly", () => {
  const counts = routing.all.map(() => 0);
  for (let at = 0; at < 12_800; at += 1) counts[routing.shardOf(utf8(`/jobs/${at}`))]! += 1;
  assert.ok(Math.min(...counts) > 60 && Math.max(...counts) < 140, String(counts));
});

test("only a range of one key needs one shard", () => {
  const count = (end: string): number =>
    routing.groupsOf({ key: utf8("ab"), rangeEnd: utf8(end) }).length;
  assert.equal(count(""), 1);
  assert.equal(count("ab\0"), 1);
  assert.equal(count("ac\0"), 128);
  assert.equal(count("ab\x01"), 128);
  assert.equal(count("ac"), 128);
  assert.equal(count("\0"), 128);
});

const rule = (prefix: string, segments: number) => ({ prefix: utf8(prefix), segments });

test("a rule hashes the first segments of its keys", () => {
  const ruled = routing.with(rule("/pods/", 2), 7).with(rule("lock", 1), 7);
  const hashed = {
    "/pods/a/1": "/pods/a",
    "/pods/a/2/x": "/pods/a",
    "/pods/a": "/pods/a",
    "/pod/a/1": "/pod/a/1",
    "locks/x/1": "locks",
  };
  for (const [key, part] of Object.entries(hashed))
    assert.equal(ruled.shardOf(utf8(key)), routing.shardOf(utf8(part)), key);
  const count = (key: string, end: string, revision?: number): number =>
    ruled.groupsOf({ key: utf8(key), rangeEnd: utf8(end) }, revision).length;
  assert.equal(count("/pods/a/", "/pods/a0"), 1);
  assert.equal(count("/pods/a/1", "/pods/a/5"), 1);
  assert.equal(count("/pods/", "/pods0"), 128);
  assert.equal(count("/pods/a/", "\0"), 128);
  assert.equal(count("k", "", 6), 128);
  assert.equal(count("k", "", 7), 1);
});

test("a rule is refused if its prefix is empty or overlaps another", () => {
  const ruled = routing.with(rule("ab", 1), 0);
  assert.equal(ruled.problemOf(rule("", 2)), "shardRulePrefix");
  assert.equal(ruled.problemOf(rule("a", 2)), "shardRuleOverlap");
  assert.equal(ruled.problemOf(rule("abc", 2)), "shardRuleOverlap");
  assert.equal(ruled.problemOf(rule("ab", 2)), null);
  assert.equal(ruled.problemOf(rule("b", 2)), null);
  assert.deepEqual(ruled.with(rule("ab", 0), 0).table.rules, []);
});

test("every key of a range is in one of its shards, under any rule", () => {
  const prng = new Prng(1);
  const words = [""];
  for (let at = 0; words[at]!.length < 4; at += 1)
    words.push(...["/", "0", "a"].map((c) => words[at] + c));
  const word = (): string => words[prng.between(1, words.length - 1)]!;
  let local = 0;
  for (let round = 0; round < 3000; round += 1) {
    const [key, end] = [word(), word()].toSorted() as [string, string];
    const ruled = routing.with(rule(key.slice(0, prng.between(1, 3)), prng.between(1, 2)), 0);
    const shards = ruled.groupsOf({ key: utf8(key), rangeEnd: utf8(end) });
    if (shards.length > 1) continue;
    local += 1;
    for (const each of words.filter((other) => key <= other && other < end))
      assert.equal(ruled.shardOf(utf8(each)), shards[0], `${each} in [${key}, ${end})`);
  }
  assert.ok(local > 30, String(local));
});
