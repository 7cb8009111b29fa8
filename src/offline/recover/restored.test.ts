// A restore keeps the free pages of its snapshot, and uses each index and term a second time.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";
import type { LogRequest } from "../../proto/log-request.ts";
import { encodeRevision } from "../../state/mvcc/store/revision-key.ts";
import { restoredRevision } from "../../storage/restore/restored-revisions.ts";
import { lostTreeProblem } from "../../storage/salvage/lost-tree.ts";
import { UNEXPLAINED_KEYS } from "../../storage/salvage/restored-keys.ts";
import { writeEntry } from "../../storage/schema/entry.ts";
import { encodeSnapshot, encodeState } from "../../storage/wal/codec.ts";
import { RecordType } from "../../storage/wal/format.ts";
import { judgeWithProgress } from "../check.ts";
import { machineWith, PATH } from "../testing/machine.ts";
import { recover, type Recovery } from "./recover.ts";
import { type Files, PATHS, recovered, worldWith } from "./testing/directory.ts";
import { Layout, PAGE_BYTES, zeroed } from "./testing/pages.ts";
import { fill, Recording, segmentOf, stateText } from "./testing/recording.ts";
import { addUser, compact, del, deleteUser, grant, put, revoke, txn } from "./testing/requests.ts";

/** A member that starts on the database of `source`, without its old lists. */
function restore(source: Recording): Recording {
  const { bytes, survey, commit } = new Layout(source.commit());
  const db = zeroed(bytes, ...survey.otherPages.filter((id) => id !== commit.list.id));
  db.writeBigUInt64BE(0n, db.indexOf("consistent_index") + "consistent_index".length);
  return new Recording({ after: { db, entries: [] } });
}

/** A copy of `db` with the last list of `other` in a free page. */
function withListOf(other: Buffer, db: Buffer): Buffer {
  const layout = new Layout(other);
  return Buffer.concat([db, layout.page(layout.commit.list.id, db.length / PAGE_BYTES)]);
}

/** A consistent result must be the last state of `member`. */
function recoveredLast(member: Recording, files: Files, options: Partial<Recovery> = {}) {
  return recovered({ stateAt: () => stateText(member.state) }, files, options);
}

test("a list of the former cluster is ignored, and the member's own lists are not", async () => {
  const first = fill(restore(fill(new Recording(), 30)), 10, "first");
  first.send(compact(5));
  const member = new Recording({ after: { db: first.commit(), entries: first.entries } });
  // A single list could be a former one, so the users need two.
  const earliest = fill(member, 20, "second").commit();
  const earlier = fill(member, 10, "third").commit();
  const { bytes, survey } = new Layout(fill(member, 10, "fourth").commit());
  const withoutLists = zeroed(bytes, ...survey.pages.metas.map((meta) => meta.rootPage));
  const cut = withListOf(earliest, withListOf(earlier, withoutLists));
  for (const [sign, memberId, index, term] of [
    ["another member", 8n, 5, 2],
    ["a later term", 7n, 5, 9],
    ["an earlier term", 7n, 22, 2],
    ["an earlier compaction", 7n, 99, 3],
  ] as const) {
    const former = new Recording({ memberIds: [memberId] });
    former.send(grant(1n));
    former.state.committer.advance(index, term);
    for (const db of [bytes, cut]) {
      const files = { db: withListOf(former.commit(), db), wal: member.wal() };
      const report = await recoveredLast(member, files);
      assert.deepEqual(report.doubts, [], sign);
      if (db === bytes) assert.deepEqual(report.damage, [], sign);
    }
  }
});

test("a restored member that has run on a short WAL has a second history", async () => {
  const member = fill(restore(fill(new Recording(), 30)), 10, "first");
  const truth = stateText(member.state);
  const before = member.commit();
  member.send(del("first1"));
  const db = member.commit();
  const second = new Recording({ after: { db, entries: member.entries.slice(0, -1) } });
  const last = fill(second, 10, "second").commit();
  const files = { db: withListOf(before, withListOf(db, last)), wal: second.wal() };
  const report = await recovered({ stateAt: () => truth }, files, { allowsRollback: true });
  assert.equal(report.verdict, "consistent");
  assert.equal(report.otherHistoryEntry, member.index + 1);
});

test("the WAL of the former member is refused", async () => {
  const former = fill(new Recording(), 30);
  const member = fill(new Recording({ memberIds: [8n] }), 20);
  const files = { db: withListOf(former.commit(), member.commit()), wal: former.wal() };
  await assert.rejects(recovered(member, files), /which the database does not know/);
});

test("a lost write has left a list of the former cluster in the last commit", async () => {
  const former = new Layout(fill(new Recording({ memberIds: [8n] }), 300).commit());
  const member = fill(restore(fill(new Recording(), 30)), 20, "new");
  const now = new Layout(member.commit());
  const record = encodeSnapshot({ index: 1, term: 1, confState: null });
  const wal = segmentOf([[RecordType.snapshot, record], ...member.entries]);
  const db = now.replaced(now.commit.list.id, former, former.commit.list.id);
  assert.equal((await recoveredLast(member, { db, wal })).verdict, "consistent");
  const other = withListOf(now.bytes, former.bytes);
  await assert.rejects(recovered(member, { db: other, wal }), /which the database does not know/);
});

for (const showsRestore of [true, false]) {
  const log = showsRestore ? "that shows the restore" : "whose record of the restore is purged";
  test(`a list of the former cluster proves no users, although it fits a log ${log}`, async () => {
    const source = fill(new Recording(), 30);
    const former = new Layout(source.commit());
    source.send(addUser("later"));
    const member = fill(restore(source), 70, "new");
    const now = new Layout(member.commit());
    const record = encodeSnapshot({ index: 1, term: 1, confState: null });
    const restored = segmentOf([[RecordType.snapshot, record], ...member.entries]);
    const wal = showsRestore ? restored : member.wal();
    const [last, previous] = now.survey.pages.metas.map(({ rootPage }) => rootPage);
    for (const [stale, lost] of [
      [last!, []],
      [last!, [previous!]],
      [previous!, [last!]],
    ] as const) {
      const db = zeroed(now.replaced(stale, former, former.commit.list.id), ...lost);
      const report = await recoveredLast(member, { db, wal });
      assert.match(report.doubts.join(), /the users (and roles may be from another moment|differ)/);
    }
    const torn = await recoveredLast(member, { db: zeroed(now.bytes, now.rootOf()), wal });
    assert.equal(torn.verdict, "consistent", "the lists of both commits agree");
    const alone = await recoveredLast(member, { db: zeroed(now.bytes, last!), wal });
    assert.equal(alone.verdict, "consistent", "the previous commit fits the log");
  });
}

test("a repeated first put neither feigns nor hides a database that began empty", async () => {
  const create = txn([put("schema", "1")], 0);
  const source = new Recording();
  source.send(create);
  const record = encodeSnapshot({ index: 1, term: 1, confState: null });
  const verdictOf = async (member: Recording, repeats: number): Promise<string> => {
    for (let at = 0; at < repeats; at++) member.send(create);
    const db = fill(member, 10, "new").commit();
    const wal = segmentOf([[RecordType.snapshot, record], ...member.entries]);
    return (await recoveredLast(member, { db, wal })).verdict;
  };
  assert.equal(await verdictOf(restore(fill(source, 30)), 1), "consistent");
  assert.equal(await verdictOf(new Recording(), 2), "partial");
});

test("a database that began empty is doubted although it has stored no change", async () => {
  const member = new Recording();
  const update = txn([put("restored", "1")], 5);
  member.send(update);
  member.commit();
  member.send(update);
  const db = member.commit();
  member.send(put("uncommitted", "1"));
  const record = encodeSnapshot({ index: 1, term: 1, confState: null });
  const wal = segmentOf([[RecordType.snapshot, record], ...member.entries]);
  assert.match((await recovered(member, { db, wal })).doubts.join(), /began empty/);
});

test("a short WAL does not hide a database that began empty", async () => {
  const member = fill(new Recording(), 40);
  const { bytes, survey } = new Layout(member.commit());
  const record = encodeSnapshot({ index: 1, term: 1, confState: null });
  const wal = segmentOf([[RecordType.snapshot, record], ...member.entries.slice(0, -15)]);
  const roots = survey.pages.metas.map(({ rootPage }) => rootPage);
  for (const lost of [[], roots.slice(0, 1), roots]) {
    const report = await recovered(member, { db: zeroed(bytes, ...lost), wal });
    assert.match(report.doubts.join(), /began empty/, `lost lists: ${lost.length}`);
  }
});

test("a restore does not explain a root that is an inner branch", () => {
  const source = new Recording();
  for (let at = 0; at < 500; at++) source.send(put(`key${at}`, "v".repeat(1500)));
  const member = restore(fill(source, 1, "last"));
  member.send(put("a", "1"));
  const now = new Layout(member.commit());
  const lost = now.replaced(now.rootOf(), now, now.commit.tree!.page.links![0]!.child);
  assert.match(lostTreeProblem(new Layout(lost).survey) ?? "", /has lost its tree/);
});

test("a restored store that never had users has not lost them with its last lists", async () => {
  for (const hadUser of [false, true]) {
    const source = fill(new Recording(), 30);
    if (hadUser) source.send(addUser("someone"));
    const member = restore(source);
    const earliest = fill(member, 20, "first").commit();
    const earlier = fill(member, 10, "second").commit();
    const { bytes, survey } = new Layout(fill(member, 10, "third").commit());
    const withoutLists = zeroed(bytes, ...survey.pages.metas.map((meta) => meta.rootPage));
    const db = withListOf(earliest, withListOf(earlier, withoutLists));
    const record = encodeSnapshot({ index: 1, term: 1, confState: null });
    const wal = segmentOf([[RecordType.snapshot, record], ...member.entries]);
    const report = await recoveredLast(member, { db, wal });
    assert.equal(report.doubts.join().includes("users"), hadUser);
  }
});

test("later writes of the former cluster in free pages are not taken unasked", async () => {
  const former = fill(new Recording(), 30);
  const member = restore(former);
  const future = new Layout(fill(former, 25, "future").commit());
  for (const id of [1n, 2n]) {
    member.send(grant(id));
    member.commit();
  }
  const last = member.commit();
  const copies = future.leaves.map(({ id }, at) => future.page(id, last.length / PAGE_BYTES + at));
  const record = encodeSnapshot({ index: 1, term: 1, confState: null });
  const [first, ...rest] = member.entries;
  const wal = segmentOf([{ ...first!, term: 1 }, [RecordType.snapshot, record], ...rest]);
  const files = { db: Buffer.concat([last, ...copies]), wal };
  const open = await recovered(member, files);
  assert.deepEqual(open.files, [], "`check` finds no damage either");
  assert.equal(open.verdict, "undecided");
  assert.equal(open.choice?.recommended, "older");
  assert.equal(open.choice.older.keys, 30);
  assert.equal(open.choice.later.keys, 55);
  const own = await recovered(member, files, { allowsRollback: true, allowsPartial: true });
  assert.equal(own.state, stateText(member.state));
});

test("a snapshot of the bootstrap entries is not taken for a restore", async () => {
  const member = fill(new Recording(), 10);
  const [first, ...rest] = member.entries;
  const wasRestored = async (vote: bigint): Promise<boolean> => {
    const wal = segmentOf([
      { ...first!, term: 1 },
      [RecordType.state, encodeState({ term: 1, vote, commit: 1 })],
      [RecordType.snapshot, encodeSnapshot({ index: 1, term: 1, confState: null })],
      ...rest,
    ]);
    return (await recoveredLast(member, { db: member.commit(), wal })).wasRestored;
  };
  assert.equal(await wasRestored(0n), false);
  assert.equal(await wasRestored(7n), true);
});

test("a sound restored store with writes of its own is recommended before a mix", async () => {
  const former = fill(new Recording(), 30);
  const member = restore(former);
  const future = new Layout(fill(former, 60, "future").commit());
  for (const name of ["a", "b", "c"]) fill(member, 3, name).commit();
  const last = member.commit();
  const later = future.leaves.filter(({ first }) => first.main > 45);
  const copies = later.map(({ id }, at) => future.page(id, last.length / PAGE_BYTES + at));
  const record = encodeSnapshot({ index: 1, term: 1, confState: null });
  const [first, ...rest] = member.entries;
  const wal = segmentOf([{ ...first!, term: 1 }, [RecordType.snapshot, record], ...rest]);
  const { choice } = await recoveredLast(member, { db: Buffer.concat([last, ...copies]), wal });
  assert.equal(choice?.recommended, "older");
});

function storeOf(keys: number): Recording {
  const source = new Recording();
  // Values of this length leave room for a few short ones in the first leaf.
  for (let at = 0; at < keys; at++) source.send(put(`key${at}`, `old ${at}`.padEnd(600, ".")));
  return source;
}

/** A store that was restored with a bump: its tree ends before its compaction. */
function restoreWithBump(source = storeOf(60)): Recording {
  const mark = encodeRevision(1_000_000, 0, false);
  writeEntry(source.state.backend, { bucket: "meta", key: "scheduledCompactRev" }, mark);
  return restore(source);
}

test("the advised bump leads to one revision, however much of the store is left", async () => {
  const member = fill(restoreWithBump(), 5, "new");
  const [first, ...rest] = member.entries;
  const record = encodeSnapshot({ index: 1, term: 1, confState: null });
  const wal = segmentOf([{ ...first!, term: 1 }, [RecordType.snapshot, record], ...rest]);
  const stale = fill(new Recording(), 5);
  for (const files of [{ db: member.commit(), wal }, { wal }, { db: stale.commit() }]) {
    const world = worldWith(files);
    const { revision, advisedBump } = await recover(world, { dataDir: "/data", output: "/out" });
    assert.equal(revision + advisedBump, restoredRevision(0, world.clock.wallMs()));
  }
});

for (const [writes, sourceKeys, send] of [
  ["new keys", 99, (at) => put(`new${at}`, "1")],
  ["deletions", 99, (at) => del(`key${at}`)],
  ["leases", 99, (at) => grant(BigInt(at + 1))],
  [
    "a repeated last put",
    99,
    (at) => (at < 29 ? txn([put(`k${at}`, "1")], 9) : put("config", "1")),
  ],
  ["updates beyond its index", 10, (at) => txn([put(`key${at % 10}`, `${at}`)], 99)],
] as const satisfies [string, number, (at: number) => unknown][]) {
  test(`a snapshot that was copied over the database is not consistent: ${writes}`, async () => {
    const source = fill(new Recording(), sourceKeys);
    source.send(put("config", "1"));
    fill(source, Math.floor(sourceKeys / 2), "more");
    const member = restore(source);
    for (let at = 0; at < 30; at++) member.send(send(at));
    const record = encodeSnapshot({ index: 1, term: 1, confState: null });
    const wal = segmentOf([[RecordType.snapshot, record], ...member.entries]);
    const files = { db: source.commit(), wal };
    const report = await recover(worldWith(files), { dataDir: "/data", output: "/out" });
    assert.notEqual(report.verdict, "consistent");
    assert.equal(report.output, null);
  });
}

for (const [name, first] of [
  ["a deleted user", deleteUser("bob")],
  ["a revoked lease", revoke(7n)],
] as const) {
  test(`a database from before a restore does not bring back ${name}`, async () => {
    const source = fill(new Recording(), 8);
    source.send(addUser("bob"), grant(7n), put("lock", "held", 7n));
    const member = restore(source);
    member.send(first);
    for (let id = 10n; id < 25n; id++) member.send(grant(id));
    fill(member, 10, "later");
    const record = encodeSnapshot({ index: 1, term: 1, confState: null });
    const wal = segmentOf([[RecordType.snapshot, record], ...member.entries]);
    const world = worldWith({ db: source.commit(), wal });
    const report = await recover(world, { dataDir: "/data", output: "/out" });
    assert.notEqual(report.verdict, "consistent");
  });
}

test("an old copy of the database that the WAL does not reach is not consistent", async () => {
  const member = fill(new Recording(), 20);
  const db = member.commit();
  const wal = fill(member, 30, "new").wal(30);
  const report = await recovered(member, { db, wal });
  assert.match(report.doubts.join(), /lacks writes of the WAL/);
  assert.equal(report.hasOwnRevisions, false);
});

/** The files after the first leaf has become the root, and a server has written to that tree. */
function afterLostRoot(
  member: Recording,
  requests: LogRequest[] = [put("after0", "0"), put("after1", "1"), put("after2", "2")],
  firstEntry = 2,
): { db: Buffer; wal: Buffer } {
  const now = new Layout(member.commit());
  const db = now.replaced(now.rootOf(), now, now.leaves[0]!.id);
  const second = new Recording({ after: { db, entries: member.entries } });
  second.send(...requests);
  const last = second.commit();
  // The server may have used the free pages again, so the real leaves are added at the end.
  const copies = now.leaves.map(({ id }, at) => now.page(id, last.length / PAGE_BYTES + at));
  return { db: Buffer.concat([last, ...copies]), wal: second.wal(firstEntry) };
}

for (const [name, requests] of Object.entries({
  update: [txn([put("key50", "refused")], 52)],
  deletion: [txn([del("key50")], 52)],
  "update after a put": [put("other", "1"), txn([put("key50", "refused")], 52)],
})) {
  test(`no ${name} that a compacted store refused for its lost root is invented`, async () => {
    const member = fill(new Recording(), 100);
    member.send(compact(member.revision));
    const files = afterLostRoot(member, requests, 1);
    const options = { dataDir: "/data", output: "/out", allowsRollback: true };
    const { verdict, revision } = await recover(worldWith(files), options);
    assert.ok(verdict === "partial" || revision === member.revision, `revision ${revision}`);
  });
}

test("no put that was refused for a lost lease is invented", async () => {
  const member = fill(new Recording(), 40);
  member.send(grant(7n));
  const second = new Recording({ after: { db: member.commit(), entries: member.entries } });
  // Only the server loses the lease, because no date shows that a page of leases is an old copy.
  const { lessor } = second.state;
  const slot = lessor.find(7n);
  lessor.beginRevoke(slot);
  lessor.endRevoke(slot);
  second.commit();
  second.send(put("lock", "refused", 7n));
  assert.equal(second.revision, member.revision);
  const world = worldWith({ db: second.commit(), wal: second.wal(1) });
  const options = { dataDir: "/data", output: "/out", allowsRollback: true };
  const { verdict, revision } = await recover(world, options);
  assert.ok(verdict === "partial" || revision === member.revision, `revision ${revision}`);
});

for (const [when, newKeys, hasOldLeaves] of [
  ["before the first write", 0, true],
  ["after some writes", 40, true],
  ["with all restored leaves", 40, false],
] as const) {
  test(`the first leaf is no base if a bumped store has lost its root ${when}`, async () => {
    const member = restoreWithBump();
    member.send(grant(1n), grant(2n));
    const files = afterLostRoot(fill(member, newKeys, "new"));
    const { survey, leaves } = new Layout(files.db);
    const old = survey.leaves.filter((leaf) => leaf.first.main < 100 && !leaves.includes(leaf));
    const db = hasOldLeaves ? files.db : zeroed(files.db, ...old.map(({ id }) => id));
    const options = { allowsRollback: true, allowsPartial: true };
    const taken = await recovered({ stateAt: () => "" }, { ...files, db }, options);
    assert.equal(taken.verdict, "partial");
    if (hasOldLeaves) assert.ok(taken.keys >= 60 + newKeys, `only ${taken.keys} keys`);
  });
}

/** The files of a restored member without writes, so that both commits have the same tree. */
function idleFiles(member: Recording): { now: Layout; wal: Buffer } {
  member.send(grant(1n));
  member.commit();
  member.send(grant(2n));
  return { now: new Layout(member.commit()), wal: member.wal() };
}

function warningOf(db: Buffer): string | null {
  const { world, disk } = machineWith(db);
  const { problems, doubt, warning } = judgeWithProgress(world, disk.openSync(PATH, {}), PATH);
  assert.deepEqual(problems, []);
  assert.equal(doubt, null, "a start makes no copy");
  return warning;
}

for (const [which, place] of Object.entries({ first: 0, middle: 1, last: 2 })) {
  test(`a small bumped store whose root is its ${which} leaf is not proven whole`, async () => {
    const member = restoreWithBump(storeOf(15));
    const { now, wal } = idleFiles(member);
    assert.equal(now.leaves.length, 3);
    assert.equal(warningOf(now.bytes), null);
    const db = now.replaced(now.rootOf(), now, now.leaves[place]!.id);
    assert.equal(warningOf(db), UNEXPLAINED_KEYS);
    assert.notEqual((await recoveredLast(member, { db, wal })).verdict, "consistent");
    assert.equal((await recoveredLast(member, { db, wal }, { allowsPartial: true })).keys, 15);
  });
}

test("the former cluster's later deletions explain no lost key", () => {
  const source = storeOf(15);
  const member = restoreWithBump(source);
  source.send(del("key", "kez"));
  const future = new Layout(source.commit());
  const { now } = idleFiles(member);
  const gutted = now.replaced(now.rootOf(), now, now.leaves.at(-1)!.id);
  const deletions = future.page(future.leafAt(Infinity), gutted.length / PAGE_BYTES);
  assert.equal(warningOf(Buffer.concat([gutted, deletions])), UNEXPLAINED_KEYS);
});

test("a deletion since the restore explains a key, in a page or in the log", async () => {
  const member = restoreWithBump(storeOf(15));
  const restored = new Layout(member.commit());
  member.send(grant(3n), del("key0"));
  const deleted = new Layout(member.commit());
  member.send(put("last", "1"));
  member.send(compact(member.revision));
  const { now, wal } = idleFiles(member);
  const free = now.survey.leaves.filter((leaf) => !now.leaves.includes(leaf));
  const withLeaf = (db: Buffer, layout: Layout, revision: number): Buffer =>
    Buffer.concat([db, layout.page(layout.leafAt(revision), db.length / PAGE_BYTES)]);
  const db = withLeaf(zeroed(now.bytes, ...free.map(({ id }) => id)), restored, 2);
  assert.equal(warningOf(db), UNEXPLAINED_KEYS);
  assert.equal((await recoveredLast(member, { db, wal })).verdict, "consistent");
  assert.equal(warningOf(withLeaf(db, deleted, Infinity)), null);
});

test("a sound store that was restored with a bump is consistent", async () => {
  const member = restoreWithBump();
  member.send(grant(1n), grant(2n));
  const db = fill(member, 40, "new").commit();
  assert.equal((await recoveredLast(member, { db, wal: member.wal() })).verdict, "consistent");
});

test("a deletion that etcd 3.4 has removed at its compaction is no damage", async () => {
  const member = fill(new Recording(), 30);
  member.send(del("key1"));
  const before = new Layout(member.commit());
  member.send(compact(member.revision));
  member.commit();
  member.state.backend.deleteChange(member.revision, 0);
  const file = member.commit();
  const db = Buffer.concat([file, before.page(before.leafAt(Infinity), file.length / PAGE_BYTES)]);
  const report = await recoveredLast(member, { db, wal: member.wal() });
  assert.deepEqual(report.files, []);
});

test("a database that `check` rejects is reported as damaged", async () => {
  const member = fill(new Recording(), 30);
  const { bytes, commit } = new Layout(member.commit());
  // One flipped bit makes a gap in the subrevisions of the last leaf.
  const start = commit.tree!.lastLeaf.id * PAGE_BYTES;
  const at = bytes.indexOf(encodeRevision(member.revision, 0, false), start);
  bytes[at + 16] = 1;
  const report = await recoveredLast(member, { db: bytes, wal: member.wal() });
  assert.deepEqual(report.files, ["the database is damaged"]);
  assert.match(report.damage.join(), /changes are missing before revision/);
});

test("the restored snapshot is neither advised as a base nor ignored in silence", async () => {
  const source = fill(new Recording(), 30);
  const saved = source.commit();
  const base = Buffer.concat([saved, createHash("sha256").update(saved).digest()]);
  const member = restore(source);
  member.send(grant(1n), grant(2n));
  const record = encodeSnapshot({ index: 1, term: 1, confState: null });
  const wal = segmentOf([[RecordType.snapshot, record], ...member.entries]);
  await assert.rejects(recovered(member, { wal }), /a snapshot from after this member's restore/);
  await assert.rejects(recovered(member, { wal, base }), /only a later snapshot can fit/);
  const warnings: string[] = [];
  const world = {
    ...worldWith({ db: member.commit(), wal, base }),
    err: warnings.push.bind(warnings),
  };
  await recover(world, { dataDir: "/data", output: "/out", base: PATHS.base });
  assert.match(warnings.join(), /which the WAL does not have.*adds no keys/);
});

test("a commit that has begun to overwrite the one before the last is no damage", async () => {
  const member = fill(new Recording(), 30);
  member.commit();
  const { bytes, survey } = new Layout(fill(member, 5, "last").commit());
  const db = zeroed(bytes, survey.pages.metas[1]!.rootPage);
  const withoutLaterEntry = await recoveredLast(member, { db, wal: member.wal() });
  assert.deepEqual(withoutLaterEntry.files, ["the database is damaged"]);
  member.send(put("interrupted", "value"));
  assert.deepEqual((await recoveredLast(member, { db, wal: member.wal() })).files, []);
});

test("a list in a free page does not show that a restored member has lost entries", async () => {
  const member = fill(restore(fill(new Recording(), 30)), 10, "first");
  const former = new Recording();
  former.send(grant(1n));
  former.state.committer.advance(99, member.entries.at(-1)!.term);
  const files = { db: withListOf(former.commit(), member.commit()), wal: member.wal() };
  const report = await recoveredLast(member, files);
  assert.deepEqual([...report.files, ...report.damage], []);
});
