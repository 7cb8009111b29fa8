import assert from "node:assert/strict";
import { test } from "node:test";
import { linesOf, ratiosOf, type RunSample } from "./table.ts";

function rounds(server: string, size: string, values: readonly number[]): RunSample[] {
  return values.map((value, round) => ({ figure: "cpu", row: "list", server, size, round, value }));
}

test("a ratio compares runs of one round and size, and omits a round in which a run failed", () => {
  const samples = [
    ...rounds("skein", "small", [10, 60, 70]),
    ...rounds("etcd", "small", [20, 30]),
    ...rounds("etcd", "large", [1, 1, 1]),
  ];
  const ratios = ratiosOf(samples, "skein", "etcd").map(({ value }) => value);
  assert.deepEqual(ratios, [0.5, 2]);
});

test("a cell has the median and the range, and is empty if nothing was measured", () => {
  const lines = linesOf(rounds("skein", "small", [70, 10, 60]), ["small", "large"]);
  assert.deepEqual(lines, [["CPU of all threads, ms", "list", "60 (10 to 70)", ""]]);
});
