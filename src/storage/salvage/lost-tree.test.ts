import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../base/prng.ts";
import { inOneGo } from "../../base/sliced.ts";
import { sized } from "../../base/testing/tier.ts";
import { byteText } from "../../base/text.ts";
import { PATHS, worldWith } from "../../offline/recover/testing/directory.ts";
import { Layout, PAGE_BYTES, zeroed } from "../../offline/recover/testing/pages.ts";
import { fill, Recording } from "../../offline/recover/testing/recording.ts";
import { compact, del, grant, put, txn } from "../../offline/recover/testing/requests.ts";
import { newSpan } from "../../base/span.ts";
import { elementAt } from "../bolt/pages/format.ts";
import { scheduleBump } from "../restore/restore.ts";
import { writeFile } from "../restore/testing/rig.ts";
import { DamagedPages } from "./damaged-pages.ts";
import { findingLostTree } from "./lost-tree.ts";

const SEEDS = sized({ quick: 3, full: 20 });

/** The verdict of `check`. The hints of a start must lead to the same one. */
function verdictOn(file: Buffer): "sound" | "unlikely" | "likely" | "lost" {
  const { survey, leaves } = new Layout(file);
  const changes = leaves.flatMap((leaf) => survey.changesIn(leaf));
  const keys = new Set(changes.map(({ kv }) => byteText(kv.key)));
  const hints = {
    hasKey: (key: Uint8Array) => keys.has(byteText(key)),
    isUsedPage: (id: number) => leaves.some((leaf) => leaf.id === id && leaf.start === 0),
  };
  const lost = inOneGo(findingLostTree(survey.pages, {}));
  assert.deepEqual(inOneGo(findingLostTree(survey.pages, hints)), lost);
  if (lost === null) return "sound";
  if (lost.isProven) return "lost";
  return lost.isLikely ? "likely" : "unlikely";
}

/** The write of the root is lost, and its page has the first leaf. */
function withLeafAsRoot(file: Buffer): Buffer {
  const layout = new Layout(file);
  return layout.replaced(layout.rootOf(), layout, layout.leaves[0]!.id);
}

/** Both meta pages of a snapshot name the same commit. */
function asSnapshot(file: Buffer): Buffer {
  const { survey, commit } = new Layout(file);
  const oldLists = survey.otherPages.filter((id) => id !== commit.list.id);
  return zeroed(file, ...oldLists);
}

/** A snapshot as etcd sends it: its free pages have leaves of two later commits. */
function downloaded(source: Recording): Buffer {
  const db = source.commit();
  const leaves = [0, 1].map((at) => {
    source.send(put(`later${at}`, "1"));
    const later = new Layout(source.commit());
    return later.page(later.leafAt(Infinity), db.length / PAGE_BYTES + at);
  });
  return Buffer.concat([asSnapshot(db), ...leaves]);
}

/** A restore counts the entries from 1 again. */
function restored(file: Buffer): Buffer {
  const copy = Buffer.from(file);
  copy.writeBigUInt64BE(1n, copy.indexOf("consistent_index") + "consistent_index".length);
  return copy;
}

/** Sets the consistent index in all lists of buckets. */
function withIndex(file: Buffer, index: bigint): Buffer {
  const copy = Buffer.from(file);
  const key = "consistent_index";
  for (let at = copy.indexOf(key); at >= 0; at = copy.indexOf(key, at + 1)) {
    copy.writeBigUInt64BE(index, at + key.length);
  }
  return copy;
}

test("the pages of an interrupted commit are no sign of a loss, whatever it has written", () => {
  for (let seed = 1; seed <= SEEDS; seed++) {
    const prng = new Prng(seed);
    const member = new Recording();
    const key = (): string => `key${prng.below(20)}`;
    const value = (): string => "v".repeat(prng.pick([1, 400, 5000]));
    const requests = [
      () => put(key(), value()),
      () => put(key(), value()),
      () => txn([put(key(), value()), put("other", value()), del("gone")]),
      () => del(key()),
      () => del("a", "z"),
      () => grant(BigInt(member.index + 1)),
      () => compact(prng.between(1, member.revision)),
    ];
    let before = member.commit();
    for (let round = 0; round < 15; round++) {
      for (let left = prng.between(1, 12); left > 0; left--) member.send(prng.pick(requests)());
      // Without steps of a compaction, this is exactly one commit.
      const after = member.commit(0);
      const interrupted = Buffer.alloc(Math.max(before.length, after.length));
      before.copy(interrupted);
      if (new Layout(after).commit.meta.txid === new Layout(before).commit.meta.txid + 1) {
        for (let at = 2 * PAGE_BYTES; at < after.length; at += PAGE_BYTES) {
          if (prng.chance(0.7)) after.copy(interrupted, at, at, at + PAGE_BYTES);
        }
      }
      assert.equal(verdictOn(interrupted), "sound", `seed ${seed}, round ${round}`);
      before = member.commit();
    }
  }
});

test("a key that was put and deleted at the compaction's revision may leave no change", () => {
  const member = fill(new Recording(), 30);
  member.send(txn([put("z", "1"), del("y", "\0")]));
  const before = new Layout(member.commit());
  const { revision } = member;
  member.send(compact(revision));
  member.commit();
  // Old releases of etcd also remove a deletion at that revision.
  member.state.backend.deleteChange(revision, 1);
  const file = member.commit();
  assert.ok(new Layout(file).leaves.at(-1)!.last.main < revision);
  const old = before.page(before.leafAt(revision), file.length / PAGE_BYTES);
  assert.equal(verdictOn(Buffer.concat([file, old])), "sound");
});

test("several interrupted commits in a row are no proof of a loss", () => {
  const member = fill(new Recording(), 28);
  let file = member.commit();
  for (let kills = 1; kills <= 4; kills++) {
    member.send(put(`later${kills}`, "1"));
    const later = new Layout(member.commit());
    file = Buffer.concat([file, later.page(later.leafAt(Infinity), file.length / PAGE_BYTES)]);
    assert.match(verdictOn(file), /sound|unlikely/, `after ${kills} kills`);
  }
});

test("a root that is an old leaf is a loss if it lacks an updated key", () => {
  const onlyNewKeys = fill(new Recording(), 30);
  assert.equal(verdictOn(asSnapshot(withLeafAsRoot(onlyNewKeys.commit()))), "unlikely");
  const cluster = fill(new Recording({ memberIds: [7n, 8n, 9n] }), 30);
  cluster.send(put("key0", "again"));
  const layout = new Layout(cluster.commit());
  const withoutKey = layout.replaced(layout.rootOf(), layout, layout.leaves[1]!.id);
  assert.equal(verdictOn(asSnapshot(withoutKey)), "lost");
  cluster.send(compact(20));
  assert.equal(verdictOn(asSnapshot(withLeafAsRoot(cluster.commit()))), "lost");
});

test("a loss stays likely when a server has written past the end of the real tree", () => {
  for (const isCompacted of [false, true]) {
    for (const puts of isCompacted ? [3, 60] : [60]) {
      const real = fill(new Recording(), 30);
      if (isCompacted) real.send(compact(real.revision));
      const layout = new Layout(real.commit());
      const db = withLeafAsRoot(layout.bytes);
      const server = fill(new Recording({ after: { db, entries: real.entries } }), puts, "new");
      server.commit();
      server.send(put("last", "1"));
      const written = server.commit();
      // Unlike etcd, a recording may have used the page of the real tree's last leaf again.
      const leaf = layout.page(layout.leafAt(Infinity), written.length / PAGE_BYTES);
      const file = Buffer.concat([written, leaf]);
      assert.equal(verdictOn(withIndex(file, 1000n)), "likely", `${isCompacted}, ${puts} puts`);
      // An uncompacted store needs a longer history: see the next test.
      if (isCompacted) assert.equal(verdictOn(withIndex(file, 1n)), "likely", "after a restore");
    }
  }
});

/** A copy of `db` with these leaves of `other` in free pages. */
function withLeaves(db: Buffer, other: Layout, ids: readonly number[]): Buffer {
  return Buffer.concat([db, ...ids.map((id, at) => other.page(id, db.length / PAGE_BYTES + at))]);
}

test("a restore explains another future, but not a tree without the common past", () => {
  for (const isCompacted of [false, true]) {
    for (const puts of [3, 30, 200]) {
      const real = fill(new Recording(), 100);
      if (isCompacted) real.send(compact(real.revision));
      const snapshot = { db: real.commit(), entries: [...real.entries] };
      for (let at = 50; at < 80; at++) real.send(put(`key${at}`, "w".repeat(400)));
      const layout = new Layout(real.commit());
      const ids = layout.leaves.map(({ id }) => id);
      const verdictAfter = (after: typeof snapshot): string => {
        const server = fill(new Recording({ after }), puts, "new");
        server.commit();
        server.send(put("last", "1"));
        return verdictOn(withIndex(withLeaves(server.commit(), layout, ids), 1n));
      };
      const lost = { db: withLeafAsRoot(layout.bytes), entries: real.entries };
      assert.equal(verdictAfter(lost), "likely", `${isCompacted}, ${puts} puts`);
      assert.match(verdictAfter(snapshot), /sound|unlikely/, `${isCompacted}, ${puts} puts`);
    }
  }
});

test("a tree without the keys of its compaction is in doubt, though only new keys followed", () => {
  for (const isBumped of [false, true]) {
    let real = fill(new Recording(), 200);
    if (isBumped) {
      scheduleBump(real.state.backend, real.revision, 1_000_000, undefined);
      real = new Recording({ after: { db: withIndex(real.commit(), 0n), entries: [] } });
    } else {
      real.send(del("key99"));
      real.send(compact(real.revision));
    }
    fill(real, 40, "new").commit();
    real.send(put("last", "1"));
    const layout = new Layout(real.commit());
    assert.equal(verdictOn(layout.bytes), "sound");
    for (const { id } of [layout.leaves[0]!, layout.leaves.at(-3)!]) {
      const file = asSnapshot(layout.replaced(layout.rootOf(), layout, id));
      assert.equal(verdictOn(file), "likely", `${isBumped}, leaf ${id}`);
      const reused = zeroed(file, layout.leafAt(90));
      assert.equal(verdictOn(reused), "likely", `${isBumped}, leaf ${id}, a page used again`);
    }
  }
});

/** A store of 200 keys as `--bump-revision` leaves it, with the empty change at its compaction. */
function bumped(): Recording {
  const source = fill(new Recording(), 200);
  source.commit();
  const { backend } = source.state;
  const main = scheduleBump(backend, source.revision, 1_000_000, undefined);
  backend.appendChange({ main, sub: 0, isTombstone: false }, 0, newSpan());
  return new Recording({ after: { db: withIndex(source.commit(), 0n), entries: [] } });
}

/** The file after leaf `id` has become the root. It has no old branch or list of buckets. */
function gutted(layout: Layout, id: number): Buffer {
  const branches = layout.survey.branches.map((each) => each.id);
  const lost = branches.filter((each) => each !== layout.rootOf());
  return asSnapshot(zeroed(layout.replaced(layout.rootOf(), layout, id), ...lost));
}

test("no leaf passes for the tree of a bumped store, however few writes have followed", () => {
  for (const puts of [0, 1, 5, 50]) {
    const layout = new Layout(fill(bumped(), puts, "new").commit());
    assert.equal(verdictOn(layout.bytes), "sound");
    for (const revision of [2, 100, 1_000_201]) {
      const file = gutted(layout, layout.leafAt(revision));
      assert.match(verdictOn(file), /^likely|lost/, `${puts} puts, revision ${revision}`);
    }
  }
});

test("the last leaf does not pass for a compacted tree if an old branch leads to it", () => {
  const member = fill(new Recording(), 200);
  member.send(put("twice", "1"));
  const before = new Layout(member.commit());
  for (const request of [put("twice", "2"), put("twice", "3")]) member.send(request);
  member.send(compact(member.revision));
  const layout = new Layout(member.commit());
  const file = gutted(layout, layout.leafAt(Infinity));
  assert.equal(verdictOn(file), "sound", "a gap in the revisions may have been a deletion");
  assert.equal(verdictOn(withLeaves(file, before, [before.rootOf()])), "likely");
});

test("the first leaf does not pass for a tree that has filled the file", () => {
  for (const isCompacted of [false, true]) {
    const member = fill(new Recording(), 2, "old");
    if (isCompacted) member.send(compact(member.revision));
    const layout = new Layout(fill(member, 200).commit());
    // After a compaction, the sound file of the next test looks the same.
    const verdict = isCompacted ? "unlikely" : "likely";
    assert.equal(verdictOn(gutted(layout, layout.leaves[0]!.id)), verdict);
  }
});

test("an emptied store is in no doubt if a later writer has filled its free pages", () => {
  const member = fill(new Recording(), 200);
  member.commit();
  member.send(del("key", "kez"));
  member.commit();
  member.send(compact(member.revision));
  const file = Buffer.from(member.commit());
  const { commit, leaves } = new Layout(file);
  const later = new Layout(fill(member, 200).commit());
  const used = [commit.list.id, ...leaves.map(({ id }) => id)];
  const ids = Array.from({ length: commit.meta.endPage }, (_, id) => id).slice(2);
  for (const [at, id] of ids.filter((each) => !used.includes(each)).entries()) {
    const leaf = later.leaves.at(-1 - at);
    if (leaf !== undefined) later.page(leaf.id, id).copy(file, id * PAGE_BYTES);
  }
  assert.equal(verdictOn(file), "unlikely");
  assert.equal(verdictOn(restored(asSnapshot(file))), "unlikely");
});

test("a restored store may compact at a revision that the former cluster has reached", () => {
  for (const deletesMost of [false, true]) {
    const former = fill(new Recording(), deletesMost ? 100 : 3);
    const after = { db: withIndex(former.commit(), 0n), entries: [] };
    for (let round = 0; round < 2; round++) fill(fill(former, 3), 10, "former");
    const future = new Layout(former.commit());
    const own = new Recording({ after });
    if (deletesMost) own.send(del("key", "kez"));
    for (let at = 0; at < 10; at++) own.send(put("own", "1"));
    const deleted = new Layout(own.commit());
    own.send(compact(own.revision));
    const pages = future.leaves.slice(-4).map(({ id }) => id);
    const db = withLeaves(own.commit(), future, pages);
    const file = withLeaves(db, deleted, [deleted.leafAt(Infinity)]);
    assert.match(verdictOn(file), /sound|unlikely/, `${deletesMost}`);
  }
});

test("a branch of a later commit raises no doubt if deletions explain the short past", () => {
  const member = fill(new Recording(), 60);
  member.send(del("key", "kez"));
  const deletion = member.revision;
  member.send(put("kept", "1"));
  const after = { db: member.commit(), entries: [...member.entries] };
  const future = new Layout(fill(member, 40, "new").commit());
  const own = new Recording({ after });
  own.send(compact(deletion + 1));
  const db = own.commit();
  // The future's tree is copied behind the file, as a leader that has not compacted yet leaves it.
  const end = db.length / PAGE_BYTES;
  const root = future.page(future.rootOf(), end + future.leaves.length);
  future.leaves.forEach((_, at) => root.writeUInt32LE(end + at, elementAt(0, at) + 8));
  const ids = future.leaves.map(({ id }) => id);
  const file = Buffer.concat([withLeaves(db, future, ids), root]);
  assert.match(verdictOn(file), /sound|unlikely/);
  const deletions = end + future.leaves.findIndex(({ last }) => last.main >= deletion);
  assert.match(verdictOn(zeroed(file, deletions)), /sound|unlikely/, "their page is used again");
});

test("a restore's .snap file explains another future after many entries", () => {
  const former = fill(new Recording(), 60);
  const after = { db: former.commit(), entries: [...former.entries] };
  const future = new Layout(fill(former, 10, "former").commit());
  const own = fill(new Recording({ after }), 20, "own").commit();
  const db = withIndex(withLeaves(own, future, [future.leafAt(Infinity)]), 1000n);
  for (const term of [1, 2]) {
    const { disk } = worldWith({ db });
    writeFile(disk, `/data/member/snap/${"0".repeat(15)}${term}-${"0".repeat(15)}1.snap`, db);
    // The working directory, and a link, both lead to the directory of the database.
    const list = disk.listSync.bind(disk);
    disk.listSync = (dir) => list([".", "/link"].includes(dir) ? "/data/member/snap" : dir);
    for (const path of [PATHS.db, "db", "./db", "/link/db"]) {
      const pages = new DamagedPages({ disk, file: disk.openSync(PATHS.db, {}), path });
      assert.equal(inOneGo(findingLostTree(pages, {}))?.isLikely ?? false, term === 2, path);
    }
  }
});

test("a tree that has grown from an empty bucket stays in doubt after its compaction", () => {
  const real = new Layout(fill(new Recording(), 30).commit());
  const server = fill(new Recording(), 28);
  for (const request of [del("key", "kez"), put("a", "1"), put("b", "1"), put("b", "2")])
    server.send(request);
  fill(server, 30, "new").send(compact(server.revision));
  const db = server.commit();
  assert.equal(verdictOn(db), "sound");
  assert.equal(verdictOn(withLeaves(db, real, [real.leafAt(Infinity)])), "likely");
});

test("a mass deletion leaves no doubt, before and after its compaction", () => {
  const member = fill(new Recording(), 100);
  for (const request of [del("key", "kez"), compact(102), put("new", "1"), compact(103)]) {
    member.commit();
    member.send(request);
    assert.equal(verdictOn(member.commit()), "sound");
  }
});

test("a Raft snapshot explains several later commits, but not a commit that has gone back", () => {
  const cluster = (): Recording => fill(new Recording({ memberIds: [7n, 8n, 9n] }), 28);
  assert.equal(verdictOn(downloaded(cluster())), "unlikely");
  assert.equal(verdictOn(withLeafAsRoot(cluster().commit())), "lost");
});

test("a later list of buckets shows that the later commits were not lost", () => {
  const source = fill(new Recording(), 28);
  const file = downloaded(source);
  const later = new Layout(source.commit());
  const list = later.page(later.commit.list.id, file.length / PAGE_BYTES);
  assert.equal(verdictOn(Buffer.concat([file, list])), "sound");
});

test("a restore explains later commits, also after an earlier restore with a bump", () => {
  assert.equal(verdictOn(restored(downloaded(fill(new Recording(), 28)))), "unlikely");
  const first = new Recording();
  scheduleBump(first.state.backend, 1, 1_000_000_000, undefined);
  const second = fill(new Recording({ after: { db: first.commit(), entries: [] } }), 28);
  second.send(compact(second.revision));
  assert.equal(verdictOn(restored(downloaded(second))), "unlikely");
});

test("a restore does not explain a root that is an old leaf", () => {
  const source = fill(new Recording(), 28);
  source.send(put("key0", "again"));
  const layout = new Layout(restored(asSnapshot(source.commit())));
  assert.equal(verdictOn(layout.replaced(layout.rootOf(), layout, layout.leaves[1]!.id)), "lost");
  source.send(compact(source.revision));
  assert.equal(verdictOn(withLeafAsRoot(restored(asSnapshot(source.commit())))), "lost");
});

test("no leaf that a client can have left in a freed value is a proof", () => {
  const other = fill(new Recording(), 40);
  other.send(put("key0", "again"));
  const forged = new Layout(other.commit());
  const histories: Record<string, (member: Recording) => void> = {
    "a live value": () => {},
    "a compacted value": (member) => {
      member.send(del("long"));
      member.send(compact(member.revision));
    },
    "a bump": (member) => scheduleBump(member.state.backend, member.revision, 5, undefined),
  };
  for (const [name, finish] of Object.entries(histories)) {
    for (const valueBytes of name === "a bump" ? [400] : [1, 400]) {
      const member = new Recording();
      member.send(put("long", Buffer.alloc(2 * PAGE_BYTES)));
      for (let at = 0; at < 30; at++) member.send(put(`own${at}`, "v".repeat(valueBytes)));
      member.commit();
      finish(member);
      const file = member.commit();
      const leaf = forged.page(forged.leafAt(Infinity), file.length / PAGE_BYTES);
      assert.match(verdictOn(Buffer.concat([file, leaf])), /likely/, `${name}, ${valueBytes}`);
    }
  }
});

test("a page inside a value is no evidence, and a revision out of reach is no proof", () => {
  const other = fill(new Recording(), 30);
  other.send(put("key0", "again"));
  const forged = new Layout(other.commit());
  const member = new Recording();
  const value = Buffer.alloc(3 * PAGE_BYTES, "v");
  member.send(put("long", value));
  const file = member.commit();
  const end = file.length / PAGE_BYTES;
  const leaf = forged.leafAt(Infinity);
  assert.equal(verdictOn(Buffer.concat([file, forged.page(leaf, end)])), "unlikely");
  const planted = Math.ceil(file.indexOf(value) / PAGE_BYTES);
  file.set(forged.page(leaf, planted), planted * PAGE_BYTES);
  const { pages } = new Layout(file).survey;
  assert.equal(inOneGo(findingLostTree(pages, {})), null);
});
