import assert from "node:assert/strict";
import { test } from "node:test";
import { virtualPlatform } from "../../../sim/world/client-platform.ts";
import { ZkWorld } from "../../../../test/sim/zookeeper/world.ts";
import { stub } from "../../../base/testing/stub.ts";
import { FULL_TIER } from "../../../base/testing/tier.ts";
import { Client } from "../../../client/index.ts";
import type { Logger } from "../../../platform/logger.ts";
import { ConsulMirror } from "./mirror.ts";
import { ConsulState } from "./state.ts";
import { RENEWALS, SESSIONS, VALUES } from "./tables.ts";

/** A mirror of one member, in virtual time. */
async function mirrorOf(world: ZkWorld) {
  const client = new Client({ endpoints: ["m0:2379"], platform: virtualPlatform(world, "agent") });
  const bugs: unknown[] = [];
  const reloads: string[] = [];
  const mirror = new ConsulMirror(
    {
      client,
      prefixes: { own: "consul/", registry: "" },
      node: "a",
      nowMs: () => world.clock.monotonicMs(),
      bytesMax: 1e6,
    },
    stub<Logger>({ log: (_level, _text, fields) => void bugs.push(fields!["error"]) }),
  );
  mirror.run((reason) => reloads.push(reason)).catch(world.fail);
  await world.until(() => mirror.problem === null);
  const has = (key: string): boolean => mirror.state.get(VALUES.dir + key) !== undefined;
  return { mirror, bugs, reloads, has, cut: () => world.net.reset("agent", "m0") };
}

test("an outage is reported as one, and a restore removes the lost keys", FULL_TIER, () => {
  const world = new ZkWorld(1, 1);
  return world.run(async () => {
    const { mirror, bugs, has } = await mirrorOf(world);
    const snapshot = await world.snapshot();
    await world.admin.kv.put("consul/kv/lost", "");
    await mirror.sync();
    assert.equal(has("lost"), true);
    world.members[0].crash("kill");
    await assert.rejects(mirror.sync(), { message: /^No cluster leader/ });
    assert.equal(has("lost"), true, "stale reads go on");
    world.restore(snapshot, null);
    await world.until(() => mirror.problem === null);
    assert.equal(has("lost"), false);
    assert.deepEqual(bugs, []);
  });
});

test("a restore without a noticed outage starts the TTLs again", () => {
  const world = new ZkWorld(1, 1);
  return world.run(async () => {
    const { mirror, has } = await mirrorOf(world);
    const snapshot = await world.snapshot();
    await world.admin.kv.put("consul/kv/lost", "");
    await mirror.sync();
    const restoredMs = world.clock.monotonicMs();
    world.members[0].crash("kill");
    world.restore(snapshot, null);
    await world.until(() => {
      assert.equal(mirror.problem, null);
      return !has("lost");
    });
    assert.ok(mirror.reachableSinceMs > restoredMs);
  });
});

test("a cut connection restarts the TTLs only if a renewal is lost", () => {
  const world = new ZkWorld(1, 1);
  return world.run(async () => {
    const { mirror, cut } = await mirrorOf(world);
    const session = { ID: "s", Node: "a", TTL: "10s", Behavior: "release", LifetimeMs: 20_000 };
    await world.admin.kv.put(`consul/${SESSIONS.dir}s`, JSON.stringify(session));
    await world.admin.kv.put(`consul/${RENEWALS.dir}s`, '""');
    await mirror.sync();
    const clocks = () => [mirror.reachableSinceMs, mirror.state.get(`${RENEWALS.dir}s`)!.seenMs];
    const before = clocks();
    for (let cuts = 0; cuts < 5; cuts++) {
      const { state } = mirror;
      cut();
      await world.until(() => mirror.state !== state);
    }
    assert.deepEqual(clocks(), before);

    // After a restore with a bump, the revision is higher, but the session lacks its renewal.
    const { state } = mirror;
    cut();
    await world.admin.kv.delete(`consul/${RENEWALS.dir}s`);
    await world.until(() => mirror.state !== state);
    assert.ok(mirror.reachableSinceMs > before[0]);
  });
});

test("a bug is reported as a bug, and not as an outage", (t) => {
  const world = new ZkWorld(1, 1);
  return world.run(async () => {
    const { mirror, bugs, reloads, has } = await mirrorOf(world);
    const bug = t.mock.method(ConsulState.prototype, "touch", () => {
      throw new TypeError("planted");
    });
    await world.admin.kv.put("consul/kv/k", "");
    await assert.rejects(mirror.sync(), { message: /^a bug in Skein \(TypeError: planted\)/ });
    assert.match(mirror.problem!, /^a bug in Skein/);
    assert.match(String(bugs[0]), /^TypeError: planted\n +at /);
    assert.deepEqual(reloads, []);
    bug.mock.restore();
    await world.until(() => mirror.problem === null);
    assert.equal(has("k"), true);
  });
});
