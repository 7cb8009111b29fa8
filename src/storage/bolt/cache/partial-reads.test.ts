import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../base/prng.ts";
import { copyOfSpan, newSpan } from "../../../base/span.ts";
import { FULL_TIER } from "../../../base/testing/tier.ts";
import type { Disk, DiskError } from "../../../platform/disk.ts";
import { VirtualClock } from "../../../sim/world/clock.ts";
import { VirtualDisk } from "../../../sim/world/disk.ts";
import { type BackendReader, CHANGE_READS_MAX, newChangeBatch } from "../../backend/backend.ts";
import { BoltError } from "../pages/error.ts";
import { branchChild, elementAt, PageFlag, pageFlags, writeU64 } from "../pages/format.ts";
import { openBolt } from "../tree/bolt-backend.ts";

const SEED = 20261122;
const PAGE_BYTES = 4096;
const PATH = "/db";

interface World {
  readonly clock: VirtualClock;
  readonly disk: VirtualDisk;
  /** Number of reads of less than a page, and of whole pages. */
  readonly reads: { parts: number; pages: number };
  open(frames?: number): ReturnType<typeof openBolt>;
}

function newWorld(): World {
  const clock = new VirtualClock();
  const disk = new VirtualDisk({ clock, seed: SEED, latencyMs: { min: 0, max: 2 } });
  const reads = { parts: 0, pages: 0 };
  const counted = new Proxy<Disk>(disk, {
    get(target, name) {
      if (name === "readSync") {
        return (...args: Parameters<Disk["readSync"]>) => {
          const bytes = target.readSync(...args);
          if (bytes < PAGE_BYTES) reads.parts += 1;
          else reads.pages += 1;
          return bytes;
        };
      }
      const value: unknown = Reflect.get(target, name, target);
      return typeof value === "function" ? value.bind(target) : value;
    },
  });
  const onFailure = (error: DiskError): never => assert.fail(String(error));
  // By default there is memory for one page only, so nearly all reads go to the file.
  const open = (frames = 1): ReturnType<typeof openBolt> =>
    openBolt({ disk: counted, path: PATH, onFailure, frameBytesMax: frames * PAGE_BYTES });
  return { clock, disk, reads, open };
}

/** The value of a change, which follows from its revision. */
function valueOf(main: number, sub: number, bytes: number): Uint8Array {
  const prng = new Prng(main * 8 + sub);
  const words = new Uint32Array(Math.ceil(bytes / 4));
  for (let at = 0; at < words.length; at += 1) words[at] = prng.uint32();
  return new Uint8Array(words.buffer, 0, bytes);
}

interface Change {
  readonly main: number;
  readonly sub: number;
  readonly bytes: number;
}

test(`values are right whatever is written and removed meanwhile (seed ${SEED})`, FULL_TIER, () => {
  const { clock, reads, open } = newWorld();
  const prng = new Prng(SEED);
  let backend = open();
  let live: Change[] = [];
  let main = 2;
  const out = newSpan();
  for (let round = 0; round < 40; round += 1) {
    for (let i = 0; i < 300; i += 1) {
      main += prng.below(20) === 0 ? 70_000 : 1;
      const subs = 1 + (prng.below(4) === 0 ? prng.below(6) : 0);
      for (let sub = 0; sub < subs; sub += 1) {
        const bytes = prng.below(30) === 0 ? prng.below(9000) : 150 + prng.below(500);
        const isTombstone = prng.below(8) === 0;
        backend.appendChange({ main, sub, isTombstone }, bytes, out);
        out.bytes.set(valueOf(main, sub, bytes), out.start);
        live.push({ main, sub, bytes });
      }
    }
    backend.commit();
    clock.runFor(prng.below(30));
    if (round % 5 === 4) {
      // Deletes changes, so that the leaves have gaps between their revisions.
      live = live.filter((each) => {
        if (prng.below(3) > 0) return true;
        assert.ok(backend.deleteChange(each.main, each.sub));
        return false;
      });
      backend.commit();
    }
    if (round % 7 === 6) {
      clock.runUntil(() => backend.isIdle, 10_000);
      backend.close();
      backend = open();
    }
    for (let i = 0; i < 300; i += 1) {
      const wanted = live[prng.below(live.length)]!;
      assert.ok(backend.getChange(wanted.main, wanted.sub, out));
      const found = Buffer.from(out.bytes.subarray(out.start, out.end));
      const value = Buffer.from(valueOf(wanted.main, wanted.sub, wanted.bytes));
      assert.ok(found.equals(value), `round ${round}, ${wanted.main}.${wanted.sub}`);
      assert.equal(backend.getChange(wanted.main, 17, out), false);
    }
  }
  assert.ok(reads.parts > 2000, `${reads.parts} parts, ${reads.pages} pages`);
});

/** A database of some hundred pages, newly opened, whose values are read all over the file. */
function filled(frames = 1): World & { readonly backend: ReturnType<typeof openBolt> } {
  const world = newWorld();
  const first = world.open();
  const out = newSpan();
  for (let main = 2; main < 4000; main += 1) {
    first.appendChange({ main, sub: 0, isTombstone: false }, 300, out);
    out.bytes.set(valueOf(main, 0, 300), out.start);
  }
  first.commit();
  world.clock.runUntil(() => first.isIdle, 10_000);
  first.close();
  const backend = world.open(frames);
  // The first lookup below each branch reads a whole leaf, to know that it is one.
  for (let main = 2; main < 4000; main += 400) assert.ok(backend.getChange(main, 0, out));
  Object.assign(world.reads, { parts: 0, pages: 0 });
  return { ...world, backend };
}

test("what a commit wrote is read in parts, too", () => {
  const { backend, clock, reads } = filled();
  const out = newSpan();
  for (let main = 4000; main < 4600; main += 1) {
    backend.appendChange({ main, sub: 0, isTombstone: false }, 300, out);
  }
  backend.commit();
  assert.ok(clock.runUntil(() => backend.isIdle, 10_000));
  assert.ok(backend.getChange(4010, 0, out));
  Object.assign(reads, { parts: 0, pages: 0 });
  for (let i = 0; i < 20; i += 1) assert.ok(backend.getChange(4030 + i * 25, 0, out));
  assert.ok(reads.parts >= 17, JSON.stringify(reads));
});

test("a value outlives the reads that the backend promises", () => {
  const { backend } = filled();
  const kept = newSpan();
  assert.ok(backend.getChange(2100, 0, kept));
  const value = Buffer.from(valueOf(2100, 0, 300));
  const other = newSpan();
  for (let read = 0; read < CHANGE_READS_MAX; read += 1) {
    assert.ok(backend.getChange(20 + read * 29, 0, other));
    assert.ok(Buffer.from(kept.bytes.subarray(kept.start, kept.end)).equals(value), `${read}`);
  }
});

test("pages in demand, and those of values side by side, are read whole", () => {
  const { backend, reads } = filled();
  const out = newSpan();
  for (let i = 0; i < 100; i += 1) assert.ok(backend.getChange(20 + i * 37, 0, out));
  assert.equal(reads.parts >= 95, true, JSON.stringify(reads));
  assert.equal(reads.pages <= 5, true, JSON.stringify(reads));
  Object.assign(reads, { parts: 0, pages: 0 });
  for (let i = 0; i < 100; i += 1) assert.ok(backend.getChange(20 + i * 37, 0, out));
  assert.ok(reads.parts <= 5 && reads.pages >= 95, JSON.stringify(reads));

  const batch = newChangeBatch(32);
  batch.count = 32;
  for (let i = 0; i < batch.count; i += 1) batch.mains[i] = 1500 + i;
  Object.assign(reads, { parts: 0, pages: 0 });
  assert.equal(backend.getChanges(batch), batch.count);
  assert.ok(reads.parts === 0 && reads.pages <= 5, JSON.stringify(reads));
});

test("a part that is not as it was written is refused each time, with its page", () => {
  const { backend, disk } = filled();
  const out = newSpan();
  const file = disk.openSync(PATH, {});
  const all = new Uint8Array(disk.sizeSync(file));
  disk.readSync(file, all, 0);
  const at = Buffer.from(all).indexOf(Buffer.from(valueOf(3000, 0, 300)));
  assert.ok(at > 0);
  const writable = disk.openSync(PATH, { write: true });
  disk.writeSync(writable, Uint8Array.of(all[at + 299]! ^ 4), at + 299);
  const page = Math.floor(at / PAGE_BYTES);
  for (let time = 0; time < 3; time += 1) {
    assert.throws(
      () => backend.getChange(3000, 0, out),
      (error: unknown) => {
        assert.ok(error instanceof BoltError);
        assert.match(error.message, new RegExp(`does not match its checksum.*page ${page} `, "u"));
        return true;
      },
    );
  }
  assert.ok(backend.getChange(3200, 0, out), "others are served");
});

/** Asserts that a full batch gives what single reads do; returns how many were found. */
function assertBatch(backend: BackendReader, first: number, step: number): number {
  const batch = newChangeBatch(CHANGE_READS_MAX);
  batch.count = CHANGE_READS_MAX;
  for (let i = 0; i < batch.count; i += 1) batch.mains[i] = first + i * step;
  const values = Array.from({ length: backend.getChanges(batch) }, (_, i) =>
    copyOfSpan({ bytes: batch.bytes[i]!, start: batch.starts[i]!, end: batch.ends[i]! }),
  );
  const out = newSpan();
  let found = 0;
  for (const main of batch.mains) {
    if (!backend.getChange(main, 0, out)) break;
    assert.deepEqual(values[found++], copyOfSpan(out), `change ${main}`);
  }
  assert.equal(values.length, found);
  return found;
}

for (const frames of [1, 1000]) {
  test(`batches equal single reads in each stage of a commit, with ${frames} frames`, () => {
    const { backend, clock } = filled(frames);
    const out = newSpan();
    for (let main = 4000; main < 4300; main += 1) {
      const bytes = main % 50 === 0 ? 9000 : 300;
      backend.appendChange({ main, sub: 0, isTombstone: false }, bytes, out);
      out.bytes.set(valueOf(main, 0, bytes), out.start);
    }
    for (const main of [1000, 500, 1500]) assert.ok(backend.deleteChange(main, 0));
    for (const stage of [() => {}, () => backend.commit(), () => clock.runFor(1000)]) {
      stage();
      for (const first of [490, 990, 1490, 4290]) assert.equal(assertBatch(backend, first, 1), 10);
      for (const step of [1, 0, -1, -5, -29]) {
        for (const first of [3873, 4100]) assertBatch(backend, first, step);
      }
    }
  });
}

test("leaves side by side are read with one call", () => {
  const { backend, reads } = filled(1000);
  assert.equal(assertBatch(backend, 105, 1), CHANGE_READS_MAX);
  assert.equal(reads.pages, 1);
});

function damage(disk: Disk, change: (all: Buffer) => void): void {
  const file = disk.openSync(PATH, { write: true });
  const all = Buffer.alloc(disk.sizeSync(file));
  disk.readSync(file, all, 0);
  change(all);
  disk.writeSync(file, all, 0);
  disk.closeSync(file);
}

test("a flipped bit among leaves that are read with one call is refused each time", () => {
  const { backend, disk } = filled(1000);
  damage(disk, (all) => void (all[all.indexOf(valueOf(160, 0, 300))] ^= 4));
  for (let time = 0; time < 2; time += 1) {
    assert.throws(() => assertBatch(backend, 105, 1), BoltError);
  }
});

test("a file whose leaves are not equally deep is refused", () => {
  const world = filled();
  world.backend.close();
  damage(world.disk, (all) => {
    const isBranch = (id: number) => pageFlags(all, id * PAGE_BYTES) === PageFlag.branch;
    const second = (id: number) => elementAt(id * PAGE_BYTES, 1);
    const childOf = (id: number) => branchChild(all, second(id));
    const ids = Array.from({ length: all.length / PAGE_BYTES }, (_, id) => id);
    const root = ids.find((id) => isBranch(id) && isBranch(childOf(id)))!;
    // A leaf takes the place of its parent.
    writeU64(all, second(root) + 8, childOf(childOf(root)));
  });
  assert.throws(() => world.open(), /leaves at different depths/u);
});

test("a batch does not look in the file for leaves that are still to be written", () => {
  const { backend, reads } = filled();
  for (let main = 4000; main < 4300; main += 1) {
    backend.appendChange({ main, sub: 0, isTombstone: false }, 300, newSpan());
  }
  backend.commit();
  assert.ok(backend.getChange(4100, 0, newSpan()));
  reads.pages = 0;
  assert.equal(assertBatch(backend, 4100, 1), CHANGE_READS_MAX);
  assert.deepEqual(reads, { parts: 0, pages: 0 });
});

test("a leaf of a few pages takes one read, and a cursor verifies it in a reused buffer", () => {
  const { clock, disk, reads, open } = newWorld();
  // The cache of values then has 64 KiB.
  const backend = open(64);
  const out = newSpan();
  const count = 60;
  let mains: number[] = [];
  // Leaves of other lengths take the places of earlier ones.
  for (const [round, bytes] of [9000, 5000, 3000, 14_000, 7000].entries()) {
    for (const main of mains) backend.deleteChange(main, 0);
    mains = Array.from({ length: count }, (_, at) => 2 + round * count + at);
    for (const main of mains) {
      backend.appendChange({ main, sub: 0, isTombstone: false }, bytes, out);
      out.bytes.set(valueOf(main, 0, bytes), out.start);
    }
    backend.commit();
    clock.runUntil(() => backend.isIdle, 10_000);
    const cursor = backend.changes();
    const buffers = new Set<ArrayBufferLike>();
    for (const main of mains) {
      assert.ok(cursor.next());
      assert.deepEqual(copyOfSpan(cursor.value), valueOf(main, 0, bytes));
      buffers.add(cursor.value.bytes.buffer);
    }
    if (bytes > PAGE_BYTES)
      assert.ok(buffers.size <= 65_536 / bytes + 1, `${buffers.size} buffers`);
    reads.pages = 0;
    for (const main of mains) assert.ok(backend.getChange(main, 0, out));
    assert.ok(reads.pages <= count, `${reads.pages} reads`);
  }

  const file = disk.openSync(PATH, { write: true });
  const content = Buffer.alloc(disk.sizeSync(file));
  disk.readSync(file, content, 0);
  const at = content.indexOf(valueOf(mains[1]!, 0, 7000).subarray(6900));
  disk.writeSync(file, new Uint8Array(4), at);
  const cursor = backend.changes();
  assert.ok(cursor.next());
  assert.throws(() => cursor.next(), BoltError);
});

test("leaves of a few pages are read into reused buffers, and never from a stale one", () => {
  const { clock, disk, open } = newWorld();
  const backend = open(64);
  const out = newSpan();
  const bytesOf = (main: number): number => [4100, 9000, 5000, 16_000][main % 4]!;
  const settle = (): void => {
    backend.commit();
    clock.runUntil(() => backend.isIdle, 10_000);
  };
  const buffers = new Set<ArrayBufferLike>();
  const count = 200;
  // Each round writes its values into the pages that the previous round has freed.
  for (let first = 2; first < 4 * count; first += count) {
    const mains = Array.from({ length: count }, (_, at) => first + at);
    for (const main of mains) {
      backend.appendChange({ main, sub: 0, isTombstone: false }, bytesOf(main), out);
      out.bytes.set(valueOf(main, 0, bytesOf(main)), out.start);
    }
    settle();
    for (const main of [...mains, ...mains]) {
      assert.ok(backend.getChange(main, 0, out));
      assert.deepEqual(copyOfSpan(out), valueOf(main, 0, bytesOf(main)));
      buffers.add(out.bytes.buffer);
    }
    for (const main of mains) backend.deleteChange(main, 0);
    settle();
  }
  assert.ok(buffers.size < count / 4, `${buffers.size} buffers`);

  // The checksum covers the overflow pages, and a damaged leaf is not cached.
  backend.appendChange({ main: 9000, sub: 0, isTombstone: false }, 7000, out);
  out.bytes.set(valueOf(9000, 0, 7000), out.start);
  settle();
  const file = disk.openSync(PATH, { write: true });
  const content = Buffer.alloc(disk.sizeSync(file));
  disk.readSync(file, content, 0);
  disk.writeSync(file, new Uint8Array(4), content.indexOf(valueOf(9000, 0, 7000).subarray(6900)));
  for (let i = 0; i < 2; i++) assert.throws(() => backend.getChange(9000, 0, out), BoltError);
});
