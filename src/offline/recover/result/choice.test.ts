// No result silently goes back in time, and none has the writes of two histories.

import assert from "node:assert/strict";
import { test } from "node:test";
import { sized } from "../../../base/testing/tier.ts";
import { Cluster, object, START_MS, withHoleInLog } from "../testing/cluster.ts";
import { recovered } from "../testing/directory.ts";
import { Layout, PAGE_BYTES, zeroed } from "../testing/pages.ts";
import { fill, Recording, stateText } from "../testing/recording.ts";
import { compact, del, enableAuth, put } from "../testing/requests.ts";

const PARTIAL = { allowsPartial: true };

test("a block of zeros in the WAL rolls an intact database back only on request", async () => {
  const { member, files } = withHoleInLog(60);
  const open = await recovered(member, files);
  assert.equal(open.output, null);
  assert.equal(open.choice?.isOpen, true);
  assert.equal(open.choice.recommended, "later");
  assert.equal(open.unusedRevisions, member.revision - open.revision);
  assert.equal(open.time, new Date(START_MS).toISOString());
  assert.equal(open.lastWriteTime, new Date(START_MS + 60_000).toISOString());
  assert.equal(open.affected[0]!.key, "/registry/secrets/shop/revoked", "a Secret comes first");
  assert.equal(open.affected[0]!.effect, "revived");
  assert.equal(open.affected.length, member.revision - open.revision);
  assert.equal((await recovered(member, files, PARTIAL)).state, stateText(member.state));
  const older = await recovered(member, files, { allowsRollback: true });
  assert.equal(older.verdict, "consistent");
  assert.notEqual(older.output, null);
});

test("no choice is needed if the Leases prove a gap of under 20 s", async () => {
  const { member, files } = withHoleInLog(19);
  const report = await recovered(member, files);
  assert.notEqual(report.output, null);
  assert.ok(report.unusedRevisions > 30, "the verdict still counts them");
});

const LATER_WRITES = {
  puts: (member: Recording) => fill(member, 30, "/app/"),
  "deletion of a range": (member: Recording) => member.send(del("/settled", "/settled0")),
  "changes of users": (member: Recording) => member.send(...enableAuth()),
};

for (const [name, write] of Object.entries(LATER_WRITES)) {
  test(`the last Lease does not date the ${name} after it`, async () => {
    const { member, files } = withHoleInLog(5);
    write(member);
    const db = member.commit();
    const wal = member.wal();
    wal.set(files.wal!);
    const inBoth = { db, wal };
    const inDatabase = { db, wal: files.wal };
    const inLog = { db: files.db, wal };
    for (const later of [inBoth, inDatabase, inLog]) {
      const report = await recovered(member, later, { allowsRollback: true });
      assert.equal(report.lastWriteTime, null);
      assert.equal((await recovered(member, later)).output, null);
    }
  });
}

test("the key of the API server's compactions is no write of another program", async () => {
  const { member, files } = withHoleInLog(5);
  member.send(put("compact_rev_key", "1"));
  const report = await recovered(member, { db: member.commit(), wal: files.wal });
  assert.notEqual(report.lastWriteTime, null);
});

test("a whole database can be had after a short gap, although the WAL has two faults", async () => {
  const { member, files } = withHoleInLog(5);
  const wal = files.wal!.subarray(0, -PAGE_BYTES);
  const report = await recovered(member, { db: files.db, wal }, PARTIAL);
  assert.equal(report.state, stateText(member.state));
});

test("a clock that has gone back proves no short gap", async () => {
  const { member, files } = withHoleInLog(-7200);
  const report = await recovered(member, files);
  assert.equal(report.output, null);
  assert.equal(report.choice?.isOpen, true);
});

test("no choice is needed for the few revisions of a torn last commit", async () => {
  const member = fill(new Recording(), 30);
  member.commit();
  member.send(put("a", "1"), put("b", "1"));
  const now = new Layout(member.commit());
  const files = { db: zeroed(now.bytes, now.rootOf()), wal: member.wal(2, 30) };
  const report = await recovered(member, files);
  assert.notEqual(report.output, null);
  assert.equal(report.unusedRevisions, 2);
});

test("wherever the WAL has zeros, and whatever else is lost, no rollback is silent", async () => {
  const member = fill(new Recording(), 20);
  const old = member.commit();
  for (let round = 0; round < 2; round++) {
    member.send(put(`long${round}`, `${round}`.repeat(3 * PAGE_BYTES)));
    fill(member, 30, `round${round}-`);
  }
  const now = new Layout(member.commit());
  const wal = member.wal();
  const databases = { intact: now.bytes, torn: zeroed(now.bytes, now.rootOf()), old };
  for (const [name, db] of Object.entries(databases)) {
    for (
      let block = 1;
      block < wal.length / PAGE_BYTES - 4;
      block += sized({ quick: 7, full: 1 })
    ) {
      // Only a later segment or a stored change would vouch for the records behind a lost block.
      const flipped = Buffer.from(wal);
      flipped[flipped.indexOf("....", block * PAGE_BYTES)]! ^= 1;
      const files = { db, wal: db === old ? flipped : zeroed(wal, block) };
      const report = await recovered(member, files);
      const isSilent = report.output !== null && report.revision < member.revision;
      assert.equal(isSilent, false, `block ${block}, ${name} database`);
      const later = await recovered(member, files, PARTIAL);
      assert.match(later.state, /^round1-29 /mu, `block ${block}, ${name} database`);
    }
  }
});

test("a server that began almost empty has its own history, however far that leads", async () => {
  for (const count of [1, 10, 60]) {
    const member = new Cluster().pad(60);
    const lost = member.revision - 20;
    member.send(compact(member.revision));
    const now = new Layout(member.pad(20).commit());
    const almostEmpty = now.replaced(now.rootOf(), now, now.leafAt(30));
    const second = new Cluster({ after: { db: almostEmpty, entries: member.entries } });
    for (let at = 0; at < count; at++)
      second.write(
        `secrets/shop/second${at}`,
        object("v1 Secret", `${at}`, { data: ".".repeat(300) }),
      );
    // The pages of the first history that the second server has not overwritten, but one.
    const pages = now.leaves.filter(({ id }) => id !== now.leafAt(lost));
    const last = new Layout(second.commit());
    const stale = last.survey.leaves.filter((leaf) => !last.leaves.includes(leaf));
    const end = last.bytes.length / PAGE_BYTES;
    const copies = pages.map(({ id }, at) => now.page(id, end + at));
    const files = {
      db: Buffer.concat([zeroed(last.bytes, ...stale.map(({ id }) => id)), ...copies]),
      wal: second.wal(55),
    };
    const first = await recovered(member, files, { ...PARTIAL, allowsRollback: true });
    assert.doesNotMatch(first.state, /second/u, `${count} writes`);
    assert.match(first.state, /pad5 /u, `${count} writes`);
    assert.match(first.state, new RegExp(`pad${member.index - 1} `, "u"), `${count} writes`);
    assert.notEqual(first.otherHistory, null, `${count} writes`);
    const tornFiles = {
      ...files,
      db: Buffer.concat([zeroed(last.bytes, last.leafAt(Infinity)), ...copies]),
    };
    if (count > 10) {
      const torn = await recovered(member, tornFiles, { ...PARTIAL, allowsRollback: true });
      assert.doesNotMatch(torn.state, /second/u, "the second history has lost a leaf too");
    }
    const other = await recovered(member, files, {
      ...PARTIAL,
      fromEntry: first.otherHistoryEntry!,
    });
    const keysOf = (state: string) => state.match(/^\/registry\S+/gmu);
    assert.deepEqual(keysOf(other.state), keysOf(stateText(second.state)), `${count} writes`);
  }
});

test("a second history that has lost most keys is not recommended", async () => {
  const member = new Cluster().pad(60);
  member.send(compact(member.revision));
  const now = new Layout(member.pad(5).commit());
  const almostEmpty = now.replaced(now.rootOf(), now, now.leafAt(30));
  const second = new Cluster({ after: { db: almostEmpty, entries: member.entries } });
  for (let seconds = 0; seconds < 20; seconds++) second.renew(seconds).commit();
  const last = second.commit();
  const copies = now.leaves.map(({ id }, at) => now.page(id, last.length / PAGE_BYTES + at));
  const files = { db: Buffer.concat([last, ...copies]), wal: second.wal(55) };
  const report = await recovered(member, files);
  assert.deepEqual(report.files, ["the database is damaged"], "`check` doubts it too");
  assert.equal(report.choice?.recommended, "older");
});

test("the writes after a restart on a whole database are not left out unasked", async () => {
  const member = fill(new Recording(), 20);
  const after = { db: member.commit(), entries: member.entries.slice(0, -3) };
  const second = fill(new Recording({ after }), 13, "second");
  const report = await recovered(member, { db: second.commit(), wal: second.wal() });
  assert.equal(report.output, null);
  assert.equal(report.choice?.later.flags[0], "--from-entry");
  assert.equal(report.choice.recommended, "later");
});

test("a second cut does not roll back to before the first one unasked", async () => {
  const member = fill(new Recording(), 20);
  const after = { db: member.commit(), entries: member.entries.slice(0, -3) };
  const second = fill(new Recording({ after }), 60, "second");
  const now = new Layout(second.commit());
  const withOldMetas = Buffer.concat([
    after.db.subarray(0, 2 * PAGE_BYTES),
    now.bytes.subarray(2 * PAGE_BYTES),
  ]);
  for (const [name, db] of Object.entries({
    "a torn commit": zeroed(now.bytes, now.rootOf()),
    "no meta page": zeroed(now.bytes, 0, 1),
    "old meta pages": withOldMetas,
    "an old leaf as the root": now.replaced(now.rootOf(), now, now.leafAt(2)),
  })) {
    const report = await recovered(member, { db, wal: second.wal() });
    assert.equal(report.output, null, name);
    assert.equal(report.verdict, "undecided", name);
    assert.equal(report.choice?.recommended, "later", name);
    const fromEntry = report.otherHistoryEntry!;
    const later = await recovered(member, { db, wal: second.wal() }, { ...PARTIAL, fromEntry });
    assert.match(later.state, /^key0 .*^second59 /msu, name);
  }
});

test("the whole commit of a restarted server is not left out unasked, however small", async () => {
  const member = fill(new Recording(), 20);
  const after = { db: member.commit(), entries: member.entries.slice(0, -3) };
  const second = fill(new Recording({ after }), 8, "second");
  const now = new Layout(second.commit());
  const db = zeroed(now.bytes, now.rootOf());
  assert.equal((await recovered(member, { db, wal: second.wal() })).output, null);
});

test("the few revisions of commits before the torn one are not left out unasked", async () => {
  for (const hasRestarted of [true, false]) {
    const member = fill(new Recording(), 20);
    const after = { db: member.commit(), entries: member.entries.slice(0, -3) };
    const shortWal = member.wal();
    const later = hasRestarted ? new Recording({ after }) : member;
    for (let count = 0; count < 5; count++) fill(later, 2, `later${count}-`).commit();
    const now = new Layout(fill(later, 1, "last").commit());
    const files = {
      db: zeroed(now.bytes, now.rootOf()),
      wal: hasRestarted ? later.wal() : shortWal,
    };
    const report = await recovered(member, files);
    const isSilent = report.output !== null && !report.state.includes("later4-");
    assert.equal(isSilent, false, `after a restart: ${hasRestarted}`);
  }
});

test("many revisions of torn commits are not left out unasked", async () => {
  const member = fill(new Recording(), 30);
  const wal = member.wal();
  const now = new Layout(fill(member, 60, "later").commit());
  const db = zeroed(now.bytes, ...now.survey.pages.metas.map(({ rootPage }) => rootPage));
  assert.equal((await recovered(member, { db, wal })).verdict, "undecided");
  assert.match((await recovered(member, { db, wal }, PARTIAL)).state, /^later59 /mu);
});

/** A member that starts on the database of `member`, whose root has become an old leaf. */
function startedOnOldLeaf(member: Recording, entries = member.entries) {
  const now = new Layout(member.commit());
  const db = now.replaced(now.rootOf(), now, now.leafAt(2));
  const second = new Recording({ after: { db, entries } });
  const filesNow = () => {
    const last = second.commit();
    const copies = now.leaves.map(({ id }, at) => now.page(id, last.length / PAGE_BYTES + at));
    return { db: Buffer.concat([last, ...copies]), wal: second.wal() };
  };
  return { second, filesNow };
}

test("many writes of a server at lower revisions are not left out unasked", async () => {
  const member = fill(new Recording(), 80);
  const { second, filesNow } = startedOnOldLeaf(member);
  fill(second, 30, "second");
  const files = { ...filesNow(), wal: second.wal(1) };
  const report = await recovered(member, files);
  assert.equal(report.verdict, "undecided");
  assert.equal(report.choice?.recommended, "older");
});

test("a restart shows in the entries that it has applied a second time", async () => {
  const member = fill(new Recording(), 40);
  // The first history loses the leaves of some entries, which the second one then passes.
  const now = new Layout(fill(member, 20, "unsaved").commit());
  const db = now.replaced(now.rootOf(), now, now.leafAt(2));
  const index = db.indexOf("consistent_index", now.commit.list.id * PAGE_BYTES);
  db.writeBigUInt64BE(25n, index + "consistent_index".length);
  const second = new Recording({ after: { db, entries: member.entries } });
  const last = fill(second, 30, "second").commit();
  const old = now.leaves.filter((leaf) => leaf.last.main < 26);
  const copies = old.map(({ id }, at) => now.page(id, last.length / PAGE_BYTES + at));
  const files = { db: Buffer.concat([last, ...copies]), wal: second.wal(5) };
  const report = await recovered(member, files, PARTIAL);
  assert.equal(report.verdict, "undecided");
  assert.equal(report.otherHistoryEntry, member.index + 1);
});

test("a database of etcd 3.4, which stores no term, has no second history", async () => {
  for (const term of [0, 1]) {
    const member = fill(new Recording(), 60);
    const wal = member.wal(20, 55);
    member.commit();
    member.state.committer.advance(member.index + 1, term);
    const now = new Layout(member.commit());
    const report = await recovered(member, { db: zeroed(now.bytes, now.leafAt(2)), wal }, PARTIAL);
    assert.equal(report.otherHistory, null, `term ${term}`);
    assert.match(report.state, /^key59 /mu);
  }
});

test("the advised flags write a result, also after two restarts on short WALs", async () => {
  let member = fill(new Recording(), 20);
  for (const name of ["second", "third"]) {
    const after = { db: member.commit(), entries: member.entries.slice(0, -3) };
    member = fill(new Recording({ after }), 40, name);
  }
  const now = new Layout(member.commit());
  const files = { db: zeroed(now.bytes, now.rootOf()), wal: member.wal() };
  const unchecked = { stateAt: (): string => assert.fail("no such result is consistent") };
  const fromEntry = (await recovered(member, files)).otherHistoryEntry!;
  const later = await recovered(unchecked, files, { ...PARTIAL, fromEntry });
  assert.match(later.state, /^third39 /mu);
});

test("an intact database that is ahead only by its users is not left out unasked", async () => {
  const member = fill(new Recording(), 30);
  const wal = member.wal();
  member.send(...enableAuth());
  const files = { db: member.commit(), wal };
  assert.equal((await recovered(member, files)).output, null);
  assert.equal((await recovered(member, files, PARTIAL)).state, stateText(member.state));
});

test("a long log behind a hole is not left out unasked, even without a database", async () => {
  const member = fill(new Recording(), 20);
  for (let at = 0; at < 600; at++) member.send(put(`more${at}`, "v".repeat(1000)));
  const report = await recovered(member, { wal: zeroed(member.wal(1), 4) });
  assert.equal(report.output, null);
});

test("an old Lease does not date the writes of a restarted server", async () => {
  const member = new Cluster().pad(20).renew(0);
  const db = member.renew(10).commit();
  const second = new Cluster({ after: { db, entries: member.entries.slice(0, -1) } });
  const now = new Layout(fill(second, 60, "second").commit());
  const report = await recovered(member, {
    db: zeroed(now.bytes, now.rootOf()),
    wal: second.wal(),
  });
  assert.equal(report.output, null);
});
