import assert from "node:assert/strict";
import { test } from "node:test";
import { newSpan } from "../../base/span.ts";
import { utf8 } from "../../base/testing/bytes.ts";
import { openStore } from "../../state/mvcc/store/kv-store.ts";
import { WatchHub } from "../../state/mvcc/watch/hub.ts";
import type { Delivery, Watcher } from "../../state/mvcc/watch/watcher.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { openMemoryBackend } from "../../storage/testing/memory/memory-backend.ts";
import { prefixOf } from "./key-names.ts";
import { LocalLockStore } from "./lock-store.ts";
import { WaitQueue } from "./wait-queue.ts";

test("a waiter is notified even if the watcher of the oldest key was compacted", () => {
  const store = openStore({ backend: openMemoryBackend(), hashSeed: 1 });
  const change = (key: string, isPut: boolean): void => {
    store.begin();
    if (isPut) store.put(newSpan(utf8(key)), newSpan(), 0n);
    else store.delete(newSpan(utf8(key)));
    store.end();
  };
  let watcher: Watcher | null = null;
  class Hub extends WatchHub {
    override add(one: Watcher): void {
      watcher = one;
    }
    override remove(): void {
      watcher = null;
    }
  }
  const hub = new Hub({ store, hashSeed: 1, onWork: () => {} });
  let isAwake = false;
  const onWork = (): void => {
    isAwake = true;
  };
  const queue = new WaitQueue(
    { store, hub, lockStore: new LocalLockStore(store, new VirtualClock()), onWork },
    prefixOf(utf8("l")),
  );
  const work = (): void => {
    while (isAwake) isAwake = !queue.step();
  };
  change("l/1", true);
  change("l/2", true);
  let isFirst = false;
  const first = (): void => {
    isFirst = true;
  };
  queue.wait({ from: store.currentRevision, place: -1, queue: null, first });
  work();
  const lost = watcher as Watcher | null;
  watcher = null;
  lost?.owner.compacted(lost, 1);
  work();
  change("l/1", false);
  const next = watcher as Watcher | null;
  next?.owner.deliver(next, {} as Delivery);
  work();
  assert.ok(isFirst);
});
