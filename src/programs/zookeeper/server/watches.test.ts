import assert from "node:assert/strict";
import { test } from "node:test";
import { callerOf, MachineRig } from "../testing/machine-rig.ts";
import { create } from "../testing/peer.ts";
import { VISITS_MAX, Watch, type Watcher, ZkWatches } from "./watches.ts";

test("a write visits a bounded number of watches, and no open connection misses an event", () => {
  const watches = new ZkWatches();
  const [change] = new MachineRig(create("/a")).last.changes;
  let events = 0;
  for (let at = 0; at < 1000; at++) {
    const watcher: Watcher = {
      caller: callerOf(),
      notify: () => {
        events += 1;
      },
      chargeWatch: () => true,
      evict: () => watches.removeAll(watcher),
    };
    watches.add(watcher, "/", at < 10 ? Watch.recursive : Watch.data);
  }
  const fitting = VISITS_MAX.perWrite / 1000;
  watches.fire(Array(fitting).fill(change), 1);
  assert.equal(watches.count, 1000);
  assert.equal(events, 10 * fitting);
  watches.fire(Array(fitting + 2).fill(change), 2);
  assert.equal(watches.count, 8);
  assert.equal(events, 20 * fitting + 16);
});
