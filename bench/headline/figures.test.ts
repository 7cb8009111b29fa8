import assert from "node:assert/strict";
import { test } from "node:test";
import { lateWrites, linesOf } from "./figures.ts";

test("a line has the median and the range of each server, with their units", () => {
  const skein = [80, 40, 50].map((cloudGetMs) => ({ cloudGetMs }));
  const etcd = [7000, 900, 1200].map((cloudGetMs) => ({ cloudGetMs }));
  assert.deepEqual(linesOf(skein, etcd), [
    [
      "All disks take 10 ms to sync: a get, median",
      "50 ms",
      "1.2 s",
      "40 to 80 ms",
      "900 ms to 7 s",
    ],
  ]);
});

test("zero is a figure, and a row that one server lacks is left out", () => {
  assert.deepEqual(linesOf([{ getRate: 0, putRate: 9 }], [{ getRate: 5 }]), [
    ["Gets at full load", "0 a second", "5 a second", "one run", "one run"],
  ]);
});

test("a fault's row counts each write that failed or was late once, out of all writes", () => {
  const frozenLeader = lateWrites([
    { dueMs: 0, waitMs: 2000, key: "in time" },
    { dueMs: 0, waitMs: 2001, key: "late" },
    { dueMs: 0, waitMs: 1, key: "failed", error: "unavailable" },
    { dueMs: 0, waitMs: 7000, key: "both", error: "timed out" },
    { dueMs: 0, waitMs: 7000, error: "a get" },
  ]);
  const etcd = [4, 0, 1].map((late) => ({ frozenLeader: [late, 4] }));
  const [line] = linesOf([{ frozenLeader }], etcd);
  assert.deepEqual(line!.slice(1), ["3 of 4", "1 of 4", "one run", "0 to 4 of 4"]);
});
