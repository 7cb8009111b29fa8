import assert from "node:assert/strict";
import { test } from "node:test";
import { Layout } from "./layout.ts";

const utf8 = (text: string): Uint8Array => new TextEncoder().encode(text);
const layout = new Layout(128, 3, [60n, 50n, 40n, 30n, 20n, 10n]);

test("routing and placement never change, because stored data depend on them", () => {
  const keys = ["a", "b", "/registry/pods/default/web-0"];
  assert.deepEqual(
    keys.map((key) => layout.shardOf(utf8(key))),
    [64, 40, 102],
  );
  assert.deepEqual(layout.replicasOf(4), [50n, 60n, 10n]);
  assert.deepEqual(new Layout(4, 3, [7n]).replicasOf(2), [7n]);
});

test("similar keys spread evenly", () => {
  const counts = layout.all.map(() => 0);
  for (let at = 0; at < 12_800; at += 1) counts[layout.shardOf(utf8(`/jobs/${at}`))]! += 1;
  assert.ok(Math.min(...counts) > 60 && Math.max(...counts) < 140, String(counts));
});

test("only a range of one key needs one shard", () => {
  const count = (end: string): number =>
    layout.shardsOf({ key: utf8("ab"), rangeEnd: utf8(end) }).length;
  assert.deepEqual(
    ["", "ab\0", "ac\0", "ab\x01", "ac", "\0"].map(count),
    [1, 1, 128, 128, 128, 128],
  );
});
