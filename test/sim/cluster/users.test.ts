import assert from "node:assert/strict";
import { test } from "node:test";
import { ClusterWorld } from "./world.ts";

test("a member without a majority tells nothing about users and roles", () => {
  const world = new ClusterWorld(81, 3);
  world.start();
  const leader = world.newLeader();
  const ask = (method: string): boolean =>
    world.call(leader, `etcdserverpb.Auth/${method}`, new Uint8Array(0)).ok;
  const methods = ["AuthStatus", "UserList", "RoleList"];
  assert.deepEqual(methods.map(ask), [true, true, true]);
  for (const machine of world.machines) if (machine !== leader) world.kill(machine, "kill");
  assert.deepEqual(methods.map(ask), [false, false, false]);
});
