// One test for each known way to a wrong result. `recovered` compares each consistent result with
// the true state, so these tests add only how far it must lead.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";
import { encodeSnapshot, encodeState } from "../../storage/wal/codec.ts";
import { RecordType } from "../../storage/wal/format.ts";
import { recover } from "./recover.ts";
import { SETTLED_BYTES } from "./run.ts";
import { type Files, namedKeys, recovered, worldWith } from "./testing/directory.ts";
import { Layout, PAGE_BYTES, zeroed } from "./testing/pages.ts";
import { RandomHistory } from "./testing/random-cuts.ts";
import { fill, Recording, segmentOf, stateText, type WalRecord } from "./testing/recording.ts";
import {
  addUser,
  alarm,
  allow,
  compact,
  del,
  deleteUser,
  enableAuth,
  grant,
  put,
  revoke,
  txn,
} from "./testing/requests.ts";

const PARTIAL = { allowsPartial: true };

async function assertWhole(member: Recording, files: Files, index = member.index) {
  const report = await recovered(member, files, { allowsRollback: true });
  assert.equal(report.verdict, "consistent", report.doubts.join());
  assert.equal(report.index, index);
  return report;
}

/** The result is the last state, and is partial only because `check` finds a loss likely. */
async function assertWholeButDoubted(member: Recording, files: Files) {
  const report = await recovered(member, files, { ...PARTIAL, allowsRollback: true });
  assert.equal(report.verdict, "partial");
  assert.match(report.doubts.join("\n"), /^the bucket `key` has [^\n]*$/);
  assert.equal(report.state, member.stateAt(member.index));
  return report;
}

async function assertPartial(member: Recording, files: Files) {
  const report = await recovered(member, files, PARTIAL);
  assert.equal(report.verdict, "partial");
  return report;
}

function snapshotOf(member: Recording): Buffer {
  const db = member.commit();
  return Buffer.concat([db, createHash("sha256").update(db).digest()]);
}

function snapshotRecord(index: number, term: number): WalRecord {
  return [RecordType.snapshot, encodeSnapshot({ index, term, confState: null })];
}

/**
 * Sends each request in a commit of its own. The last leaf is then replaced by its first version.
 */
function withOldLastLeaf(member: Recording, ...requests: Parameters<Recording["send"]>): Buffer {
  const old = new Layout(member.commit());
  let now = old;
  for (const request of requests) {
    member.send(request);
    now = new Layout(member.commit());
  }
  return now.replaced(now.leafAt(Infinity), old, old.leafAt(Infinity));
}

test("the newest leaf is an older copy of itself", async () => {
  const member = fill(new Recording(), 28);
  const db = withOldLastLeaf(member, put("a", "1"));
  await assertWhole(member, { db, wal: member.wal() });
  await assertWhole(member, { db, wal: member.wal(2, 20) }, 20);
  await assertPartial(member, { db });
});

test("the root of the keys is an old leaf", async () => {
  const member = fill(new Recording(), 40);
  member.send(compact(member.revision - 1), put("a", "1"));
  const now = new Layout(member.commit());
  for (const revision of [2, Infinity]) {
    const db = now.replaced(now.rootOf(), now, now.leafAt(revision));
    await assertWholeButDoubted(member, { db, wal: member.wal(30) });
    await assertPartial(member, { db });
  }
});

test("a leaf from before a compaction brings back no deleted key", async () => {
  const member = fill(new Recording(), 30);
  const old = new Layout(member.commit());
  member.send(del("key2"));
  fill(member, 5, "other").send(compact(member.revision));
  const now = new Layout(fill(member, 12, "new").commit());
  const db = now.replaced(now.leafAt(2), old, old.leafAt(2));
  const byLog = await assertPartial(member, { db, wal: member.wal(31) });
  assert.ok(namedKeys(byLog).includes("key2"));
  const withTrueLeaf = Buffer.concat([db, now.page(now.leafAt(2), db.length / PAGE_BYTES)]);
  await assertPartial(member, { db: withTrueLeaf, wal: member.wal(33) });
});

test("a compaction beyond the end of the log has removed a key that was alive there", async () => {
  const member = fill(new Recording(), 40);
  member.commit();
  member.send(del("key2"), put("a", "1"), compact(43));
  const now = new Layout(member.commit());
  await recovered(member, { db: zeroed(now.bytes, 0), wal: member.wal(20, 40) });
});

test("a long leaf has an old overflow page", async () => {
  const member = fill(new Recording(), 20);
  member.send(put("long", "n".repeat(4 * PAGE_BYTES)));
  const now = new Layout(member.commit());
  const start = (now.leafAt(Infinity) + 2) * PAGE_BYTES;
  const db = now.bytes.fill("o", start, start + PAGE_BYTES);
  await assertWhole(member, { db, wal: member.wal() });
  const short = { db, wal: member.wal(2, 20) };
  assert.equal((await assertWhole(member, short, 20)).choice?.later.revision, member.revision);
  assert.deepEqual(namedKeys(await assertPartial(member, short)), ["long"]);
});

test("a transaction spans two leaves, and the second is lost", async () => {
  const member = fill(new Recording(), 20);
  member.send(txn(Array.from({ length: 12 }, (_, at) => put(`t${at}`, "v".repeat(400)))));
  const now = new Layout(member.commit());
  const db = zeroed(now.bytes, now.leafAt(Infinity));
  await assertWhole(member, { db, wal: member.wal() });
  await assertWhole(member, { db, wal: member.wal(2, 20) }, 20);
});

test("the same put repeats, so several entries match", async () => {
  const member = fill(new Recording(), 28);
  const same = put("a", "same");
  member.send(same, same);
  const db = withOldLastLeaf(member, same, same, same);
  await assertPartial(member, { db, wal: member.wal(30) });
  await assertWhole(member, { db, wal: member.wal(28) });
});

test("leases, users and alarms decide each request as they did at its index", async () => {
  const member = new Recording();
  member.send(...enableAuth(), grant(1n));
  fill(member, 20);
  const asApp = (key: string): void => {
    member.user = "app";
    member.send(put(key, "v"));
    member.user = "root";
  };
  member.send(put("early", "v", 2n), put("leased", "v", 1n), revoke(1n), put("late", "v", 1n));
  member.send(grant(2n), alarm(true), put("full", "v"), alarm(false));
  asApp("denied");
  member.send(allow("app", true));
  asApp("allowed");
  member.send(allow("app", false));
  const now = new Layout(fill(member, 30, "more").commit());
  await assertWhole(member, { db: zeroed(now.bytes, now.leafAt(Infinity)), wal: member.wal(10) });
});

test("users and leases from after the end of the log are not taken for its own", async () => {
  for (const later of [addUser("later"), grant(5n)]) {
    const member = fill(new Recording(), 20);
    member.send(later);
    const now = new Layout(fill(member, 30, "more").commit());
    const files = { db: zeroed(now.bytes, now.leafAt(Infinity)), wal: member.wal(2, 20) };
    const older = await recovered(member, files, { ...PARTIAL, allowsRollback: true });
    assert.equal(older.verdict, "partial");
  }
});

test("the pages of leases and users are older versions", async () => {
  const member = new Recording();
  const firstId = member.nextRequestId;
  for (let at = 1; at < 50; at++)
    member.send(grant(member.nextRequestId), addUser(`user${at % 20}`));
  const old = new Layout(fill(member, 20).commit());
  member.send(revoke(firstId), grant(member.nextRequestId), deleteUser("user1"));
  const now = new Layout(fill(member, 30, "more").commit());
  const files = (bucket: string): Files => ({
    db: now.replaced(now.rootOf(bucket), old, old.rootOf(bucket)),
    wal: member.wal(90),
  });
  await assertWhole(member, files("lease"));
  await assertPartial(member, files("authUsers"));
});

test("a replay on a base with a hole is not believed", async () => {
  const history = (last: Parameters<Recording["send"]>[0]): Recording => {
    const member = fill(new Recording(), 30);
    member.send(last, put("a", "1"), compact(33));
    return member;
  };
  const other = new Layout(history(del("key2")).commit());
  const member = history(put("b", "1"));
  fill(member, 10, "before").send(txn([put("key2", "new")], 4));
  const updated = member.revision;
  const now = new Layout(fill(member, 30, "after").commit());
  const holed = new Layout(now.replaced(now.leafAt(2), other, other.leafAt(2)));
  const report = await assertPartial(member, { db: holed.without(updated), wal: member.wal(34) });
  assert.ok(report.lostRevisions.some(({ from, to }) => from <= updated && updated <= to));
  assert.ok(namedKeys(report).includes("key2"));
});

test("a server has run on a file that had lost its newest keys", async () => {
  const member = fill(new Recording(), 28);
  const db = withOldLastLeaf(member, put("a", "1"), put("b", "2"));
  const second = fill(new Recording({ after: { db, entries: member.entries } }), 12, "second");
  const files = { db: second.commit(), wal: second.wal() };
  assert.match((await assertWhole(member, files)).otherHistory!, /a server started/);
  await assertWhole(member, { ...files, wal: second.wal(1) });
});

test("a server has run on empty buckets", async () => {
  const member = fill(new Recording(), 60);
  member.send(addUser("root"), compact(50));
  const db = fill(member, 10, "more").commit();
  const empty = new Recording();
  empty.state.committer.advance(member.index, 2);
  const second = new Recording({ after: { db: empty.commit(), entries: member.entries } });
  second.send(put("second", "1"));
  const fresh = new Layout(second.commit());
  const now = new Layout(db);
  const files = {
    db: now.replaced(now.commit.list.id, fresh, fresh.commit.list.id),
    wal: second.wal(40),
  };
  assert.match((await assertWholeButDoubted(member, files)).otherHistory!, /a server started/);
});

test("a server has given the indexes of lost entries to new ones", async () => {
  const member = fill(new Recording(), 30);
  const db = member.commit();
  const second = new Recording({ after: { db, entries: member.entries.slice(0, 25) } });
  second.send(put("second", "1"));
  const files = { db, wal: second.wal() };
  assert.equal((await recovered(member, files)).verdict, "undecided", "the database leads further");
  assert.equal((await recovered(member, files, { allowsRollback: true })).verdict, "consistent");
});

test("an ordinary restart begins no second history", async () => {
  const first = fill(new Recording(), 20);
  const member = new Recording({ after: { db: first.commit(), entries: first.entries } });
  const db = member.commit();
  member.send(put("a", "1"));
  assert.equal((await assertWhole(member, { db, wal: member.wal() })).otherHistory, null);
});

test("values that are written again behind a hole begin no second history", async () => {
  const first = fill(new Recording(), 5);
  const register = [put("service/1", "up"), put("service/2", "up")];
  first.send(...register);
  fill(first, 30, "before");
  const member = new Recording({ after: { db: first.commit(), entries: first.entries } });
  const wal = fill(member, 60, "after").wal();
  member.send(...register);
  member.send(compact(member.revision));
  member.commit();
  // Later commits overwrite the free pages with the first puts.
  for (let count = 0; count < 5; count += 1) fill(member, 20, `late ${count}`).commit();
  const world = worldWith({ db: member.commit(), wal });
  const report = await recover(world, { dataDir: "/data", output: "/out", ...PARTIAL });
  assert.doesNotMatch(report.otherHistory ?? "", /started on/);
  assert.equal(report.revision, member.revision);
});

test("a refusal that older etcd does not make is not taken for certain", async () => {
  const member = fill(new Recording(), 10);
  const db = member.commit();
  const inner = txn([put("nested", "v")]);
  assert.ok(inner.case === "txn");
  const success = [{ request: { case: "requestTxn", value: inner.value } } as const];
  member.send(alarm(true), put("plain", "v"), txn([put("flat", "v")]));
  await assertWhole(member, { db, wal: member.wal() });
  member.send({ case: "txn", value: { compare: [], success, failure: [] } }, alarm(false));
  const report = await assertPartial(member, { db, wal: member.wal() });
  assert.match(report.doubts.join(), /whether some requests were refused/);
});

test("older etcd may have applied a put beside a nested read without permission", async () => {
  const member = fill(new Recording(), 10);
  const perm = { permType: 2, key: Buffer.from("mine"), rangeEnd: Buffer.of() } as const;
  member.send(...enableAuth(), { case: "authRoleAdd", value: { name: "writer" } });
  member.send({ case: "authRoleGrantPermission", value: { name: "writer", perm } });
  member.send({ case: "authUserGrantRole", value: { user: "app", role: "writer" } });
  const db = member.commit();
  const inner = txn([put("other", "v")], 3);
  const outer = txn([put("mine", "v")]);
  assert.ok(inner.case === "txn" && outer.case === "txn");
  const comparesOnly = { ...inner.value, success: [] };
  const read = { request: { case: "requestTxn", value: comparesOnly } } as const;
  member.user = "app";
  member.send({ case: "txn", value: { ...outer.value, success: [...outer.value.success, read] } });
  const report = await assertPartial(member, { db, wal: member.wal() });
  assert.match(report.doubts.join(), /whether some requests were refused/);
});

test("a value that the log has repaired is reported", async () => {
  const member = new Recording();
  member.send(put("long", "x".repeat(3 * PAGE_BYTES)));
  const db = Buffer.from(fill(member, 30).commit());
  const wal = member.wal(1);
  assert.deepEqual((await assertWhole(member, { db, wal })).files, []);
  const block = Math.ceil(db.indexOf("x".repeat(PAGE_BYTES)) / PAGE_BYTES);
  const report = await assertWhole(member, { db: zeroed(db, block), wal });
  assert.deepEqual(report.files, ["the database is damaged"]);
  assert.partialDeepStrictEqual(report.affected, [{ key: "long", effect: "repaired" }]);
});

test("the first segment is not the whole history after a restore or a Raft snapshot", async () => {
  const member = fill(new Recording(), 10);
  const received = member.commit();
  const { entries } = fill(member, 10, "more");
  await assertWhole(member, { wal: member.wal(1) });
  const restored = segmentOf([entries[0]!, snapshotRecord(1, 1), ...entries.slice(1)]);
  await assertPartial(member, { wal: restored });
  const begunEmpty = await assertPartial(member, {
    db: member.commit(),
    wal: segmentOf([snapshotRecord(1, 1), ...entries]),
  });
  assert.match(begunEmpty.doubts.join(), /its database began empty/);
  const wal = segmentOf([...entries.slice(0, 3), snapshotRecord(10, 2), ...entries.slice(10)]);
  await assertPartial(member, { wal });
  await assertWhole(member, { wal, received });
});

test("--base is continued only if it is of this history", async () => {
  const member = fill(new Recording(), 10);
  const base = snapshotOf(member);
  const wal = fill(member, 10, "more").wal(5);
  await assertWhole(member, { wal, base });
  const refused = (files: Files, text: RegExp) =>
    assert.rejects(recovered(member, { wal, ...files }), text);
  await refused(
    { base: snapshotOf(fill(new Recording({ memberIds: [8n] }), 10)) },
    /another cluster/,
  );
  await refused(
    { base: snapshotOf(fill(new Recording(), 10, "other")) },
    /does not fit the history/,
  );
  await refused({ base, wal: member.wal(15) }, /which the WAL does not have/);
  await assertPartial(member, { base, wal: member.wal(11) });
  await refused({ base: zeroed(base, 3) }, /is damaged/);
});

test("a replay stops at a hole, and applies the uncommitted end", async () => {
  const member = fill(new Recording(), 10);
  const db = member.commit();
  const { entries } = fill(member, 20, "more");
  const state: WalRecord = [RecordType.state, encodeState({ term: 2, vote: 7n, commit: 27 })];
  const wal = segmentOf([...entries.slice(1), state]);
  assert.equal((await assertWhole(member, { db, wal })).uncommittedEntries, 3);
  wal[wal.indexOf("secret more 24")]! ^= 1;
  assert.equal((await assertWhole(member, { db, wal }, 24)).unusedEntries, 6);
  await assertWhole(member, { db: member.commit(), wal });
});

test("entries that a later leader has replaced are not applied", async () => {
  const first = fill(new Recording(), 10);
  const db = first.commit();
  const member = new Recording({ after: { db, entries: first.entries } });
  member.send(put("kept", "1"));
  first.send(put("replaced", "1"), put("replaced", "2"));
  await assertWhole(member, {
    db,
    wal: segmentOf([...first.entries.slice(1), member.entries[10]!]),
  });
});

test("a value with the bytes of pages plants neither keys nor users", async () => {
  const attacker = fill(new Recording(), 22);
  attacker.send(addUser("planted"), put("planted", "1"));
  const forged = new Layout(attacker.commit());
  const history = (value: Buffer): Recording => {
    const member = fill(new Recording(), 20);
    member.send(put("long", value));
    return member;
  };
  const value = Buffer.alloc(5 * PAGE_BYTES, "v");
  const offset = history(value).commit().indexOf(value);
  const first = Math.ceil(offset / PAGE_BYTES);
  for (const [at, id] of [forged.commit.list.id, forged.leafAt(Infinity)].entries()) {
    value.set(forged.page(id, first + at), (first + at) * PAGE_BYTES - offset);
  }
  const member = history(value);
  const now = new Layout(member.commit());
  const headless = zeroed(now.bytes, now.leafAt(Infinity));
  assert.equal((await assertWhole(member, { db: headless, wal: member.wal() })).unusedEntries, 0);
  assert.doesNotMatch(
    (await assertPartial(member, { db: zeroed(now.bytes, 0, 1) })).state,
    /planted/,
  );
  const unlogged = await assertPartial(member, { db: headless });
  assert.equal(unlogged.users, 0);
  assert.ok(namedKeys(unlogged).includes("planted"), "nothing tells that leaf from a lost one");
  const { doubts } = await assertPartial(member, { db: zeroed(headless, 0, 1) });
  assert.match(doubts.join(), /of the keys, and a value can imitate/);
  assert.match(doubts.join(), /of the users, and a value can imitate/);
});

test("a value with the bytes of WAL records plants no entry", async () => {
  const attacker = fill(new Recording(), 20);
  attacker.send(addUser("planted"));
  for (let shift = 0; shift < 8; shift++) {
    const member = fill(new Recording(), 20);
    const db = member.commit();
    member.send(
      put("long", Buffer.concat([Buffer.alloc(shift), attacker.wal(21), Buffer.alloc(99)])),
    );
    const start = member.wal(2, 20).length;
    await assertWhole(
      member,
      {
        db,
        wal: member
          .wal()
          .fill(0, start, start + 16)
          .subarray(0, -50),
      },
      20,
    );
  }
});

test("a page that fails Skein's checksum is not used", async () => {
  const member = fill(new Recording({ hasChecksums: true }), 40);
  const db = member.commit();
  const sums = member.checksums();
  await assertWhole(member, { db, sums });
  db[db.indexOf("secret key 2.", new Layout(db).leafAt(2) * PAGE_BYTES)]! ^= 1;
  await assertPartial(member, { db, sums, wal: member.wal(20) });
  await assertWhole(member, { db, sums, wal: member.wal(1) });
});

test("the only put of the log repeats the last one before it", async () => {
  const member = fill(new Recording(), 28);
  member.send(put("a", "same"));
  await assertPartial(member, {
    db: withOldLastLeaf(member, put("a", "same")),
    wal: member.wal(30),
  });
});

test("all puts of the log repeat the last ones before it", async () => {
  const options = { settledBytes: SETTLED_BYTES };
  for (const length of [2, 4, 20]) {
    const member = fill(new Recording(), 25);
    const sequence = Array.from({ length }, (_, at) => put(`config${at}`, `${at}`));
    member.send(...sequence);
    const first = member.index + 1;
    const old = member.commit();
    member.send(...sequence);
    const now = new Layout(member.commit());
    // Of the last commit only the list of buckets is left, and the commit before has lost its own.
    const lost = [now.leafAt(Infinity), now.rootOf(), new Layout(old).commit.list.id];
    const files = { db: zeroed(now.bytes, ...lost), wal: member.wal(first) };
    assert.match((await recovered(member, files, options)).doubts.join(), /only recent puts/);
    const db = fill(member, 2, "new").commit();
    member.send(put("uncommitted", "1"));
    const sound = { db, wal: member.wal(first) };
    assert.equal((await recovered(member, sound, options)).verdict, "consistent");
    member.send(put("long", "v".repeat(SETTLED_BYTES)));
    const settled = { db: zeroed(sound.db, 0), wal: member.wal(first) };
    assert.equal((await recovered(member, settled, options)).verdict, "consistent");
  }
});

test("--base is from an earlier cluster with the same ids, whose clients wrote alike", async () => {
  const beats = (count: number) => Array.from({ length: count }, () => put("status", "ok"));
  const config = put("config", "same");
  const earlier = fill(new Recording(), 3);
  earlier.send(config, ...beats(6));
  const base = snapshotOf(earlier);
  for (const [requests, isRestored] of [
    [beats(20), false],
    [[...beats(7), config, ...beats(12)], false],
    [[...beats(3), config, ...beats(16)], true],
  ] as const) {
    const member = new Recording();
    member.send(...requests);
    const wal = segmentOf([
      ...(isRestored ? [snapshotRecord(1, 1)] : []),
      ...member.entries.slice(1),
    ]);
    await assertPartial(member, { base, wal });
  }
});

test("the report names the entry from which each kind of second history is recovered", async () => {
  const member = fill(new Recording(), 28);
  const oldDb = withOldLastLeaf(member, put("a", "1"), put("b", "2"));
  for (const after of [
    { db: oldDb, entries: member.entries },
    { db: member.commit(), entries: member.entries.slice(0, -3) },
  ]) {
    const second = fill(new Recording({ after }), 40, "second");
    const now = new Layout(second.commit());
    for (const db of [now.bytes, zeroed(now.bytes, now.leafAt(Infinity))]) {
      const files = { db, wal: second.wal() };
      const fromEntry = (await recovered(member, files)).otherHistoryEntry!;
      const report = await recovered(member, files, { ...PARTIAL, fromEntry });
      assert.match(report.doubts.join(), /^the log before --from-entry was ignored/);
      assert.equal(report.state, stateText(second.state));
      await assert.rejects(recovered(member, files, { fromEntry: 99 }), /Check --from-entry/);
    }
  }
});

test("a long leaf of users is believed only if its last change is not recent", async () => {
  const member = new Recording();
  member.send(addUser("u".repeat(PAGE_BYTES)));
  fill(member, 10).send(addUser("recent"));
  const files = () => ({ db: fill(member, 40, "more").commit(), wal: member.wal() });
  assert.match((await assertPartial(member, files())).doubts.join(), /users and roles/);
  member.send(put("long", "v".repeat(SETTLED_BYTES)));
  await assertWhole(member, files());
});

test("a refused grant does not change the TTL of an old lease", async () => {
  const member = new Recording();
  member.send(grant(1n, 500));
  fill(member, 10).send(grant(1n, 900));
  await assertWhole(member, { db: fill(member, 30, "more").commit(), wal: member.wal(5) });
});

test("a WAL of another member, or a wrong --wal-dir, is refused", async () => {
  const member = fill(new Recording({ memberIds: [8n] }), 5);
  const files = { db: member.commit(), wal: member.wal(1) };
  await assert.rejects(recovered(member, files), /which the database does not know/);
  await assert.rejects(recovered(member, files, { walDir: "/typo" }), /has no WAL/);
});

// Each of these cuts was once wrongly called consistent.
for (const [seed, cut, trap] of [
  [109, 8, "both commits have older copies of their trees, and the log is short"],
  [112, 10, "a lease without keys was revoked after the end of the log"],
] as const) {
  test(trap, async () => {
    const history = new RandomHistory(seed);
    history.sound();
    for (let skipped = 1; skipped < cut; skipped++) history.cut();
    await recovered(history.recording, history.cut());
  });
}

test("no list names the root, and a branch from before a compaction begins earlier", async () => {
  const member = fill(new Recording(), 30);
  const old = new Layout(member.commit());
  member.send(del("key0"), compact(32));
  for (let at = 0; at < 500; at++) member.send(put(`more${at}`, "v".repeat(1500)));
  const now = new Layout(member.commit());
  const end = now.bytes.length / PAGE_BYTES;
  const db = Buffer.concat([
    zeroed(now.bytes, now.rootOf(), now.survey.pages.metas[1]!.rootPage),
    now.page(now.rootOf(), end),
    old.page(old.rootOf(), end + 1),
  ]);
  await assertWhole(member, { db, wal: member.wal(400) });
});
