import assert from "node:assert/strict";
import { test } from "node:test";
import { newSpan } from "../../../base/span.ts";
import { utf8 } from "../../../base/testing/bytes.ts";
import { DiskWait } from "../../../platform/disk-reads.ts";
import { VirtualClock } from "../../../sim/world/clock.ts";
import { openMemoryBackend } from "../../../storage/testing/memory/memory-backend.ts";
import { openStore } from "../store/kv-store.ts";
import type { KvStore } from "../store/store.ts";
import { GROUPS_PER_LANE_MAX, NEAR_REVISIONS } from "./catch-up.ts";
import { SHARED_WAIT_MS, WatchHub } from "./hub.ts";
import { type Delivery, WatchFlag, Watcher, type WatchOwner } from "./watcher.ts";

/** What watchers were given. */
class Reader implements WatchOwner {
  liveWatchers = 0;
  readonly revisions = new Map<Watcher, number>();
  deliveries = 0;
  notHeld = 0;

  deliver(watcher: Watcher, { body, last }: Delivery): boolean {
    this.revisions.set(watcher, last);
    this.deliveries += 1;
    if (body === null) this.notHeld += 1;
    return true;
  }

  compacted(): void {
    assert.fail("nothing was compacted");
  }
}

function newWorld(clock = new VirtualClock()): {
  store: KvStore;
  hub: WatchHub;
  put: (key: string, value: string) => void;
} {
  const backend = openMemoryBackend();
  const store = openStore({ backend, hashSeed: 1, onPublish: () => hub.published(0) });
  const hub = new WatchHub({ store, clock, hashSeed: 1, onWork: () => {} });
  const put = (key: string, value: string): void => {
    store.begin();
    store.put(newSpan(utf8(key)), newSpan(utf8(value)), 0n);
    store.end();
  };
  return { store, hub, put };
}

test("a watcher that is slightly behind does not wait for a long replay", () => {
  const { store, hub, put } = newWorld();
  for (let i = 0; i < 30_000; i += 1) put("k", "v");
  const reader = new Reader();
  const spec = { key: utf8("k"), end: null, flags: 0 };
  const far = new Watcher(reader, spec);
  hub.add(far, 2);
  for (let i = 0; i < 20; i += 1) hub.stepOthers(0);
  const near = new Watcher(reader, { ...spec, flags: WatchFlag.noDelete });
  hub.add(near, store.currentRevision - 10);
  let steps = 0;
  while (!reader.revisions.has(near)) {
    hub.stepOthers(0);
    steps += 1;
    assert.ok(steps < 200, "it waits");
  }
  assert.ok(reader.revisions.get(far)! < 20_000);
});

test("the time that live watchers leave goes to those slightly behind, not to long replays", () => {
  const { store, hub, put } = newWorld();
  for (let i = 0; i < NEAR_REVISIONS + 2; i += 1) put("k", "v");
  const spec = { key: utf8("k"), end: null, flags: 0 };
  const far = new Watcher(new Reader(), spec);
  const near = new Watcher(new Reader(), spec);
  hub.add(far, 2);
  hub.add(near, store.currentRevision - 10);
  hub.stepOthers(0);
  while (hub.stepLive(0));
  assert.equal(far.state, "waiting");
  assert.equal(near.state, "live");
});

test("a revision that is too large to copy for each reader is a delivery of its own", () => {
  const { hub, put } = newWorld();
  for (const bytes of [1, 1, 200_000, 1, 1]) put("k", "v".repeat(bytes));
  const reader = new Reader();
  hub.add(new Watcher(reader, { key: utf8("k"), end: null, flags: 0 }), 2);
  while (hub.stepOthers(0));
  assert.equal(reader.deliveries, 3);
  assert.equal(reader.notHeld, 1);
});

test("events of one revision for many watchers are held up to 4 MiB in all", () => {
  const { store, hub, put } = newWorld();
  const reader = new Reader();
  for (let i = 0; i < 400; i += 1) {
    put(`k${i}`, "v".repeat(100_000));
    const spec = { key: utf8(`k${i}`), end: null, flags: WatchFlag.prevKv };
    hub.add(new Watcher(reader, spec), store.currentRevision + 1);
    while (hub.stepLive(0) || hub.stepOthers(0));
  }
  store.begin();
  store.deleteRange({ key: newSpan(utf8("k")), end: newSpan(utf8("l")) }, 1000);
  store.end();
  let valuesRead = 0;
  const readKeyValue = store.readKeyValue.bind(store);
  store.readKeyValue = (state, out) => {
    valuesRead += 1;
    return readKeyValue(state, out);
  };
  for (let isBusy = true; isBusy;) {
    const { deliveries, notHeld } = reader;
    valuesRead = 0;
    isBusy = hub.stepLive(0);
    assert.ok(valuesRead <= 2, `a step read ${valuesRead} × 100 kB`);
    const held = reader.deliveries - deliveries - (reader.notHeld - notHeld);
    assert.ok(held <= 6, `a step copied ${held} × 100 kB`);
    assert.ok(reader.notHeld - notHeld <= 2, "a step began many large deliveries");
  }
  assert.equal(reader.deliveries, 400, "nobody is forgotten");
  assert.equal(reader.notHeld, 400 - Math.floor((4 * 1024 * 1024) / 100_020));
});

test("a prev_kv on a stalled disk delays other watchers only briefly, and no event is lost", () => {
  const clock = new VirtualClock();
  const wait = new DiskWait();
  const reader = new Reader();
  const { store, hub, put } = newWorld(clock);
  const readKeyValue = store.readKeyValue.bind(store);
  store.readKeyValue = (state, out) => {
    store.reads.waitFor(wait);
    return readKeyValue(state, out);
  };
  const watch = (key: string, flags: number, from = store.currentRevision + 1): Watcher => {
    const watcher = new Watcher(reader, { key: utf8(key), end: null, flags });
    hub.add(watcher, from);
    return watcher;
  };
  const hasAllAfter = (ms: number, watcher: Watcher): boolean => {
    clock.runFor(ms);
    while (hub.stepLive(0) || hub.stepOthers(0));
    return reader.revisions.get(watcher) === store.currentRevision;
  };
  for (let count = 1; count <= GROUPS_PER_LANE_MAX; count += 1) {
    const key = `k${count}`;
    put(key, "old");
    const cold = watch(key, WatchFlag.prevKv);
    const plain = watch(key, 0);
    put(key, "new");
    const seen = [0, SHARED_WAIT_MS - 1, 1].map((ms) => hasAllAfter(ms, plain));
    assert.deepEqual(seen, [false, false, true]);
    assert.equal(cold.state, "behind");
    put(`later${count}`, "");
    const resumed = watch(`later${count}`, 0, store.currentRevision);
    assert.equal(hasAllAfter(0, resumed), count < GROUPS_PER_LANE_MAX);
  }
  wait.end();
  while (hub.stepLive(0) || hub.stepOthers(0));
  const counts = [reader.revisions.size, reader.deliveries, reader.liveWatchers];
  assert.deepEqual(counts, [hub.watchers, hub.watchers, hub.watchers]);
});
