import assert from "node:assert/strict";
import { test } from "node:test";
import { fittingIoThreads } from "./thread-count.ts";

test("from four cores on, auto is a thread per two cores and 512 MiB, up to four", () => {
  const byCores = [1, 3, 4, 5, 6, 8, 64].map((cores) => fittingIoThreads(cores, Infinity));
  assert.deepEqual(byCores, [0, 0, 2, 2, 3, 4, 4]);
  const byMemory = [511, 512, 1023, 1024, 2048].map((mib) => fittingIoThreads(8, mib * 2 ** 20));
  assert.deepEqual(byMemory, [0, 1, 1, 2, 4]);
});
