// Our client and a member that cannot serve (docs/design/failover.md#redirects).
import assert from "node:assert/strict";
import { test } from "node:test";
import { Client } from "../../../src/client/index.ts";
import { NAMES, ThreeMembers } from "./three-members.ts";
import { virtualPlatform } from "../../../src/sim/world/client-platform.ts";

async function startedAndCut(...groups: string[][]): Promise<ThreeMembers> {
  const world = new ThreeMembers();
  await world.until(Promise.all(NAMES.map((name) => world.start(name))));
  world.net.partition(...groups);
  await world.pass(3000);
  return world;
}

test("writes get past a member that is cut off, once each, and later ones avoid it", async () => {
  const world = await startedAndCut(["m0"], ["m1", "m2"]);
  using client = new Client({ endpoints: NAMES, platform: virtualPlatform(world, "client") });
  await world.pass(100);
  const putAll = (timeoutMs: number) =>
    world.until(Promise.all(NAMES.map(() => client.kv.put("k", "v", { timeoutMs }))));
  await putAll(1000);
  await putAll(100);
  world.net.heal();
  await world.pass(3000);
  assert.equal((await world.until(client.kv.put("k", "v"))).header.revision, 8);
});

test("when no member serves, the error names the cause", async () => {
  const world = await startedAndCut(["m0"], ["m1"], ["m2"]);
  using client = world.connect("m0");
  const put = client.kv.put("k", "v", { timeoutMs: 5000 });
  await assert.rejects(world.until(put), /has no contact with a quorum/u);
});
