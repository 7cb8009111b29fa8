import assert from "node:assert/strict";
import { test } from "node:test";
import { SimZkClient } from "./client.ts";
import { ZkWorld } from "./world.ts";

test("a session outlasts a member that runs on an empty directory for a while", () => {
  const world = new ZkWorld(1, 1);
  const [member] = world.members;
  const [instance] = world.instances;
  return world.run(async () => {
    const empty = member.disk.fork("kill", { clock: world.clock, seed: 1 });
    empty.removeTreeSync("data");
    instance.start();
    const client = new SimZkClient(world, "client", 30_000, [instance.name]);
    await world.until(() => client.isConnected);
    const { session } = client;
    member.crash("kill");
    const right = member.disk.fork("kill", { clock: world.clock, seed: 1 });
    member.replaceDisk(empty);
    member.start();
    await world.until(() => !client.isConnected);
    await world.sleep(2000);
    member.crash("kill");
    member.replaceDisk(right);
    member.start();
    await world.until(() => client.isConnected);
    assert.equal(client.session, session);
  });
});
