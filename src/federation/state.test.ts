import assert from "node:assert/strict";
import { test } from "node:test";
import { inOneGo } from "../base/sliced.ts";
import { createInternalAuthenticateRequest } from "../proto/gen/etcdserverpb.ts";
import { createFence, createSite } from "../proto/gen/federationpb.ts";
import { EntryType } from "../raft/types.ts";
import { readEntry, writeEntry } from "../storage/schema/entry.ts";
import { chunkPlace, hasLeftLineage, readLeft, writeLeft } from "./records.ts";
import { isEnd, REVISION_BUMP } from "./state.ts";
import {
  controlOf,
  EAST,
  entryOf,
  federation,
  LINEAGE,
  mode,
  NORTH,
  putOf,
  siteOf,
  synchronous,
  TestSite,
  WEST,
} from "./testing/test-site.ts";

const LOGIN = entryOf({ case: "authenticate", value: createInternalAuthenticateRequest() });
const LOST = { ...createFence(), reason: "lost", lineage: 5 };

function chunk(site: TestSite, seed: number, index: number): void {
  site.control({ case: "chunk", value: { seed, index, data: Uint8Array.of(seed) } });
}

/** The seed that each of the first three stored chunks belongs to. */
function chunksOf({ backend }: TestSite): number[] {
  return [0, 1, 2].flatMap((index) => readEntry(backend, chunkPlace(index))?.[0] ?? []);
}

test("outside a federation requests apply, and control entries have no effect", () => {
  const site = new TestSite(EAST);
  site.put("a");
  site.control({ case: "fence", value: LOST });
  site.init({ site: undefined, lineage: LINEAGE });
  site.restart();
  const { stored, isPrimary, isBlocked, awaitsRejoin, appliedSequence } = site.state;
  assert.deepEqual(site.applied, ["a"]);
  assert.equal(stored, null);
  assert.equal(appliedSequence, 0);
  assert.ok(!isPrimary && !isBlocked && !awaitsRejoin);
});

test("a standby applies the primary's requests in order, and none from its own log", () => {
  const { east, west } = federation();
  east.put("a");
  east.append(LOGIN);
  east.log.push({ type: EntryType.confChange, index: 6, term: 1, data: putOf("member") });
  east.control({ case: "forwarded", value: { requests: [putOf("b"), putOf("c")] } });
  east.progress(WEST);
  west.put("own");
  west.mirror(east);
  west.append(LOGIN);
  assert.equal(east.applied.join(), "a,local,b,c");
  assert.equal(west.applied.join(), "a,b,c,local");
  assert.deepEqual(west.shared, east.shared);
  assert.match(west.events.join(), /refused own,applying a,.*progress of 2,changed$/u);
  assert.equal(east.state.appliedSequence, 5);
  assert.deepEqual(west.stored.cursor, east.position);
});

test("a batch counts only at the cursor of a seeded standby", () => {
  const { east, west } = federation();
  const cursor = west.stored.cursor!;
  east.put("a", "b");
  for (const other of [{ index: 2 }, { index: 4 }, { clusterId: 9n }])
    west.mirror(east, { ...cursor, ...other });
  const unseeded = new TestSite(NORTH);
  unseeded.init();
  unseeded.mirror(east);
  assert.deepEqual(west.applied, []);
  assert.deepEqual(unseeded.applied, []);
  assert.deepEqual(west.stored.cursor, cursor);
});

test("a control entry of another epoch has no effect", () => {
  const { east } = federation();
  for (const epoch of [0, 2]) {
    east.control({ case: "forwarded", value: { requests: [putOf("a")] } }, epoch);
    east.control({ case: "fence", value: LOST }, epoch);
  }
  assert.deepEqual(east.applied, []);
  assert.equal(east.stored.fence, undefined);
  assert.throws(() => east.append(controlOf(1, undefined)), /newer version/u);
});

test("queued requests outlast restarts, and each is applied once when it is released", () => {
  const { east } = synchronous();
  const keys = Array.from({ length: 20 }, (_, at) => `k${at}`);
  east.put(...keys.slice(0, 15));
  for (let count = 1; count <= keys.length; count += 1) {
    east.put(...keys.slice(14 + count, 15 + count));
    if (count % 3 === 0) east.restart();
    if (count % 4 === 0) east.state.save();
    assert.ok(east.state.queue.bytes > 128 * east.state.queue.size);
    east.progress(WEST, 3 + count);
    assert.deepEqual(east.applied, keys.slice(0, count));
    assert.equal(east.state.appliedSequence, 3 + count);
  }
  assert.equal(east.state.queue.bytes, 0);
  east.restart();
  assert.equal(east.state.queue.size, 0);
});

test("an entry that is applied again after a commit in its middle only does the rest", () => {
  for (let steps = 1; steps <= 6; steps += 1) {
    const { east } = federation();
    const data = controlOf(1, {
      case: "forwarded",
      value: { requests: ["a", "b", "c"].map(putOf) },
    });
    east.log.push({ type: EntryType.normal, index: 4, term: 1, data });
    const work = east.applying();
    for (let step = 0; step < steps; step += 1) {
      east.state.save();
      work.next();
    }
    east.restart();
    inOneGo(east.applying());
    assert.equal(east.applied.join(), "a,b,c");
    assert.equal(east.shared.sequence, 5);
  }
});

test("no cluster accepts a request after the end of the epoch", () => {
  const { east, west } = federation();
  east.end(WEST);
  east.put("late");
  west.mirror(east);
  assert.deepEqual(east.applied, []);
  assert.deepEqual(west.applied, []);
  assert.equal(east.state.isPrimary, false);
  assert.equal(west.shared.successor, WEST);
  assert.equal(east.events.at(-1), "refused late");
  assert.deepEqual(east.log.map(isEnd), [false, false, false, true, false]);
  assert.ok(!isEnd({ ...east.log[3]!, type: EntryType.confChange }));
});

test("a promotion applies the queue, and unless it is lossless bumps once for each epoch", () => {
  for (const [number, lossless, bumps] of [
    [2, true, 0],
    [2, false, 1],
    [4, false, 3],
  ] as const) {
    const { east, west } = synchronous();
    east.put("queued");
    west.mirror(east);
    west.promote({ number, lossless });
    assert.deepEqual(west.applied, ["queued"]);
    assert.equal(west.revision, 2 + bumps * REVISION_BUMP);
    assert.equal(west.events.includes("bump"), !lossless);
    assert.ok(west.state.isPrimary && west.events.includes("leases restart"));
    assert.partialDeepStrictEqual(west.state.epoch, { revision: 2, start: west.position });
  }
});

test("an epoch number must rise, and the revision must stay exact", () => {
  for (const [number, expected] of [
    [0, false],
    [1, false],
    [65_536, true],
    [65_537, false],
  ] as const) {
    const { west } = federation();
    west.promote({ number });
    assert.equal(west.state.isPrimary, expected, String(number));
  }
});

test("a cluster follows a promotion only from its exact starting point", () => {
  const { east, west, north } = federation();
  east.put("tail");
  west.promote();
  const value = west.state.epoch!;
  north.control({ case: "fence", value: LOST });
  north.control({ case: "begin", value: { ...value, start: undefined } });
  assert.equal(north.state.epoch!.number, 1);
  for (const site of [east, north]) site.control({ case: "begin", value });
  assert.equal(east.state.epoch!.number, 1);
  assert.equal(east.shared.ended, false);
  west.put("new");
  north.mirror(west);
  assert.deepEqual(north.shared, west.shared);
  assert.equal(north.revision, west.revision);
  assert.equal(north.stored.fence, undefined);
  assert.equal(hasLeftLineage(north.backend, 5), false);
});

test("a standby takes no entry of the next epoch when the primary promotes itself", () => {
  const { east, west } = federation();
  east.control({ case: "fence", value: LOST });
  east.control({ case: "fence", value: createFence() });
  east.promote();
  east.put("a");
  west.mirror(east);
  assert.deepEqual(west.applied, []);
  assert.equal(west.shared.ended, true);
  assert.equal(west.stored.fence, undefined);
  assert.ok(east.stored.fence === undefined && hasLeftLineage(east.backend, 5));
});

test("a cluster with data becomes a standby only behind a fence, which a rejoin keeps", () => {
  for (const hasData of [true, false]) {
    const site = new TestSite(EAST);
    if (hasData) {
      site.put("own");
      site.init();
      assert.equal(site.state.stored, null);
    }
    site.init({ fence: LOST });
    site.restart();
    assert.ok(site.state.awaitsRejoin);
    site.control({ case: "hints", value: siteOf(WEST) });
    assert.deepEqual(site.stored.fence, hasData ? { ...LOST, isRejoining: true } : undefined);
    assert.equal(site.state.awaitsRejoin, false);
    assert.deepEqual(site.stored.hints, siteOf(WEST).urls);
  }
  const { east } = federation();
  east.control({ case: "fence", value: LOST });
  east.control({ case: "hints", value: createSite() });
  assert.deepEqual(east.stored.fence, LOST);
  assert.equal(east.state.awaitsRejoin, false);
});

test("only a cluster without a federation's data can begin a new one, under its own id", () => {
  const site = new TestSite(EAST);
  site.put("own");
  site.init({ fence: LOST });
  chunk(site, 1, 0);
  site.init();
  site.init({ site: siteOf(WEST), lineage: 8 });
  assert.equal(site.state.shared, undefined);
  assert.deepEqual(site.stored.fence, LOST);
  site.init({ lineage: 8, ttlMinSeconds: 2 });
  site.init({ lineage: 9 });
  assert.partialDeepStrictEqual(site.shared, {
    lineage: 8,
    sites: [site.site],
    epochs: [{ ttlMinSeconds: 2 }],
  });
  assert.equal(site.state.isPrimary, true);
  assert.equal(site.stored.fence, undefined);
  assert.deepEqual(chunksOf(site), []);
  assert.equal(hasLeftLineage(site.backend, 5), true);
  assert.equal(hasLeftLineage(site.backend, 8), false);
});

test("a seed is complete only with all its chunks in order, and never at a primary", () => {
  const { east, west } = federation();
  const completes = (id: number, chunks: number): boolean => {
    west.control({ case: "seed", value: { id, chunks, position: east.position } });
    return west.state.isBlocked;
  };
  chunk(west, 1, 1);
  assert.ok(!completes(1, 0));
  for (const index of [0, 1, 2]) chunk(west, 1, index);
  for (const [seed, index] of [
    [2, 0],
    [1, 1],
    [2, 2],
    [2, 1],
    [2, 1],
  ])
    chunk(west, seed!, index!);
  assert.deepEqual(chunksOf(west), [2, 2]);
  assert.equal(completes(1, 2), false);
  assert.equal(completes(2, 1), false);
  assert.equal(completes(2, 3), false);
  assert.equal(completes(2, 2), true);
  west.restart();
  west.state.rejectSeed();
  west.restart();
  assert.ok(!west.state.isBlocked);
  west.promote();
  chunk(west, 3, 0);
  assert.deepEqual(chunksOf(west), []);
  assert.equal(west.stored.seed, undefined);
});

test("leaving erases the federation's records, and keeps the mark of that very cluster", () => {
  const { east } = federation();
  const version = { bucket: "cluster", key: "clusterVersion" } as const;
  for (const place of [version, chunkPlace(0)]) writeEntry(east.backend, place, "3.7.0");
  east.control(mode("west"));
  east.put("queued");
  east.state.save();
  assert.ok(!readLeft(east.backend, 26n));
  writeLeft(east.backend, 26n);
  east.state.erase();
  east.restart();
  assert.equal(east.state.stored, null);
  assert.deepEqual(chunksOf(east), []);
  assert.notEqual(readEntry(east.backend, version), null);
  east.init({ lineage: 8 });
  east.restart();
  assert.equal(east.state.queue.size, 0);
  assert.equal(readLeft(east.backend, 26n), true);
  assert.equal(readLeft(east.backend, 2n), false);
});
