import assert from "node:assert/strict";
import { test } from "node:test";
import { type Backup, retained } from "./catalog.ts";

test("retention keeps the backup that covers its oldest time, and always the newest", () => {
  const backups = [10, 20, 30].map((completeMs) => ({ start: { completeMs } }) as Backup);
  const kept = (sinceMs: number) => retained(backups, sinceMs).map(({ start }) => start.completeMs);
  assert.deepEqual([0, 19, 20, 99].map(kept), [[10, 20, 30], [10, 20, 30], [20, 30], [30]]);
});

test("retention keeps the last backup of each history", () => {
  const backups = ["a", "a", "b", "c", "c", "c"].map(
    (history, completeMs) => ({ history, start: { completeMs } }) as Backup,
  );
  assert.deepEqual(
    retained(backups, 99).map(({ start }) => start.completeMs),
    [1, 2, 5],
  );
});
