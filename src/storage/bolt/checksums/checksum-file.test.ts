import assert from "node:assert/strict";
import { test } from "node:test";
import { FULL_TIER, sized } from "../../../base/testing/tier.ts";
import { checkDatabase } from "../pages/check.ts";
import { type Meta, readMark } from "../pages/meta.ts";
import { PageFile } from "../pages/page-file.ts";
import { contentOf, RandomWriter } from "../../testing/random-writer.ts";
import { DB, ChecksummedDatabase, CHECKSUMS } from "../../testing/checksummed-database.ts";
import { PageChecksums } from "./page-checksums.ts";
import { crcOf, encodeHead, encodeRecord, RecordKind, runOf } from "./checksum-records.ts";

const SEED = 20261121;
/** Begins a new file every few commits, and takes several of them to write it. */
const OFTEN = { outgrownBytes: 1000, outgrownPageBytes: 1, partPages: 40 };

/** Begins the next new file as soon as one is done; each takes two or three commits. */
const CEASELESS = { outgrownBytes: 0, outgrownPageBytes: 0, partPages: 60 };
const LOST = /the checksums of the last commit are lost/;
/** Batches written in each crash test. */
const BATCHES = 20;

/** Opens the database, commits some batches and closes it; returns the contents. */
function writeOn(world: ChecksummedDatabase, writer: RandomWriter, batches: number): string {
  const backend = world.open();
  let state = contentOf(backend);
  for (let i = 0; i < batches; i += 1) {
    state = writer.states.get(writer.batch(backend, 60))!;
    world.clock.runFor(i % 5 === 0 ? 3 : 50);
  }
  world.close(backend);
  return state;
}

function contentIn(world: ChecksummedDatabase): string {
  const backend = world.open();
  const content = contentOf(backend);
  world.close(backend);
  return content;
}

function metaOf({ disk }: ChecksummedDatabase): Meta {
  const file = disk.openSync(DB, {});
  const { meta } = new PageFile(disk, file, DB);
  disk.closeSync(file);
  return meta;
}

/** Opens the database, checks that it has the contents `state`, and returns what was logged. */
function reopen(world: ChecksummedDatabase, state: string, message: string): string[] {
  world.said = [];
  assert.equal(contentIn(world), state, message);
  return world.said;
}

test(`checksums survive restarts, however often the file is rewritten (seed ${SEED})`, () => {
  for (const tuning of [{}, OFTEN, { ...OFTEN, partPages: 15 }] as Partial<typeof OFTEN>[]) {
    const world = new ChecksummedDatabase(SEED, tuning);
    const writer = new RandomWriter(SEED);
    for (let round = 0; round < sized({ quick: 2, full: 6 }); round += 1) {
      const state = writeOn(world, writer, 20);
      assert.deepEqual(reopen(world, state, `round ${round}`), [], `round ${round}`);
    }
    const { endPage } = metaOf(world);
    const bytesMax = (tuning.outgrownBytes ?? 300_000) + endPage * 16 + 20_000;
    const { length } = world.read(CHECKSUMS);
    assert.ok(length < bytesMax, `${length} bytes for ${endPage} pages`);
  }
});

test("a write by another program makes the checksums stale", () => {
  const world = new ChecksummedDatabase(SEED);
  const writer = new RandomWriter(SEED);
  writeOn(world, writer, 10);
  for (let round = 0; round < 5; round += 1) {
    const other = world.open(false);
    const state = writer.states.get(writer.batch(other, 30 + round))!;
    world.close(other);
    const said = reopen(world, state, `round ${round}`);
    // This happens at each change from etcd, so it is no reason for a warning.
    assert.match(said.join(), /^info rebuilding page checksums: .* written by another program/);
    assert.deepEqual(reopen(world, writeOn(world, writer, 2), "again"), []);
  }
});

test("checksums stay valid after the database has shrunk", () => {
  const world = new ChecksummedDatabase(SEED);
  const state = writeOn(world, new RandomWriter(SEED), 5);
  const { txid, endPage, pageBytes } = metaOf(world);
  const mark = readMark(world.read(DB), (txid % 2) * pageBytes);
  const checksums = new PageChecksums();
  const parts: Uint8Array[] = [encodeHead(pageBytes)];
  const add = (kind: number, pages: number): void => {
    const head = { kind, txid, mark: kind === RecordKind.commit ? mark : 0 };
    parts.push(encodeRecord(head, runOf(0, pages, checksums), crcOf(parts.at(-1)!)));
  };
  // What a database of 8 GiB may have: sixteen bytes for each of two million pages.
  for (let i = 0; i < 128; i += 1) add(RecordKind.part, 64 * 1024);
  add(RecordKind.commit, endPage);
  world.write(CHECKSUMS, Buffer.concat(parts));
  assert.deepEqual(reopen(world, state, "cut"), []);
});

test("foreign or missing checksums are not used", () => {
  const worlds = [1, 2].map((seed) => {
    const world = new ChecksummedDatabase(SEED);
    return { world, state: writeOn(world, new RandomWriter(seed), 1) };
  });
  const [first, second] = worlds;
  const files = worlds.map(({ world }) => world.read(DB));
  assert.equal(metaOf(first!.world).txid, metaOf(second!.world).txid);
  first!.world.write(DB, files[1]!);
  assert.match(reopen(first!.world, second!.state, "swapped").join(), /another database/);
  second!.world.disk.unlinkSync(CHECKSUMS);
  assert.match(reopen(second!.world, second!.state, "gone").join(), /there are none/);
});

test("an older copy of the database uses the checksums of its commit", () => {
  const world = new ChecksummedDatabase(SEED);
  const writer = new RandomWriter(SEED);
  const before = writeOn(world, writer, 5);
  const copy = world.read(DB);
  writeOn(world, writer, 5);
  world.write(DB, copy);
  assert.deepEqual(reopen(world, before, "copied back"), []);
  const after = writeOn(world, new RandomWriter(SEED + 1), 0);
  assert.equal(after, before);
  const backend = world.open();
  backend.put("lease", Buffer.from("new"), new Uint8Array(100));
  backend.commit();
  const state = contentOf(backend);
  world.close(backend);
  assert.deepEqual(reopen(world, state, "went on"), []);
});

test("checksums are not rebuilt over a commit whose record the disk has lost", () => {
  const world = new ChecksummedDatabase(SEED);
  const writer = new RandomWriter(SEED);
  writeOn(world, writer, 10);
  const before = world.read(CHECKSUMS).length;
  const state = writeOn(world, writer, 1);
  const sound = world.read(CHECKSUMS);
  const losses = {
    "the last record": sound.subarray(0, before),
    "its contents": sound.slice().fill(0, before),
    "its end": sound.slice().fill(0, sound.length - 8),
    "a sector before it": sound.slice().fill(0, 512, 1024),
    "the first sector": sound.slice().fill(0, 0, 512),
  };
  for (const [lost, bytes] of Object.entries(losses)) {
    world.write(CHECKSUMS, bytes);
    assert.throws(() => world.open(), LOST, lost);
  }
  world.write(CHECKSUMS, sound);
  world.disk.flip(CHECKSUMS, before + 6, 1);
  assert.equal(reopen(world, state, "a flipped bit in the record's length").length, 1);
});

test("a flipped bit of the checksum file never fails a start; a cut does", FULL_TIER, () => {
  const world = new ChecksummedDatabase(SEED, { outgrownBytes: 600, outgrownPageBytes: 1 });
  const state = writeOn(world, new RandomWriter(SEED), 5);
  const sound = world.read(CHECKSUMS);
  assert.deepEqual(reopen(world, state, "sound"), []);
  let dropped = 0;
  for (let at = 0; at < sound.length; at += 1) {
    world.disk.flip(CHECKSUMS, at, 1 << (at % 8));
    dropped += reopen(world, state, `flip at ${at} of ${sound.length}`).length;
    world.disk.flip(CHECKSUMS, at, 1 << (at % 8));
  }
  assert.equal(dropped, sound.length);
  for (let length = 0; length < sound.length; length += 1) {
    world.write(CHECKSUMS, sound.subarray(0, length));
    assert.throws(() => world.open(), LOST, `cut at ${length}`);
  }
  for (const tail of [1, 20, 600]) {
    const longer = new Uint8Array(sound.length + tail).fill(tail);
    longer.set(sound);
    world.write(CHECKSUMS, longer);
    assert.deepEqual(reopen(world, state, `${tail} bytes behind`), []);
  }
});

for (const mode of ["kill", "power"] as const) {
  test(
    `a crash by ${mode} after any step: the checksums are those of the commit found`,
    FULL_TIER,
    () => {
      let steps = 0;
      for (let isOver = false; !isOver; steps += 1) {
        const world = new ChecksummedDatabase(SEED + steps, CEASELESS);
        const writer = new RandomWriter(SEED);
        const backend = world.open();
        writer.states.set(0, contentOf(backend));
        for (let i = 0; i < 3; i += 1) writer.batch(backend, 60);
        for (let i = 0; i < steps; i += 1) {
          if (i % 3 === 0 && writer.states.size < BATCHES) writer.batch(backend, 30);
          world.clock.step();
        }
        isOver = writer.states.size === BATCHES && backend.isIdle;
        const durable = backend.durableBatch;
        world.crash(mode);
        world.said = [];
        const found = contentIn(world);
        const which = [...writer.states].filter(([, state]) => state === found).map(([n]) => n);
        assert.ok(
          which.some((n) => n >= durable),
          `step ${steps}: batch ${durable}, found ${which}`,
        );
        // Before the first commit of ours there are no checksums to load.
        if (durable > 0) assert.deepEqual(world.said, [], `step ${steps}`);
        assertCovered(world, steps);
      }
      assert.ok(steps > 50, `${steps} steps`);
    },
  );
}

/** Asserts that the next start notices a flipped bit in any page of the trees. */
function assertCovered(world: ChecksummedDatabase, steps: number): void {
  const file = world.disk.openSync(DB, {});
  const pages = new PageFile(world.disk, file, DB);
  const { isTreePage, pages: count } = checkDatabase(pages);
  world.disk.closeSync(file);
  if (pages.mark === 0) return;
  const start = (steps * 7) % count;
  for (let i = 0; i < count; i += 1) {
    const id = (start + i) % count;
    if (!isTreePage(id)) continue;
    world.disk.flip(DB, id * 1024 + 1023 - (steps % 1000), 0x10);
    assert.throws(() => world.open(), { code: "damaged" }, `step ${steps}, page ${id}`);
    return;
  }
}

test("commits are durable when checksum writes fail, and checksums recover", () => {
  for (const [op, code] of [
    ["write", "ENOSPC"],
    ["sync", "EIO"],
    ["open", "EROFS"],
    ["rename", "EIO"],
    ["truncate", "EIO"],
    ["syncDir", "EIO"],
  ] as const) {
    // Of the other kinds there are few operations; the first syncDir belongs to the opening.
    const leafIndex = { write: [0, 1, 2, 5], sync: [0, 1, 2, 5], syncDir: [1] };
    for (const after of op in leafIndex ? leafIndex[op as keyof typeof leafIndex] : [0]) {
      const world = new ChecksummedDatabase(SEED, { ...OFTEN, retryCommits: 10 });
      const writer = new RandomWriter(SEED);
      writeOn(world, writer, 3);
      const path = op === "syncDir" ? "/" : "db.sums";
      // The opening syncs the directory once, for the database.
      const skipped = op === "syncDir" ? 1 : 0;
      world.disk.faults.add({ op, path, code, after: after + skipped });
      world.said = [];
      const name = `${op} ${after}`;
      const backend = world.open();
      let state = "";
      for (let i = 0; i < 40; i += 1) {
        state = writer.states.get(writer.batch(backend, 40))!;
        world.clock.runFor(100);
        if (world.said.length > 0) break;
      }
      assert.equal(world.said.length, 1, name);
      world.crash("power");
      // In spite of the error the record may have been written, but the deletion not.
      assert.ok(reopen(world, state, name).length <= 1, name);
      assert.deepEqual(reopen(world, writeOn(world, writer, 15), name), [], name);
    }
  }
});

test("checksums are persisted again after a failure, without a restart", () => {
  const world = new ChecksummedDatabase(SEED, { retryCommits: 10 });
  const writer = new RandomWriter(SEED);
  world.disk.faults.add({ op: "write", path: "db.sums", code: "ENOSPC", after: 4 });
  const state = writeOn(world, writer, 40);
  assert.equal(world.said.length, 1);
  assert.deepEqual(reopen(world, state, "again"), []);
});
