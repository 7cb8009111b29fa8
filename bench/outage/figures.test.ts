import assert from "node:assert/strict";
import { test } from "node:test";
import { type StoredKey, tableRow, wrongWrites } from "./figures.ts";
import type { Request } from "./load.ts";

const NOTHING = { lost: [], doubled: [], unwatched: [] };
const PUT = { dueMs: 0, waitMs: 1, key: "k" };
const ACKNOWLEDGED = { ...PUT, revision: 5, eventMs: 1 };
const FAILED = { ...PUT, error: "timed out" };
const ONCE = { version: 1, createRevision: 5 };
const TWICE = { version: 2, createRevision: 5 };

const CASES: [string, Request, StoredKey | null, string | null][] = [
  ["an acknowledged put that is stored once", ACKNOWLEDGED, ONCE, null],
  ["a failed put that is missing", FAILED, null, null],
  ["an acknowledged put that one member lacks", ACKNOWLEDGED, null, "lost"],
  ["a put at another revision", ACKNOWLEDGED, { ...ONCE, createRevision: 6 }, "lost"],
  ["an acknowledged put with version 2", ACKNOWLEDGED, TWICE, "doubled"],
  ["a failed put with version 2", FAILED, TWICE, "doubled"],
  ["an acknowledged put without an event", { ...PUT, revision: 5 }, ONCE, "unwatched"],
];

for (const [name, request, stored, verdict] of CASES) {
  test(`${name} is ${verdict ?? "right"}`, () => {
    const stores = [new Map([["k", ONCE]]), new Map(stored === null ? [] : [["k", stored]])];
    const expected = verdict === null ? NOTHING : { ...NOTHING, [verdict]: ["k"] };
    assert.deepEqual(wrongWrites([request], stores), expected);
  });
}

test("a row counts the requests that the fault has caught in flight, but not the warm-up", () => {
  const requests = [
    { dueMs: -900, waitMs: 800 },
    { dueMs: -1, waitMs: 7000, error: "timed out" },
    { dueMs: 6000, waitMs: 4, eventMs: 9 },
  ];
  const names = { fault: "kill", clients: "all", server: "etcd" };
  const row = tableRow({ ...names, requests, lostSessions: 1, wrong: NOTHING, peerBytes: 2e6 });
  assert.equal(row.join("|"), "kill; all|etcd|1 of 2|7 s|3.5 s|4 ms|9 ms|1|0|0|2 MB");
});
