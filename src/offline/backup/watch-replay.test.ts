import assert from "node:assert/strict";
import { test } from "node:test";
import { createHash } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { changesFile, snapshotFile } from "../../programs/backup/catalog.ts";
import { encodeBatch, Repository } from "../../programs/backup/repository.ts";
import type { Target } from "../../programs/backup/target.ts";
import { backupOf } from "../../programs/backup/testing/backups.ts";
import { eventsOf } from "../../programs/backup/testing/fake-etcd.ts";
import { KeysDigest } from "../../programs/backup/watch/digests.ts";
import { WatchEncoder } from "../../programs/backup/watch/encoder.ts";
import { makeDatabase } from "../../storage/restore/testing/make-database.ts";
import { realWorld } from "../../cli/utl/program.ts";
import { newProgress } from "../world.ts";
import { readChanges } from "./read-changes.ts";
import { END, rebuild } from "./rebuild.ts";
import { Replay } from "./replay.ts";
import { ttlToStore, watchNote } from "./watch-replay.ts";

const HISTORY = ["a=1", "b=1@7 c=1@8", "a d=1@9", "c d"];

/**
 * A backup whose snapshot has `a=1` at revision 2, and whose watch has `history` from there on.
 * Revision N arrived at time 10 N, and revision 4 was late. The TTL of the lease 8 is unknown.
 */
async function watched(history = HISTORY) {
  const world = { ...realWorld(), isTerminal: false };
  const tempDir = mkdtempSync(`${tmpdir()}/skein-watch-`);
  makeDatabase(world.disk, `${tempDir}/source`, [{ key: "a", value: "1" }]);
  const database = readFileSync(`${tempDir}/source`);
  const runs = [{ id: "r", files: 1 }];
  const backup = backupOf(3, 5, { isWatched: true, databaseBytes: database.length, runs });
  const encoder = new WatchEncoder(1, new KeysDigest(), 0);
  const batches = history.map((text, at) => {
    const revision = at + 2;
    const message = { events: eventsOf(revision, text), isFragment: false, bytes: 0 };
    const encoded = encoder.encode(
      message,
      new Map([
        [7n, 700],
        [9n, 900],
      ]),
    );
    const times = { timeMs: 10 * revision, completeMs: 10 * revision - 9, isLive: revision !== 4 };
    return encodeBatch({ ...encoded, revision, ...times });
  });
  const files = {
    [snapshotFile(backup, 1)]: [database, createHash("sha256").update(database).digest()],
    [changesFile(backup, "r", 1)]: batches,
  };
  const repository = new Repository({} as Target, null);
  repository.read = async (name) => Buffer.concat(files[name]!);
  const place = { tempDir, path: `${tempDir}/db`, progress: newProgress(world) };
  const remove = (): void => rmSync(tempDir, { recursive: true });
  return { world, repository, backup, goal: END, ...place, [Symbol.dispose]: remove };
}

test("a replay stops at its goal, stores leases, and reports a late change", async () => {
  for (const [goal, revision, hasGap, ttls, guessedLeases] of [
    [{ revision: 3 }, 3, false, [700, 60], 1],
    [{ timeMs: 39 }, 3, true, [700, 60], 1],
    [{ timeMs: 49 }, 4, false, [700, 60, 900], 1],
    [{}, 5, false, [700], 0],
  ] as const) {
    using work = await watched();
    const expected = {
      index: revision,
      revision,
      hasGap,
      guessedLeases,
      hashedRevisions: [revision],
    };
    assert.partialDeepStrictEqual(await rebuild({ ...work, goal: { ...END, ...goal } }), expected);
    using replay = new Replay(work.world, work.path);
    assert.deepEqual(
      [...replay.lessor.slots()].map((slot) => replay.lessor.ttlOf(slot)),
      ttls,
    );
  }
});

test("a replay refuses a watch that does not fit its snapshot or its catalog", async () => {
  using other = await watched(["a=2", "b=1", "c=1", "d=1"]);
  await assert.rejects(rebuild(other), /at revision 5, .* has the hash/);
  await rebuild({ ...other, path: `${other.path}2`, skipsHashes: true });
  using short = await watched(HISTORY.slice(0, -1));
  await assert.rejects(rebuild(short), /ends at entry 4, not 5/);
  const backup = { ...short.backup, start: backupOf(1, 1).start };
  await assert.rejects(rebuild({ ...short, backup, path: `${short.path}2` }), /to revision 2/);
});

test("each wanted change is read once, with the earlier value and its time", async () => {
  using work = await watched();
  const all = ["2 put a - 0 3 false", "3 put c - 21 30 true", "4 delete a 2 31 40 false"];
  for (const [fromRevision, toRevision] of [
    [2, 4],
    [3, 3],
  ] as const) {
    const lines: string[] = [];
    await readChanges({
      ...work,
      fromRevision,
      toRevision,
      wants: (key) => "ac".includes(Buffer.from(key).toString()),
      onChange({ type, kv, prevKv, time }) {
        const words = [kv.modRevision, type, Buffer.from(kv.key), prevKv?.modRevision ?? "-"];
        lines.push([...words, ...Object.values(time)].join(" "));
      },
    });
    assert.deepEqual(lines, all.slice(fromRevision - 2, toRevision - 1));
  }
});

test("only a recorded TTL replaces that of the snapshot, and a guess is reported", () => {
  assert.equal(ttlToStore(5, true), 5);
  assert.equal(ttlToStore(undefined, true), null);
  assert.match(watchNote(backupOf(1, 2), 1), /Users, roles.*\nWarning: 1 of .* 60 s/);
  assert.doesNotMatch(watchNote(backupOf(1, 2), 0), /Warning/);
});
