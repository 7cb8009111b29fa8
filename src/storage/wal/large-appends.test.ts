import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../base/prng.ts";
import { entryOf, LogRig } from "../../sim/world/log-rig.ts";
import { SECTOR_BYTES, segmentName } from "./format.ts";
import { GROW_BYTES } from "./next-segment.ts";

const SEED = 89;
const FIRST = segmentName(0, 0);
const LARGE_BYTES = 100_000;
/** This many large entries reach beyond the zeros of a new log. */
const SYNCED = 6;

/** Saves the entries `first` to `last`, each with its own sync. */
function save(rig: LogRig, first: number, last: number, bytes = LARGE_BYTES): void {
  for (let index = first; index <= last; index++) {
    rig.saveNow({ term: 2, vote: 1n, commit: index - 1 }, [entryOf(index, 2, bytes)]);
    rig.clock.runUntilIdle();
  }
}

function zerosAtEnd(rig: LogRig, name: string): number {
  const bytes = rig.readFile(name);
  return bytes.length - 1 - bytes.findLastIndex((byte) => byte !== 0);
}

/** A closed log of SYNCED + 2 large entries, and the offset of the last two. */
function appendedLog(): { rig: LogRig; bytes: Uint8Array; tailOffset: number } {
  const rig = new LogRig({ wal: { commitIsDurable: true } });
  save(rig, 1, SYNCED);
  const tailOffset = rig.readFile(FIRST).length;
  const tail = [entryOf(SYNCED + 1, 2, LARGE_BYTES), entryOf(SYNCED + 2, 2, LARGE_BYTES)];
  rig.saveNow({ term: 2, vote: 1n, commit: SYNCED }, tail);
  rig.close();
  assert.ok(zerosAtEnd(rig, FIRST) < 8, "the file ends with its last record");
  return { rig, bytes: rig.readFile(FIRST), tailOffset };
}

test("zeros are written ahead of small batches only, also in the next segment", () => {
  const rig = new LogRig({ wal: { segmentBytes: 3_000_000 } });
  save(rig, 1, 20);
  save(rig, 21, 24, 100);
  assert.ok(zerosAtEnd(rig, FIRST) < 8, "a few small batches change nothing");
  assert.equal(rig.readFile("0.tmp").length, 0, "the next segment is only created");
  save(rig, 25, 60, 100);
  assert.ok(zerosAtEnd(rig, FIRST) >= GROW_BYTES);
  assert.ok(zerosAtEnd(rig, "0.tmp") >= GROW_BYTES);
  rig.crash("power");
  assert.equal(rig.open().entries.length, 60, "the zeros have overwritten no record");
});

test(`an append that ends anywhere and lacks any sector is a torn write (seed ${SEED})`, () => {
  const prng = new Prng(SEED);
  const { rig, bytes, tailOffset } = appendedLog();
  for (let round = 0; round < 40; round++) {
    const torn = bytes.slice(0, prng.between(tailOffset, bytes.length));
    const lostShare = [0, 0.005, 0.5, 1][round % 4]!;
    for (let at = tailOffset - (tailOffset % SECTOR_BYTES); at < torn.length; at += SECTOR_BYTES) {
      if (prng.chance(lostShare)) torn.fill(0, Math.max(at, tailOffset), at + SECTOR_BYTES);
    }
    rig.writeFile(FIRST, torn);
    const count = rig.open().entries.length;
    assert.ok(count >= SYNCED, `round ${round}`);
    save(rig, count + 1, count + 1);
    rig.crash("power");
    assert.deepEqual(rig.open().entries.at(-1), entryOf(count + 1, 2, LARGE_BYTES));
    rig.close();
  }
});

test("damage in appended records is corruption", () => {
  const { rig, bytes, tailOffset } = appendedLog();
  const sector = tailOffset - (tailOffset % SECTOR_BYTES) - 4 * SECTOR_BYTES;
  const damages: Record<string, (file: Uint8Array) => unknown> = {
    "a bit of the last entry": (file) => (file[file.length - 1000] ^= 1),
    "a length that reaches beyond the file": (file) => (file[tailOffset + 2] ^= 0x40),
    "a lost sector of a committed entry": (file) => file.fill(0, sector, sector + SECTOR_BYTES),
  };
  for (const [name, damage] of Object.entries(damages)) {
    const damaged = bytes.slice();
    damage(damaged);
    rig.writeFile(FIRST, damaged);
    assert.throws(() => rig.open(), { code: "corrupt" }, name);
  }
});

test("a full disk fails an append, and loses nothing that was acknowledged", () => {
  const rig = new LogRig({ capacityBytes: (SYNCED + 0.5) * LARGE_BYTES });
  save(rig, 1, SYNCED);
  const ticket = rig.wal.save(null, [entryOf(SYNCED + 1, 2, LARGE_BYTES)]);
  rig.wal.flush();
  rig.clock.runUntilIdle();
  assert.equal(rig.failures[0].code, "ENOSPC");
  assert.ok(rig.wal.durableTicket() < ticket);
  rig.crash("power");
  assert.equal(rig.open().entries.length, SYNCED);
});

test("a scan for terms follows a segment that grows", () => {
  const rig = new LogRig();
  save(rig, 1, SYNCED);
  const reader = rig.wal.readerAt(1);
  const anchor = { index: SYNCED + 1, term: 2 };
  assert.equal(reader.scanTerms(anchor, 1), null);
  save(rig, anchor.index, anchor.index);
  assert.equal(reader.scanTerms(anchor, Infinity)?.termOf(anchor.index), 2);
});

test("large batches reuse their buffers, until the batches are small again", (t) => {
  const rig = new LogRig();
  const { mock } = t.mock.method(rig.disk, "sharedBuffer");
  const { data } = entryOf(1, 2, 1_500_000);
  let index = 0;
  const newBuffersOfBatch = (): number => {
    mock.resetCalls();
    const entries = [1_500_000, 1_100_000, 1_200_000, 1_300_000].map((bytes) => {
      return { ...entryOf(++index, 2, 0), data: data.subarray(0, bytes) };
    });
    rig.saveNow(null, entries);
    return mock.callCount();
  };
  newBuffersOfBatch();
  newBuffersOfBatch();
  assert.equal(newBuffersOfBatch(), 0);
  save(rig, index + 1, index + 100, 100);
  index += 100;
  assert.ok(newBuffersOfBatch() > 0, "the pool has shrunk");
});
