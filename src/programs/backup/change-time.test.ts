import assert from "node:assert/strict";
import { test } from "node:test";
import { findChangeTime } from "./change-time.ts";
import { encodeBatch } from "./repository.ts";
import { backupOf } from "./testing/backups.ts";

/** The revision after each batch, and its content. Batch N is file N, and arrived at time 10 N. */
const BATCHES = [
  [2, "k=a"],
  [0, "k=a"],
  [4, "k=a"],
  [5, "k=b"],
  [0, "k=b"],
  [7, "j=b"],
] as const;
const BACKUP = backupOf(1, 7, { runs: [{ id: "r", files: BATCHES.length }] });

async function read(name: string): Promise<Buffer> {
  const at = Number(name.slice(-8));
  const [revision, text] = BATCHES[at - 1]!;
  const entries = [{ type: 0, term: 1, index: at, data: Buffer.from(text) }];
  const times = { completeMs: 10 * at - 1, timeMs: 10 * at, isLive: at !== 4 };
  return encodeBatch({ entries, effects: [], revision, ...times });
}

async function find(revision: number, text: string, backups = [BACKUP]) {
  const files = { read, readCatalog: async () => ({ writer: "", backups }) };
  const [key, value] = text.split("=").map((part) => Buffer.from(part));
  const time = await findChangeTime(files, { revision, key: key!, value: value! });
  return time && Object.values(time);
}

test("a change has an exact time only if a single live batch can have it", async () => {
  assert.deepEqual(await find(2, "k=a"), [9, 10, true]);
  assert.deepEqual(await find(3, "k=a"), [19, 30, false]);
  assert.deepEqual(await find(5, "k=b"), [39, 40, false]);
  assert.deepEqual(await find(6, "k=b"), [49, 50, true]);
  assert.deepEqual(await find(7, "j="), [59, 60, true]);
});

test("a change in an early fragment of its revision is found", async () => {
  const batches = ["k=a", "j=b"].map((text, part) => {
    const effects = [{ index: 2, part, revision: 2, data: Buffer.from(text) }];
    const times = { completeMs: 1, timeMs: 5 + part, isLive: true };
    return encodeBatch({ entries: [], effects, revision: 1 + part, ...times });
  });
  const files = {
    read: async () => Buffer.concat(batches),
    readCatalog: async () => ({ writer: "", backups: [BACKUP] }),
  };
  const change = { revision: 2, key: Buffer.from("k"), value: Buffer.from("a") };
  assert.equal((await findChangeTime(files, change))?.latestMs, 5);
});

test("a change that the newest history has not recorded has no time", async () => {
  for (const [revision, text] of [
    [1, "k=a"],
    [8, "j=b"],
    [2, "k=b"],
    [2, "j=a"],
  ] as const)
    assert.equal(await find(revision, text), null);
  assert.equal(await find(2, "k=a", [BACKUP, backupOf(9, 9, { history: "new" })]), null);
});
