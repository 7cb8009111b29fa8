import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../base/prng.ts";
import { newSpan } from "../../../base/span.ts";
import { FULL_TIER, sized } from "../../../base/testing/tier.ts";
import type { Disk, DiskDone, DiskOp } from "../../../platform/disk.ts";
import { VirtualClock } from "../../../sim/world/clock.ts";
import { VirtualDisk } from "../../../sim/world/disk.ts";
import { Trace } from "../../../sim/world/trace.ts";
import { checkDatabase } from "../pages/check.ts";
import { PageFile } from "../pages/page-file.ts";
import { buildDatabase } from "../../testing/build-database.ts";
import {
  assertSound,
  commitAll,
  fileBytes,
  newWorld,
  openIn,
  PAGE_BYTES,
  PATH,
  runToEnd,
  settle,
  STEPS_MAX,
  type World,
} from "../../testing/defragmentation-world.ts";
import { contentOf } from "../../testing/random-writer.ts";
import { REVISION_BYTES, writeRevisionKey } from "../pages/revision-key.ts";
import { openBolt } from "./bolt-backend.ts";
import type { BoltBackend } from "./bolt-backend.ts";
import type { Defragmentation, DefragmentationState } from "./defragmentation.ts";

const SEED = 20261122;

/** Changes of various sizes, most of them deleted again, and some leases. */
class Churn {
  readonly #prng: Prng;
  readonly #live: number[] = [];
  #main = 1;

  constructor(seed: number) {
    this.#prng = new Prng(seed);
  }

  append(backend: BoltBackend, count: number, largeOneIn = 60): void {
    const prng = this.#prng;
    const out = newSpan();
    for (let i = 0; i < count; i += 1) {
      const bytes = prng.below(largeOneIn) === 0 ? 5000 + prng.below(30_000) : prng.below(500);
      backend.appendChange({ main: (this.#main += 1), sub: 0, isTombstone: false }, bytes, out);
      out.bytes.fill(prng.below(256), out.start, out.end);
      this.#live.push(this.#main);
      const key = Buffer.from(`lease ${prng.below(1000)}`);
      if (prng.below(8) === 0) backend.put("lease", key, new Uint8Array(prng.below(80)));
    }
  }

  /**
   * Deletes all but about `part` of the changes, here and there. If they were deleted in order, as
   * by a compaction, the leaves would be joined at once.
   */
  thin(backend: BoltBackend, part: number): void {
    const kept: number[] = [];
    const dropped: number[] = [];
    for (const main of this.#live) (this.#prng.float() < part ? kept : dropped).push(main);
    while (dropped.length > 0) {
      const place = this.#prng.below(dropped.length);
      backend.deleteChange(dropped[place]!, 0);
      dropped[place] = dropped.at(-1)!;
      dropped.pop();
    }
    this.#live.splice(0, this.#live.length, ...kept);
  }
}

test("a file that is mostly free shrinks to what is in use, and nothing is lost", () => {
  const world = newWorld(SEED);
  const backend = openIn(world);
  const churn = new Churn(SEED);
  for (let i = 0; i < 40; i += 1) {
    churn.append(backend, 500, 2000);
    backend.commit();
    settle(world, backend);
  }
  churn.thin(backend, 0.45);
  commitAll(world, backend);
  const before = contentOf(backend);
  const bytesBefore = fileBytes(world);
  const usedBefore = backend.sizeInUseBytes;
  runToEnd(world, backend);
  assert.equal(contentOf(backend), before);
  const used = backend.sizeInUseBytes;
  const bytes = fileBytes(world);
  assert.ok(used < 0.85 * usedBefore, `in use: ${usedBefore}, then ${used}`);
  assert.ok(bytes < 1.15 * used + 64 * PAGE_BYTES, `${bytesBefore}, then ${bytes} for ${used}`);
  assert.equal(backend.sizeBytes, bytes);
  assertSound(world.disk, "after");
  settle(world, backend);
  backend.close();
  assert.equal(contentOf(openIn(world)), before);
});

test("the end of the file is cut off 4 MiB at a time, as the log waits meanwhile", () => {
  const world = newWorld(SEED);
  const backend = openIn(world);
  const churn = new Churn(SEED);
  churn.append(backend, 1000, 1);
  commitAll(world, backend);
  churn.thin(backend, 0.01);
  commitAll(world, backend);
  const sizesMib = [fileBytes(world) / 2 ** 20];
  runToEnd(world, backend, () => sizesMib.push(fileBytes(world) / 2 ** 20));
  const cutsMib = sizesMib.slice(1).map((mib, place) => sizesMib[place]! - mib);
  assert.equal(Math.max(...cutsMib), 4);
  assert.ok(sizesMib.at(-1)! < 2, `${sizesMib.at(-1)} MiB are left`);
});

test("large values at the end find free space among small ones", () => {
  const world = newWorld(SEED);
  const backend = openIn(world);
  const out = newSpan();
  const mains = { small: 20_000, all: 20_004 };
  for (let main = 1; main <= mains.all; main += 1) {
    const bytes = main <= mains.small ? 100 : 500_000;
    backend.appendChange({ main, sub: 0, isTombstone: false }, bytes, out);
    out.bytes.fill(main, out.start, out.end);
  }
  commitAll(world, backend);
  // The small values that are left fill their pages, so that these are not joined, and the free
  // pages between them are too few for a large value.
  for (let main = 1; main <= mains.small; main += 1) {
    if (main % 126 >= 42) backend.deleteChange(main, 0);
  }
  commitAll(world, backend);
  const before = contentOf(backend);
  runToEnd(world, backend);
  assert.equal(contentOf(backend), before);
  const bytes = fileBytes(world);
  const used = backend.sizeInUseBytes;
  // There are still gaps between the values; before, the file was twice as long.
  assert.ok(bytes < 1.5 * used, `${bytes} for ${used}`);
  assertSound(world.disk, "after");
});

test("values of a megabyte go one by one: neither a slice nor a commit has many", FULL_TIER, () => {
  const MIB = 1024 * 1024;
  const clock = new VirtualClock();
  const real = new VirtualDisk({ clock, seed: SEED });
  const done = { read: 0, written: 0 };
  const disk: Disk = new Proxy(real, {
    get(target, name) {
      if (name === "readSync") {
        return (...read: Parameters<Disk["readSync"]>) => {
          const bytes = target.readSync(...read);
          done.read += bytes;
          return bytes;
        };
      }
      if (name === "submit") {
        return (ops: readonly DiskOp[], callbacks: DiskDone) => {
          for (const op of ops) if (op.op === "write") done.written += op.end - op.start;
          target.submit(ops, callbacks);
        };
      }
      const value: unknown = Reflect.get(target, name, target);
      return typeof value === "function" ? value.bind(target) : value;
    },
  });
  const backend = openBolt({ disk, path: PATH, onFailure: (error) => assert.fail(String(error)) });
  const world: World = { clock, disk: real };
  const out = newSpan();
  for (let main = 2; main < 80; main += 1) {
    backend.appendChange({ main, sub: 0, isTombstone: false }, MIB, out);
    backend.commit();
    settle(world, backend);
  }
  // Deletes the first two of three values, so that the others have to move.
  for (let main = 2; main < 52; main += 1) backend.deleteChange(main, 0);
  commitAll(world, backend);
  const work = backend.newDefragmentation();
  const most = { read: 0, written: 0 };
  for (let state: DefragmentationState = "working"; state !== "done";) {
    Object.assign(done, { read: 0, written: 0 });
    state = work.step(() => false);
    most.read = Math.max(most.read, done.read);
    if (state === "commit") backend.commit();
    settle(world, backend);
    most.written = Math.max(most.written, done.written);
  }
  assert.ok(fileBytes(world) < 30 * MIB, `${fileBytes(world)} bytes`);
  assert.ok(most.read < 3 * MIB, `a slice reads ${most.read} bytes`);
  assert.ok(most.written < 3 * MIB, `a commit has ${most.written} bytes`);
});

for (const mode of ["kill", "power"] as const) {
  test(`a crash by ${mode} under other writers leaves a whole commit (seed ${SEED})`, () => {
    for (let seed = SEED; seed < SEED + sized({ quick: 1, full: 12 }); seed += 1)
      crashUnderWriters(seed, mode);
  });

  test(
    `so does a crash by ${mode} before and after each operation of the disk in turn`,
    FULL_TIER,
    () => {
      let crashes = 0;
      while (crashAfter(crashes, mode)) crashes += 1;
      assert.ok(crashes > 25, `${crashes} crashes`);
    },
  );
}

/**
 * Defragments until the disk has done `ops` operations, then crashes. Returns false when the work
 * took fewer.
 */
function crashAfter(ops: number, mode: "kill" | "power"): boolean {
  const seed = SEED + ops;
  const trace = new Trace();
  const clock = new VirtualClock();
  const world: World = { clock, disk: new VirtualDisk({ clock, seed, trace }) };
  const backend = openIn(world);
  const churn = new Churn(SEED);
  churn.append(backend, 1800, 500);
  backend.commit();
  settle(world, backend);
  churn.thin(backend, 0.3);
  commitAll(world, backend);
  const content = contentOf(backend);
  const opsDone = (): number => Number.parseInt(trace.hash(), 10);
  const stop = opsDone() + ops;
  const work = backend.newDefragmentation();
  work.erases = true;
  let state: DefragmentationState = "working";
  while (state !== "done" && opsDone() < stop) {
    state = work.step(() => false);
    if (state === "commit") backend.commit();
    clock.runUntil(() => backend.isIdle || opsDone() >= stop, 60_000);
  }
  world.disk = world.disk.crash(mode);
  assertSound(world.disk, `after ${ops} operations`);
  assert.equal(contentOf(openIn(world)), content, `after ${ops} operations`);
  return state !== "done";
}

/** Defragments under writes until the disk has done some number of operations, then crashes. */
function crashUnderWriters(seed: number, mode: "kill" | "power"): void {
  const world = newWorld(seed);
  const prng = new Prng(seed);
  const churn = new Churn(seed);
  let backend = openIn(world);
  for (let i = 0; i < 6; i += 1) {
    churn.append(backend, 200, 20);
    backend.commit();
    settle(world, backend);
  }
  churn.thin(backend, 0.2 + prng.float() * 0.4);
  commitAll(world, backend);
  const states = new Map([[backend.durableBatch, contentOf(backend)]]);
  const work = backend.newDefragmentation();
  work.erases = seed % 3 !== 0;
  const stopMs = world.clock.monotonicMs() + prng.below(400);
  let root = prng.below(3) === 0 ? backend.openRoot() : null;
  const pinned = root === null ? "" : contentOf(root);
  let awaited = 0;
  for (let isDone = false; !isDone && world.clock.monotonicMs() < stopMs;) {
    const state = backend.durableBatch >= awaited ? work.step(() => prng.below(4) === 0) : "held";
    if (state === "commit") states.set((awaited = backend.commit()), contentOf(backend));
    // Another batch is written meanwhile; the file has the state of the newest durable one.
    if (prng.below(30) === 0 && backend.durableBatch >= awaited) {
      churn.append(backend, prng.below(20));
      states.set((awaited = backend.commit()), contentOf(backend));
    }
    if (root !== null && prng.below(60) === 0) {
      assert.equal(contentOf(root), pinned, `seed ${seed}: a root`);
      root.close();
      root = null;
    }
    if (state !== "working") world.clock.runFor(prng.float() * 2);
    isDone = state === "done";
  }
  const durable = backend.durableBatch;
  world.disk = world.disk.crash(mode);
  assertSound(world.disk, `seed ${seed}`);
  backend = openIn(world);
  const found = contentOf(backend);
  const which = [...states].filter(([, state]) => state === found).map(([n]) => n);
  assert.ok(
    which.some((n) => n >= durable),
    `seed ${seed}: batch ${durable}, found ${which}`,
  );
  // What the crash left half moved does not disturb the next defragmentation.
  runToEnd(world, backend);
  assert.equal(contentOf(backend), found, `seed ${seed}`);
  assertSound(world.disk, `seed ${seed}: after it`);
}

test("an open root keeps its pages, and the end of the file, until it is closed", () => {
  const world = newWorld(SEED);
  const backend = openIn(world);
  const churn = new Churn(SEED);
  for (let i = 0; i < 10; i += 1) {
    churn.append(backend, 300);
    backend.commit();
    settle(world, backend);
  }
  churn.thin(backend, 0.3);
  const root = backend.openRoot();
  const pinned = contentOf(root);
  commitAll(world, backend);
  const work: Defragmentation = backend.newDefragmentation();
  let held = 0;
  for (let step = 0; step < STEPS_MAX && held < 20; step += 1) {
    const state = work.step(() => false);
    assert.notEqual(state, "done");
    if (state === "held") held += 1;
    if (state !== "commit") continue;
    backend.commit();
    settle(world, backend);
  }
  assert.equal(held, 20);
  assert.equal(contentOf(root), pinned);
  root.close();
  const before = contentOf(backend);
  work.end();
  runToEnd(world, backend);
  assert.equal(contentOf(backend), before);
  const used = backend.sizeInUseBytes;
  assert.ok(fileBytes(world) < 1.15 * used + 64 * PAGE_BYTES);
});

test("writers go on beside it, and what they write is kept", FULL_TIER, () => {
  const world = newWorld(SEED);
  const backend = openIn(world);
  const churn = new Churn(SEED);
  for (let i = 0; i < 20; i += 1) {
    churn.append(backend, 400);
    backend.commit();
    settle(world, backend);
  }
  churn.thin(backend, 0.3);
  commitAll(world, backend);
  let expected = "";
  runToEnd(world, backend, () => {
    churn.append(backend, 3);
    expected = contentOf(backend);
  });
  assert.equal(contentOf(backend), expected);
  const used = backend.sizeInUseBytes;
  // The last commits of the writers may have made the file grow again, by one step.
  assert.ok(fileBytes(world) < 1.3 * used + 17 * 1024 * 1024);
  assertSound(world.disk, "after");
});

function revisionKey(main: number): Uint8Array {
  const key = new Uint8Array(REVISION_BYTES);
  writeRevisionKey(key, main, 0);
  return key;
}

test("a high tree of small pages, as another system may have made it", () => {
  const world = newWorld(SEED);
  const pageBytes = 512;
  const key = Array.from({ length: 4000 }, (_, at) => ({
    key: revisionKey(at + 2),
    value: new Uint8Array(60).fill(at),
  }));
  const bytes = buildDatabase({ pageBytes, buckets: new Map([["key", key]]), freePages: 7 });
  const file = world.disk.openSync(PATH, { write: true, create: true });
  world.disk.writeSync(file, bytes, 0);
  world.disk.syncSync(file);
  world.disk.closeSync(file);
  const backend = openIn(world);
  const prng = new Prng(SEED);
  for (let i = 0; i < 3000; i += 1) backend.deleteChange(2 + prng.below(4000), 0);
  commitAll(world, backend);
  const before = contentOf(backend);
  runToEnd(world, backend);
  assert.equal(contentOf(backend), before);
  const used = backend.sizeInUseBytes;
  assert.ok(fileBytes(world) < 1.1 * used + 64 * pageBytes, `${fileBytes(world)} for ${used}`);
  assert.ok(fileBytes(world) < 0.75 * bytes.length);
  const copy = world.disk.openSync(PATH, {});
  assert.deepEqual(checkDatabase(new PageFile(world.disk, copy, PATH)).problems, []);
});

test("a file that has nothing free stays as it is", () => {
  const world = newWorld(SEED);
  const backend = openIn(world);
  const churn = new Churn(SEED);
  churn.append(backend, 3000);
  backend.commit();
  settle(world, backend);
  runToEnd(world, backend);
  const bytes = fileBytes(world);
  runToEnd(world, backend);
  assert.ok(Math.abs(fileBytes(world) - bytes) < 32 * PAGE_BYTES, `${bytes}`);
});

test("the file shrinks although concurrent writes use its free space", FULL_TIER, () => {
  const world = newWorld(SEED);
  const backend = openIn(world);
  const out = newSpan();
  let main = 0;
  const append = (count: number): void => {
    for (let i = 0; i < count; i += 1) {
      backend.appendChange({ main: (main += 1), sub: 0, isTombstone: false }, 1000, out);
    }
  };
  append(30_000);
  commitAll(world, backend);
  for (let old = 1; old <= 21_000; old += 1) backend.deleteChange(old, 0);
  commitAll(world, backend);
  runToEnd(world, backend, () => append(30));
  const { sizeBytes, sizeInUseBytes } = backend;
  assert.ok(sizeBytes < 1.15 * sizeInUseBytes, `${sizeBytes} for ${sizeInUseBytes}`);
  assertSound(world.disk, "after");
});

for (const valueBytes of sized({ quick: [20_000], full: [1000, 4096, 20_000, 300_000] })) {
  test(`in a hurry, 12 MB in values of ${valueBytes} bytes take few slices and commits`, (t) => {
    const world = newWorld(SEED);
    const backend = openIn(world);
    const count = Math.ceil(24_000_000 / valueBytes);
    for (let main = 1; main <= count; main += 1) {
      backend.appendChange({ main, sub: 0, isTombstone: false }, valueBytes, newSpan());
    }
    commitAll(world, backend);
    for (let main = 1; main <= count / 2; main += 1) backend.deleteChange(main, 0);
    commitAll(world, backend);
    const reads = t.mock.method(world.disk, "readSync").mock;
    const work = backend.newDefragmentation();
    work.isHurried = true;
    const steps = { working: 0, commit: 0, held: 0, done: 0 };
    while (steps.done === 0) {
      const state = work.step(() => true);
      steps[state] += 1;
      if (state === "commit") backend.commit();
      settle(world, backend);
    }
    const usedBytes = backend.sizeInUseBytes;
    const readBytes = reads.calls.reduce((sum, { result }) => sum + result!, 0);
    assert.ok(steps.commit <= 18, `${steps.commit} commits`);
    assert.ok(steps.working <= 250, `${steps.working} slices`);
    assert.ok(readBytes < 1.2 * usedBytes, `${readBytes} bytes read for ${usedBytes}`);
    assert.ok(fileBytes(world) < 1.1 * usedBytes, `${fileBytes(world)} for ${usedBytes}`);
    assertSound(world.disk, "after");
  });
}

test("middling values make room for large ones at the end", () => {
  const world = newWorld(SEED);
  const backend = openIn(world);
  for (let main = 1; main <= 606; main += 1) {
    const bytes = main <= 600 ? 20_000 : 500_000;
    backend.appendChange({ main, sub: 0, isTombstone: false }, bytes, newSpan());
  }
  commitAll(world, backend);
  for (let main = 1; main <= 600; main += 1) {
    if (main % 3 === 0) backend.deleteChange(main, 0);
  }
  commitAll(world, backend);
  runToEnd(world, backend);
  const usedBytes = backend.sizeInUseBytes;
  assert.ok(fileBytes(world) < 1.15 * usedBytes, `${fileBytes(world)} for ${usedBytes}`);
});

test("only an erasing run overwrites deleted values, also in briefly allocated pages", () => {
  for (const erases of [false, true]) {
    const world = newWorld(SEED);
    const backend = openIn(world);
    const out = newSpan();
    for (let main = 2; main < 40; main += 1) {
      backend.appendChange({ main, sub: 0, isTombstone: false }, 20_000, out);
      out.bytes.fill(main % 4 === 0 ? 0xee : 1, out.start, out.end);
    }
    commitAll(world, backend);
    for (let main = 4; main < 40; main += 4) backend.deleteChange(main, 0);
    commitAll(world, backend);
    const work = backend.newDefragmentation();
    work.erases = erases;
    let state: DefragmentationState = "working";
    for (let step = 0; state !== "done"; step += 1) {
      assert.ok(step < 1000, "it ends");
      backend.put("lease", Buffer.from("brief"), new Uint8Array(20_000));
      backend.openRoot().close();
      state = work.step(() => false);
      backend.delete("lease", Buffer.from("brief"));
      if (state === "commit") backend.commit();
      settle(world, backend);
    }
    const bytes = Buffer.alloc(fileBytes(world));
    world.disk.readSync(world.disk.openSync(PATH, {}), bytes, 0);
    assert.equal(bytes.includes(Buffer.alloc(16, 0xee)), !erases);
  }
});
