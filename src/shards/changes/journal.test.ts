import assert from "node:assert/strict";
import { test } from "node:test";
import { openMemoryBackend } from "../../storage/testing/memory/memory-backend.ts";
import { Journal, JOURNAL_ENTRIES } from "./journal.ts";

test("the journal continues after a restart, and refuses entries that it has overwritten", () => {
  const backend = openMemoryBackend();
  const add = (index: number) =>
    new Journal(backend).add({ index, revision: 2, taken: 1, ended: [] });
  const between = (first: number, last: number) =>
    new Journal(backend).between(first, last).map(({ index }) => index);
  for (const index of [3, 4, 100, 101]) add(index);
  assert.deepEqual(between(4, 100), [4, 100]);
  add(JOURNAL_ENTRIES + 5);
  assert.deepEqual(between(100, JOURNAL_ENTRIES + 200), [100, 101, JOURNAL_ENTRIES + 5]);
  assert.throws(() => between(4, 100), { name: "LogGoneError" });
});
