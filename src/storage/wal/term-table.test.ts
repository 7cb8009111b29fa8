import assert from "node:assert/strict";
import { test } from "node:test";
import { TermTable } from "./term-table.ts";

/** Records are written "index/term", with a leading "s" for a snapshot. */
function replay(records: string): { terms: string; firstEntry: number } {
  const table = new TermTable();
  for (const record of records.split(" ")) {
    const [index, term] = record.replace("s", "").split("/").map(Number) as [number, number];
    if (record.startsWith("s")) table.addSnapshot({ index, term });
    else table.addEntry(index, term);
  }
  const terms = [1, 2, 3, 4, 5].map((index) => table.termOf(index)).join("");
  return { terms, firstEntry: table.firstEntry };
}

test("later entries overwrite earlier ones, and the member's own snapshots change nothing", () => {
  assert.deepEqual(replay("1/1 2/1 3/2 4/2 s1/1 3/3"), { terms: "11300", firstEntry: 1 });
  assert.deepEqual(replay("3/1 s1/1 4/1 2/2"), { terms: "02000", firstEntry: 2 });
});

test("a received snapshot drops the entries before it, even without a gap", () => {
  assert.deepEqual(replay("1/1 2/1 3/1 4/1 s3/2 4/2"), { terms: "00220", firstEntry: 4 });
  assert.deepEqual(replay("1/1 s4/2 5/3"), { terms: "00023", firstEntry: 5 });
  assert.deepEqual(replay("1/1 4/2"), { terms: "00020", firstEntry: 4 });
});

test("the log may continue after a snapshot that was never installed", () => {
  assert.deepEqual(replay("1/1 s4/2 2/1 3/2"), { terms: "01200", firstEntry: 2 });
});
