// Readers of a store on a slow disk give up at random reads, while writes, compactions and
// defragmentations move and reuse its pages. A store in memory gives the expected answers.
import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteWriter } from "../../../base/byte-writer.ts";
import { Prng } from "../../../base/prng.ts";
import { inOneGo, type Sliced } from "../../../base/sliced.ts";
import { newSpan } from "../../../base/span.ts";
import { utf8 } from "../../../base/testing/bytes.ts";
import { sized } from "../../../base/testing/tier.ts";
import { DiskWait, retrying } from "../../../platform/disk-reads.ts";
import { createRangeRequest } from "../../../proto/gen/etcdserverpb.ts";
import { VirtualClock } from "../../../sim/world/clock.ts";
import { VirtualDisk } from "../../../sim/world/disk.ts";
import { openBolt } from "../../../storage/bolt/tree/bolt-backend.ts";
import { openMemoryBackend } from "../../../storage/testing/memory/memory-backend.ts";
import { RangeReader } from "../../kv/range/range-reader.ts";
import { EventScan } from "../watch/event-scan.ts";
import { WatchFlag } from "../watch/watcher.ts";
import { openStore } from "./kv-store.ts";
import type { KvStore, ReadView } from "./store.ts";

type Reader = (store: KvStore, prng: Prng, revision: number, oldest: number) => Sliced<unknown>;

const READERS: readonly Reader[] = [
  function* range(store, prng, revision) {
    const out = new ByteWriter();
    const request = {
      ...createRangeRequest(),
      key: utf8(`k${prng.below(10)}`),
      rangeEnd: utf8(prng.chance(0.1) ? "" : "l"),
      keysOnly: prng.chance(0.4),
      limit: prng.below(3) * 20,
      sortTarget: prng.chance(0.2) ? 4 : 0,
    };
    assert.ok(yield* new RangeReader(store).writeInSteps(request, revision, out));
    return out.bytes.slice(0, out.length);
  },
  function* events(store, _prng, last, oldest) {
    const spec = { key: utf8("k3"), end: utf8("k7"), flags: WatchFlag.prevKv };
    const scan = new EventScan(store, spec, { first: oldest + 1, last, prevFrom: oldest });
    const found: Uint8Array[] = [];
    for (let state; (state = yield* retrying(() => scan.next())) !== "end";) {
      if (state === "paused") continue;
      const into = new Uint8Array(scan.size());
      scan.copyPart(0, { into, at: 0, maxBytes: into.length });
      found.push(into);
    }
    return found;
  },
  function* hash(store, _prng, revision) {
    const task = yield* retrying(() => store.newHash(revision, 0));
    while (!(yield* retrying(() => task.step(200, 0)))) yield;
    return task.hash;
  },
];

function write(stores: readonly KvStore[], prng: Prng): void {
  const key = newSpan(utf8(`k${prng.below(150)}`));
  const value = new Uint8Array(prng.below(prng.chance(0.2) ? 9000 : 900)).fill(prng.below(256));
  const isDelete = prng.chance(0.2);
  const lease = BigInt(prng.below(2));
  for (const store of stores) {
    store.begin();
    if (isDelete) store.delete(key);
    else store.put(key, newSpan(value), lease);
    store.end();
  }
}

function* checking(store: KvStore, model: KvStore, seed: number): Sliced<void> {
  const reader = READERS[seed % READERS.length]!;
  // The start of a hash can wait, and its revision must be chosen after that.
  if (reader.name === "hash")
    yield* retrying(() => store.newHash(store.currentRevision, 0).close());
  const revision = store.currentRevision;
  const oldest = Math.max(1, store.compactRevision);
  const view = store.openView(oldest, 0) as ReadView;
  const expected = inOneGo(reader(model, new Prng(seed), revision, oldest));
  const steps = reader(store, new Prng(seed), revision, oldest);
  // The first step of a hash must see the same compact revision as the model did.
  if (reader.name !== "hash" || store.finishedCompactRevision < store.compactRevision) {
    assert.deepEqual(yield* steps, expected, reader.name);
  }
  view.close();
}

function compacting(store: KvStore, model: KvStore): Sliced<void> {
  const revision = store.currentRevision - 20;
  if (revision > store.compactRevision + 100)
    for (const each of [store, model]) each.compact(revision);
  return removing(store, model, revision);
}

function* removing(store: KvStore, model: KvStore, revision: number): Sliced<void> {
  while (model.compactStep(1000) !== "idle");
  while ((yield* retrying(() => store.compactStep(100))) !== "idle") yield;
  assert.deepEqual(store.compactedHash(revision), model.compactedHash(revision));
  assert.equal(store.removedChanges, model.removedChanges);
}

for (let seed = 1; seed <= sized({ quick: 1, full: 3 }); seed += 1) {
  test(`reads that give up have the answers of reads that do not (seed ${seed})`, () => {
    const prng = new Prng(seed);
    const clock = new VirtualClock();
    const disk = new VirtualDisk({ clock, seed });
    const open = () =>
      openBolt({ disk, path: "/db", onFailure: assert.ifError, frameBytesMax: 16_384 });
    const backend = open();
    const store = openStore({ backend, hashSeed: 1 });
    const model = openStore({ backend: openMemoryBackend(), hashSeed: 1 });
    function* defragmenting(): Sliced<void> {
      const work = backend.newDefragmentation();
      while ((yield* retrying(() => work.step(() => false))) !== "done") yield;
    }
    const check = () => checking(store, model, prng.uint32());
    const starts = [check, check, () => compacting(store, model), defragmenting];
    const running = starts.map((start) => start());
    let waits = 0;
    for (let round = 0; round < 800; round += 1) {
      write([store, model], prng);
      if (prng.chance(0.3)) disk.cache.drop();
      for (const [at, work] of running.entries()) {
        const next = disk.reads.step(work);
        if (next instanceof DiskWait) waits += 1;
        else if (next.done === true) running[at] = starts[at]!();
      }
      if (prng.chance(0.3) && backend.prepareCommit!()) backend.commit();
      clock.runFor(1);
    }
    assert.ok(waits > 500 && store.compactedHashes().length > 1, `${waits} waits`);
    for (const change of [() => store.begin(), () => store.compact(1), () => backend.commit()]) {
      assert.throws(() => disk.reads.attempt<unknown>(change), /inside an attempt/u);
    }
    // Opening the file checks its trees, and counts the pages that they use.
    backend.commit();
    clock.runFor(1);
    const { sizeInUseBytes } = backend;
    backend.close();
    assert.equal(open().sizeInUseBytes, sizeInUseBytes);
  });
}
