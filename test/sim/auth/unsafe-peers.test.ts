/** With authentication, an etcd whose permission checks differ acknowledges no user's write. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { type Machine, putBytes } from "../cluster/world.ts";
import { AuthWorld } from "./world.ts";

/** Makes the other members take `etcds` for members that run etcd, in these versions. */
function disguise(t: TestContext, world: AuthWorld, etcds: Map<Machine, string>): void {
  const versions = new Map(
    [...etcds].map(([{ member }, text]) => [member!.replica.start.memberId, text]),
  );
  for (const machine of world.machines.filter((each) => !etcds.has(each))) {
    t.mock.method(machine.member!.transport, "etcdVersionOf", (id: bigint) => versions.get(id));
  }
  world.clock.runFor(6000);
}

function leaderFirst(world: AuthWorld): [Machine, Machine, Machine] {
  const leader = world.newLeader();
  return [leader, ...world.machines.filter((each) => each !== leader)] as [
    Machine,
    Machine,
    Machine,
  ];
}

test("a majority of Skein members takes the leadership and users' writes from it", (t) => {
  const world = new AuthWorld(1, 3);
  const [etcd, a, b] = leaderFirst(world);
  const user = world.newUser("app");
  const root = world.login("root");
  const write = putBytes("app/k", "v");
  assert.equal(user.at(etcd).call("Put", write), "ok");
  disguise(t, world, new Map([[etcd, "3.5.17"]]));
  assert.notEqual(world.newLeader(), etcd);
  assert.match(user.at(etcd).call("Put", write), /timed out/u);
  assert.equal(root.at(etcd).call("Put", write), "ok");
  assert.equal(user.at(a).call("Put", write), "ok");
  world.kill(b, "kill");
  world.clock.runFor(6000);
  assert.equal(user.at(a).call("Put", write), "ok", "it still counts for the quorum");
  assert.deepEqual(world.fatal, []);
});

test("a Skein member stops if such members are a quorum without it", (t) => {
  const world = new AuthWorld(1, 3);
  const [a, b] = leaderFirst(world);
  disguise(
    t,
    world,
    new Map([
      [a, "3.6.15"],
      [b, "3.5.17"],
    ]),
  );
  assert.match(world.fatal[0]!.message, /checks permissions differently/u);
});

test("a Skein member that is no majority follows it, unless that has a quorum of its own", (t) => {
  const world = new AuthWorld(1, 3);
  const [old, patched, skein] = leaderFirst(world);
  disguise(
    t,
    world,
    new Map([
      [old, "3.5.17"],
      [patched, "3.5.35"],
    ]),
  );
  assert.equal(world.login("root").at(skein).call("Put", putBytes("k", "v")), "ok");
  assert.deepEqual(world.fatal, []);
});
