import assert from "node:assert/strict";
import { test } from "node:test";
import { Routing } from "./routing.ts";

const utf8 = (text: string): Uint8Array => new TextEncoder().encode(text);
const routing = new Routing(128);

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
    routing.shardsOf({ key: utf8("ab"), rangeEnd: utf8(end) }).length;
  assert.deepEqual(
    ["", "ab\0", "ac\0", "ab\x01", "ac", "\0"].map(count),
    [1, 1, 128, 128, 128, 128],
  );
});
