import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../base/prng.ts";
import { writeMeta } from "../../../storage/bolt/pages/meta.ts";
import { encodeSnapshot } from "../../../storage/wal/codec.ts";
import { RecordType } from "../../../storage/wal/format.ts";
import { type Files, namedKeys, recovered } from "../testing/directory.ts";
import { Layout, PAGE_BYTES, zeroed } from "../testing/pages.ts";
import { RandomHistory } from "../testing/random-cuts.ts";
import { fill, Recording, segmentOf } from "../testing/recording.ts";
import { compact, put } from "../testing/requests.ts";

const OLD = longValue(1);
const RECENT = longValue(2);
const OTHER = longValue(3);

function longValue(seed: number): Buffer {
  const value = Buffer.alloc(3 * PAGE_BYTES);
  new Prng(seed).fill(value);
  return value;
}

/** Commits, and gives the file the transaction ids of one that has been in use for long. */
function agedCommit(member: Recording): Buffer {
  const { bytes, survey } = new Layout(member.commit());
  for (const meta of survey.pages.metas) {
    const id = meta.txid % 2;
    const page = bytes.subarray(id * PAGE_BYTES, (id + 1) * PAGE_BYTES);
    writeMeta(page, id, { ...meta, txid: meta.txid + 1000 });
  }
  return bytes;
}

/** A copy of a file in which each copy of `value` has the beginning of `stale` as a block. */
function withOldBlock(db: Buffer, value: Buffer, stale: Buffer): Buffer {
  const bytes = Buffer.from(db);
  for (let at = bytes.indexOf(value); at >= 0; at = bytes.indexOf(value))
    stale.copy(bytes, Math.ceil(at / PAGE_BYTES) * PAGE_BYTES, 0, PAGE_BYTES);
  return bytes;
}

async function keysInDoubt(member: Recording, files: Files): Promise<readonly string[]> {
  const report = await recovered(member, files, { allowsPartial: true });
  assert.equal(report.index, member.index);
  assert.equal(report.verdict, namedKeys(report).length > 0 ? "partial" : "consistent");
  return namedKeys(report);
}

function withOldValue(): Recording {
  const member = new Recording();
  member.send(put("old", OLD));
  return fill(member, 30);
}

test("an old long value has lost a block when a compaction wrote it again", async () => {
  const member = withOldValue();
  member.send(put("recent", RECENT), compact(20));
  const db = agedCommit(fill(member, 10, "more"));
  const wal = member.wal(10);
  assert.deepEqual(await keysInDoubt(member, { db, wal }), []);
  const { affected, properties } = await recovered(member, { db, wal });
  assert.deepEqual(
    affected.map(({ key, effect }) => `${key} ${effect}`),
    ["old unchecked"],
  );
  assert.equal(properties.find(({ name }) => name === "oldValues")?.status, "unknown");
  const torn = zeroed(db, new Layout(db).leafAt(Infinity));
  for (const damaged of [torn, withOldBlock(db, OLD, RECENT.subarray(77))])
    assert.deepEqual(await keysInDoubt(member, { db: damaged, wal }), ["old"]);
});

test("a file that was just written anew may have any bytes in an old long value", async () => {
  const member = withOldValue();
  const defragmented = withOldBlock(member.commit(), OLD, OTHER);
  assert.deepEqual(await keysInDoubt(member, { db: defragmented, wal: member.wal(8) }), ["old"]);

  member.send(put("a", "1"));
  const db = withOldBlock(agedCommit(member), OLD, OTHER);
  const snapshot = encodeSnapshot({ index: 7, term: 2, confState: null });
  const received = segmentOf([[RecordType.snapshot, snapshot], ...member.entries.slice(7)]);
  assert.deepEqual(await keysInDoubt(member, { db, wal: received }), ["old"]);

  const started = fill(new Recording({ after: { db, entries: member.entries } }), 3, "more");
  const offline = { db: started.commit(), wal: started.wal(8) };
  assert.deepEqual(await keysInDoubt(started, offline), ["old"]);
});

test("an intact database ahead of its WAL is whole, unless a block looks foreign", async () => {
  const member = withOldValue();
  member.send(put("recent", RECENT));
  const index = member.index;
  const db = agedCommit(fill(member, 40, "more"));
  const flipped = member.wal(10);
  flipped[flipped.indexOf(RECENT)]! ^= 1;
  const endOfLeaf = Buffer.from(OTHER).fill(0, PAGE_BYTES - 100);
  const twoChanges = Buffer.from(OTHER);
  twoChanges.write("\0\0\0\0\0\0\0\x09_\0\0\0\0\0\0\0\0", 500);
  for (const wal of [member.wal(10, 20).subarray(0, -20), flipped]) {
    assert.deepEqual(await keysInDoubt(member, { db, wal }), []);
    for (const stale of [OLD.subarray(77), endOfLeaf, twoChanges]) {
      const files = { db: withOldBlock(db, RECENT, stale), wal };
      assert.deepEqual(await keysInDoubt(member, files), ["recent"]);
    }
  }
  // A WAL that has lost a write shows a disk on which the database may have lost one too.
  const wal = zeroed(member.wal(10), Math.ceil(member.wal(10, index - 1).length / PAGE_BYTES));
  assert.deepEqual(await keysInDoubt(member, { db, wal }), ["recent"]);
  assert.deepEqual(await keysInDoubt(member, { db, wal: member.wal(10, 20) }), ["recent"]);
});

for (const [seed, trap] of [
  [111, "a lease is only assumed to exist"],
  [193, "a refused put equals an old long value"],
] as const) {
  test(`a sound directory is consistent if ${trap}`, async () => {
    const history = new RandomHistory(seed);
    assert.deepEqual(await keysInDoubt(history.recording, history.sound()), []);
  });
}
