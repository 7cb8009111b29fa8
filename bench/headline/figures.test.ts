import assert from "node:assert/strict";
import { test } from "node:test";
import { linesOf } from "./figures.ts";

test("a line has the median and the range of each server, with their units", () => {
  const skein = [80, 40, 50].map((killedWaitMs) => ({ killedWaitMs }));
  const etcd = [7000, 900, 1200].map((killedWaitMs) => ({ killedWaitMs }));
  assert.deepEqual(linesOf(skein, etcd), [
    ["The leader is killed: the longest wait", "50 ms", "1.2 s", "40 to 80 ms", "900 ms to 7 s"],
  ]);
});

test("zero is a figure, and a row that one server lacks is left out", () => {
  assert.deepEqual(linesOf([{ frozenFailures: 0, putRate: 9 }], [{ frozenFailures: 5 }]), [
    ["The leader freezes: failed writes", "0 writes", "5 writes", "0 writes", "5 writes"],
  ]);
});
