// A store of large values in a file, with a small cache whose buffers are overwritten when they are
// returned. A store in memory, which reads every value, gives the expected answers.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../base/prng.ts";
import { inOneGo } from "../../../base/sliced.ts";
import { copyOfSpan, newSpan } from "../../../base/span.ts";
import { utf8 } from "../../../base/testing/bytes.ts";
import { overwritingPool } from "../../../base/testing/overwriting-pool.ts";
import { stub } from "../../../base/testing/stub.ts";
import type { Logger } from "../../../platform/logger.ts";
import { VirtualClock } from "../../../sim/world/clock.ts";
import { VirtualDisk } from "../../../sim/world/disk.ts";
import { newChangeBatch } from "../../../storage/backend/backend.ts";
import { type BoltOptions, openBolt } from "../../../storage/bolt/tree/bolt-backend.ts";
import { HELD_BYTES_MIN } from "../../../storage/bolt/values/value-cache.ts";
import { openMemoryBackend } from "../../../storage/testing/memory/memory-backend.ts";
import { KeyIndex } from "../index/key-index.ts";
import { newKeyState } from "../types.ts";
import { EventScan } from "../watch/event-scan.ts";
import { WatchFlag } from "../watch/watcher.ts";
import { readOutlines, readTable, writeCheckpoint } from "./checkpoint.ts";
import { openStore } from "./kv-store.ts";
import { IndexBuilder } from "./restore.ts";
import { UNREAD_BYTES_MIN } from "./revision-key.ts";
import type { KvStore } from "./store.ts";
import { gapsText, type HashGaps, readGaps } from "./hash-gaps.ts";

/** Such a value is alone in its leaf. The cache has room for four. */
const LONE_BYTES = 70_000;

class World {
  readonly clock = new VirtualClock();
  readonly disk = new VirtualDisk({ clock: this.clock, seed: 1 });
  readonly backend = this.open();
  readonly store = openStore({ backend: this.backend, hashSeed: 1 });
  readonly model = openStore({ backend: openMemoryBackend(), hashSeed: 1 });
  readBytes = 0;

  constructor() {
    const readSync = this.disk.readSync.bind(this.disk);
    this.disk.readSync = (...read) => {
      const bytes = readSync(...read);
      this.readBytes += bytes;
      return bytes;
    };
  }

  open(checkpoint: Pick<BoltOptions, "known" | "sink" | "readOutlines" | "survivesDamage"> = {}) {
    return openBolt({
      ...checkpoint,
      disk: this.disk,
      path: "/db",
      checksums: { path: "/db.sums", logger: stub<Logger>({ log: () => {} }) },
      onFailure: assert.ifError,
      frameBytesMax: 18 * LONE_BYTES,
      buffers: overwritingPool(),
    });
  }

  /** Writes one revision. A size of 0 deletes the key. */
  write(...changes: { key: string; bytes: number }[]): void {
    for (const store of [this.store, this.model]) {
      const revision = store.begin();
      for (const { key, bytes } of changes) {
        if (bytes === 0) store.delete(newSpan(utf8(key)));
        else store.put(newSpan(utf8(key)), newSpan(new Uint8Array(bytes).fill(revision)), 0n);
      }
      store.end();
    }
  }

  /** Writes two versions of ten keys, at the revisions 2 to 21. */
  fill(): this {
    for (let at = 0; at < 20; at += 1) this.write({ key: `k${at % 10}`, bytes: LONE_BYTES });
    this.commit();
    this.readBytes = 0;
    return this;
  }

  commit(): void {
    this.backend.commit();
    this.clock.runUntil(() => this.backend.isIdle, 10_000);
  }

  compact(revision: number): void {
    for (const store of [this.store, this.model]) {
      store.compact(revision);
      while (store.compactStep(64) !== "idle");
    }
    this.commit();
    assert.deepEqual(this.store.compactedHashes(), this.model.compactedHashes());
  }
}

function changesOf(cursor: ReturnType<KvStore["newChangeCursor"]>): unknown[] {
  const changes: unknown[] = [];
  while (cursor.next()) changes.push([cursor.main, cursor.sub, copyOfSpan(cursor.value)]);
  return changes;
}

test("a compaction reads no large value, and has the hash of one that reads them all", () => {
  const world = new World().fill();
  world.compact(17);
  world.compact(21);
  assert.equal(world.store.removedChanges, 10);
  assert.ok(world.readBytes < LONE_BYTES, `${world.readBytes} bytes`);
});

test("compactions keep the same changes whether they read the values or not", () => {
  const prng = new Prng(1);
  const world = new World();
  const sizes = [0, 0, 10, 1400, 4096, 21_000, LONE_BYTES];
  // With its key and its revisions, one of these is stored with exactly UNREAD_BYTES_MIN.
  const nearLimit = (): number => UNREAD_BYTES_MIN - prng.between(12, 16);
  const change = () => ({
    key: prng.chance(0.1) ? "long".repeat(1200) : `k${prng.below(6)}`,
    bytes: prng.chance(0.3) ? nearLimit() : sizes[prng.below(sizes.length)]!,
  });
  for (let round = 0; round < 100; round += 1) {
    for (let at = 0; at < 4; at += 1) world.write(...Array.from({ length: 3 }, change));
    if (prng.chance(0.8)) world.commit();
    world.compact(world.store.currentRevision - prng.below(3));
    assert.deepEqual(changesOf(world.backend.changes()), changesOf(world.model.newChangeCursor()));
  }
});

test("a compaction keeps a large change that is imported while it runs", () => {
  const world = new World().fill();
  const { store, model } = world;
  model.begin();
  model.put(newSpan(utf8("imported")), newSpan(new Uint8Array(LONE_BYTES)), 0n);
  const stored = newSpan();
  model.readChange(model.end(), 0, stored);
  store.advanceTo(22);
  store.compact(22);
  while (!store.isRemovingChanges) store.compactStep(1);
  store.importChange({ main: 22, sub: 0, isTombstone: false }, copyOfSpan(stored));
  world.commit();
  while (store.compactStep(64) !== "idle");
  assert.equal(store.readChange(22, 0, stored), "put");
});

test("all values of a batch are valid together, also beside the open batch of writes", () => {
  for (const count of [20, 21]) {
    const world = new World().fill();
    world.write({ key: "new", bytes: LONE_BYTES });
    const batch = newChangeBatch(count);
    for (; batch.count < count; batch.count += 1) batch.mains[batch.count] = 2 + batch.count;
    assert.equal(world.backend.getChanges(batch), count);
    for (let at = 0; at < count; at += 1)
      assert.equal(batch.bytes[at]![batch.ends[at]! - 1], 2 + at);
  }
});

test("a half-sent event stays the same while other values are read and written", () => {
  for (const isCommitted of [true, false]) {
    const world = new World().fill();
    world.write({ key: "k0", bytes: 100 });
    world.write({ key: "k0", bytes: LONE_BYTES });
    if (isCommitted) world.write({ key: "k0", bytes: LONE_BYTES });
    if (isCommitted) world.commit();
    const first = world.store.currentRevision;
    const spec = { key: utf8("k0"), end: null, flags: WatchFlag.prevKv };
    const scan = new EventScan(world.store, spec, { first, last: first, prevFrom: 1 });
    const encoded = (): Uint8Array => {
      const into = new Uint8Array(scan.size());
      scan.copyPart(0, { into, at: 0, maxBytes: into.length });
      return into;
    };
    assert.equal(scan.next(), "event");
    const before = encoded();
    scan.pause();
    changesOf(world.fill().fill().backend.changes());
    world.readBytes = 0;
    assert.ok(scan.again());
    assert.ok(Buffer.compare(encoded(), before) === 0, "the event has the same bytes");
    if (isCommitted) assert.equal(world.readBytes, 0, "values from the file are not read again");
  }
});

test("a scan goes on after a pause in which other readers have ended its holds", () => {
  const world = new World().fill();
  const { store } = world;
  const first = store.currentRevision + 1;
  for (let count = 0; count < 3; count++) world.write({ key: "k0", bytes: LONE_BYTES });
  world.commit();
  const spec = { key: utf8("k0"), end: null, flags: WatchFlag.prevKv };
  const scanFrom = (revision: number): EventScan => {
    const scan = new EventScan(store, spec, { first: revision, last: first + 2, prevFrom: 1 });
    while (scan.next() === "paused");
    return scan;
  };
  const encoded = (scan: EventScan): Buffer => {
    const into = Buffer.alloc(scan.size());
    scan.copyPart(0, { into, at: 0, maxBytes: into.length });
    return into;
  };
  const paused = scanFrom(first + 1);
  paused.pause();
  for (let bytes = 0; bytes <= HELD_BYTES_MIN; bytes += LONE_BYTES) {
    const other = new EventScan(store, spec, { first, last: first, prevFrom: first });
    assert.equal(other.next(), "event");
    // These reads evict the value that the other scan holds.
    for (let count = 0; count < 2; count++) changesOf(world.backend.changes());
  }
  const cursor = world.backend.changes();
  cursor.seek(0, 0);
  while (cursor.next() && cursor.main < first - 1);
  world.readBytes = 0;
  assert.ok(paused.again());
  assert.ok(world.readBytes >= LONE_BYTES, "the holds have ended");
  assert.ok(encoded(paused).equals(encoded(scanFrom(first + 1))), "the event is the same");
  paused.pause();
  assert.equal(paused.next(), "event");
  assert.equal(paused.revision, first + 2);
});

test("a cursor that fetches ahead stays at its entry, and the next reads do not wait", () => {
  const { store, disk, clock } = new World().fill();
  const cursor = store.newCursor();
  const read = () => store.readKeyValue(cursor, newSpan());
  cursor.open({ key: newSpan(utf8("k")), end: newSpan(utf8("l")) }, 21);
  disk.cache.drop();
  for (let revision = 12; revision <= 21; revision += 1) {
    assert.ok(cursor.next());
    assert.equal(disk.reads.attempt(read) === true, revision > 12, `revision ${revision}`);
    disk.reads.attempt(() => cursor.fetchAhead());
    assert.equal(cursor.modRevision, revision);
    clock.runFor(1000);
  }
  assert.ok(!cursor.next());
});

/** Closes the database, and saves a checkpoint. Returns what a start needs to use that. */
function checkpointed({ backend, disk }: World) {
  const known = backend.fingerprint!;
  const file = disk.openSync("/index", { write: true, create: true });
  const restored = { index: new KeyIndex(1), lastMain: 0 };
  inOneGo(writeCheckpoint(disk, file, restored, known, backend.outlines));
  backend.close();
  const table = inOneGo(readTable(disk, file))!;
  return { known, table, readOutlines: () => readOutlines(disk, file, table) };
}

/** Returns the offset of the flipped bit's byte. */
function flipValue({ disk }: World, revision: number): number {
  const file = disk.openSync("/db", {});
  const content = Buffer.alloc(disk.sizeSync(file));
  disk.readSync(file, content, 0);
  const offset = content.indexOf(Buffer.alloc(1000, revision)) + 500;
  disk.flip("/db", offset, 1);
  return offset;
}

test("a start from saved outlines reads no large value, and never serves a damaged one", () => {
  const world = new World().fill();
  const checkpoint = checkpointed(world);
  flipValue(world, 7);
  const backend = world.open(checkpoint);
  assert.ok(backend.getChange(6, 0, newSpan()));
  assert.throws(() => backend.getChange(7, 0, newSpan()), /checksum/u);
});

for (const [place, offset] of [
  ["header", 14],
  ["key", 40],
  ["value", 5000],
] as const) {
  test(`a start from saved outlines reports known damage in a ${place} until it is gone`, () => {
    const world = new World().fill();
    const cursor = world.backend.changes();
    cursor.next();
    const page = cursor.longLeafPage!;
    world.disk.flip("/db", page * 4096 + offset, 1);
    assert.throws(() => world.backend.longLeaf!(page).verify(), /checksum/u);
    const checkpoint = checkpointed(world);
    const backend = world.open(checkpoint);
    assert.equal(backend.damage?.page, page);
    backend.close();
    world.disk.flip("/db", page * 4096 + offset, 1);
    assert.equal(world.open(checkpoint).damage, null);
  });
}

test("a compaction does not pass a page whose keys are unknown, so no deleted key returns", () => {
  const world = new World();
  for (let at = 0; at < 40; at += 1) world.write({ key: `k${at}`, bytes: 1100 });
  world.write({ key: "k5", bytes: 0 });
  world.write({ key: "last", bytes: 1 });
  world.commit();
  world.backend.close();
  const sink = new IndexBuilder(1);
  const backend = world.open({ sink });
  const store = openStore({ backend, hashSeed: 1, restored: inOneGo(sink.finish(-1)) });
  const flipped = flipValue(world, 7);
  store.compact(store.currentRevision);
  assert.throws(() => {
    while (store.compactStep(64) !== "idle");
  }, /checksum/u);
  backend.commit();
  world.clock.runUntil(() => backend.isIdle, 10_000);
  backend.close();
  world.disk.flip("/db", flipped, 1);
  const healed = openStore({ backend: world.open(), hashSeed: 1 });
  assert.equal(healed.find(newSpan(utf8("k5")), healed.currentRevision, newKeyState()), false);
});

test("saved outlines are not used if they are damaged, or belong to another commit", () => {
  const world = new World().fill();
  const checkpoint = checkpointed(world);
  flipValue(world, 7);
  assert.throws(() => world.open({ ...checkpoint, known: "other" }), /checksum/u);
  world.disk.flip("/index", checkpoint.table.outlines!.offset + 20, 1);
  assert.throws(() => world.open(checkpoint), /checksum/u);
});

test("the saved outline of a freed leaf is not taken for that of the page's next content", () => {
  const world = new World().fill();
  // An open root keeps the freed leaves, and their outlines.
  world.backend.openRoot();
  world.compact(21);
  const backend = world.open(checkpointed(world));
  const store = openStore({ backend, hashSeed: 1 });
  for (const each of [store, world.model]) {
    each.begin();
    each.put(newSpan(utf8("new")), newSpan(new Uint8Array(LONE_BYTES)), 0n);
    each.end();
  }
  backend.commit();
  assert.equal(backend.outlines.pages, 11 * Math.ceil(LONE_BYTES / 4096));
  assert.deepEqual(changesOf(backend.changes()), changesOf(world.model.newChangeCursor()));
});

test("a start survives a flipped bit in a large value, but in no byte that describes it", () => {
  const world = new World();
  const { disk, backend } = world;
  // The first commit writes all checksums, and a later one only those of its pages.
  world.commit();
  world.write({ key: "a", bytes: 4100 }, { key: "b", bytes: 4100 });
  world.commit();
  const cursor = backend.changes();
  cursor.next();
  const outline = backend.outlines.get(cursor.longLeafPage!)!;
  const leafStart = outline.page * 4096;
  const ends = [0, 1].map((index) => outline.valueStart(index) + outline.valueBytes(index));
  backend.close();
  for (let at = 0; at < ends[1]!; at += 1) {
    if (ends.some((end) => at > end - 4100 && at < end - 1)) continue;
    disk.flip("/db", leafStart + at, 1);
    if (ends.some((end) => at === end - 4100 || at === end - 1)) {
      const opened = world.open({ survivesDamage: true });
      assert.notEqual(opened.damage, null);
      for (const sub of [0, 1])
        assert.throws(() => opened.getChange(2, sub, newSpan()), /checksum/u);
      opened.close();
    } else assert.throws(() => world.open({ survivesDamage: true }), /page/u, `byte ${at}`);
    disk.flip("/db", leafStart + at, 1);
  }
});

for (const [place, before] of [
  ["root", 0],
  ["last leaf", 1],
] as const) {
  test(`a write does not rewrite a damaged ${place}`, () => {
    const world = new World();
    if (before > 0) world.write({ key: "first", bytes: LONE_BYTES });
    world.write({ key: "a", bytes: 5000 });
    world.commit();
    flipValue(world, 2 + before);
    world.write({ key: "b", bytes: 10 });
    world.commit();
    world.backend.close();
    const backend = world.open({ survivesDamage: true });
    assert.throws(() => backend.getChange(2 + before, 0, newSpan()), /checksum/u);
    assert.ok(backend.getChange(3 + before, 0, newSpan()));
  });
}

test("a hash with gaps leaves out the unreadable changes, and no others", () => {
  const world = new World().fill();
  world.compact(21);
  for (const revision of [12, 15, 16, 21]) flipValue(world, revision);
  const hashOf = (store: KvStore, gaps: HashGaps) => {
    const task = store.newHash(21, 0, gaps);
    while (!task.step(64, 0));
    return task;
  };
  const own = hashOf(world.store, "unreadable");
  assert.equal(gapsText(own.gaps), "0.0-13.0,14.0-17.0,20.0-22.0");
  assert.equal(hashOf(world.model, readGaps(gapsText(own.gaps))!).hash, own.hash);
  assert.notEqual(hashOf(world.model, readGaps("0.0-13.0,14.0-17.1,20.0-22.0")!).hash, own.hash);
  assert.throws(() => hashOf(world.store, own.gaps.slice(1)), /checksum/u);
  assert.equal(readGaps("1.0-2"), null);
});
