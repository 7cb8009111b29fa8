import assert from "node:assert/strict";
import { test } from "node:test";
import { countSyncs, medianAndP99 } from "./figures.ts";

test("the median and the p99 are taken by rank", () => {
  const requests = Array.from({ length: 200 }, (_, at) => ({ dueMs: 0, waitMs: 200 - at }));
  assert.equal(medianAndP99(requests), "100 / 198");
});

test("the segments of the WAL count as one file", () => {
  const files = [
    "member/snap/db",
    "member/wal/0000000000000000-0000000000000000.wal",
    "member/snap/db.sums",
    "member/wal/0000000000000001-00000000000003af.wal",
  ];
  assert.equal(countSyncs(files), "2 wal/N.wal, 1 snap/db, 1 snap/db.sums");
});
