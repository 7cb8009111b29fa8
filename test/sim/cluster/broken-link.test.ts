// The leadership goes to the member that reaches everyone (docs/design/failover.md#broken-links).
// Each test is one trap.
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import type { Logger } from "../../../src/platform/logger.ts";
import { encodeMoveLeaderRequestToBytes } from "../../../src/proto/gen/etcdserverpb.ts";
import { VirtualSocket } from "../../../src/sim/world/stream.ts";
import { ClusterWorld, type Machine } from "./world.ts";

const WAIT_MS_MAX = 3000;
const PACKET_BYTES = 1400;

/** A cluster that m0 leads. `reasons` gets the reason of each transfer. */
function started(priorities = [0, 0, 0]) {
  const reasons: unknown[] = [];
  const logger: Logger = {
    enabled: () => true,
    with: () => logger,
    log: (_level, message, fields) => {
      if (message.startsWith("transferring leadership")) reasons.push(fields?.["reason"]);
    },
  };
  const world = new ClusterWorld(1, priorities.length, { logger });
  world.leaderPriorityOf = (name) => priorities[Number(name.slice(1))]!;
  world.start();
  const [m0, m1, m2] = world.machines as [Machine, Machine, Machine];
  m0.member!.replica.group.advanceElection(1000);
  assert.equal(world.newLeader(), m0);
  world.clock.runFor(1000);
  return { world, m0, m1, m2, reasons };
}

function assertTimelyPut(world: ClusterWorld, machine: Machine): void {
  const beganMs = world.clock.monotonicMs();
  assert.ok(world.put(machine, "k", "v".repeat(2 * PACKET_BYTES)).ok);
  const tookMs = world.clock.monotonicMs() - beganMs;
  assert.ok(tookMs <= WAIT_MS_MAX, `${tookMs} ms`);
}

function moveLeader(world: ClusterWorld, { member }: Machine): void {
  const request = encodeMoveLeaderRequestToBytes({ targetID: member!.replica.start.memberId });
  assert.ok(world.call(world.leader!, "Maintenance/MoveLeader", request).ok);
  world.clock.runFor(300);
}

/** As with TCP, a connection delivers nothing after the first packet that is always lost. */
function loseLargePackets(t: TestContext, from: string, to: string): void {
  const stuck = new WeakSet<VirtualSocket>();
  const write = Reflect.get(VirtualSocket.prototype, "write");
  t.after(() => void (VirtualSocket.prototype.write = write));
  VirtualSocket.prototype.write = function (this: VirtualSocket, bytes) {
    if (this.host === from && this.peerHost === to && bytes.length > PACKET_BYTES) stuck.add(this);
    return stuck.has(this) || write.call(this, bytes);
  };
}

const BREAKS: Record<string, (world: ClusterWorld, t: TestContext) => void> = {
  "all packets": ({ network }) => network.partition(["m0"], ["m1"]),
  "the leader's packets": ({ network }) => network.block("m0", "m1"),
  "the follower's packets": ({ network }) => network.block("m1", "m0"),
  "the leader's large packets": (_world, t) => loseLargePackets(t, "m0", "m1"),
  "the follower's large packets": (_world, t) => loseLargePackets(t, "m1", "m0"),
};

for (const [lost, begin] of Object.entries(BREAKS)) {
  test(`a link that loses ${lost} fails no write, and priority does not undo the transfer`, (t) => {
    const { world, m1, reasons } = started([2, 1, 0]);
    begin(world, t);
    assertTimelyPut(world, m1);
    world.clock.runFor(25_000);
    assert.equal(world.leader?.name, "m2");
    assert.deepEqual(reasons, ["reach"]);
  });
}

const OTHER_FAULTS: Record<string, (world: ClusterWorld, machine: Machine) => void> = {
  "is killed": (world, machine) => world.kill(machine, "kill"),
  "is frozen, and still looks connected": (world, machine) => world.stall(machine),
  "has a hung disk": (_world, { disk }) => void disk.faults.hang(),
  "has lost the other follower": ({ network }) => network.partition(["m1"], ["m2"]),
};

for (const [fault, begin] of Object.entries(OTHER_FAULTS)) {
  test(`the leader stays if a follower ${fault}`, () => {
    const { world, m0, m1, reasons } = started();
    begin(world, m1);
    assertTimelyPut(world, m0);
    world.clock.runFor(10_000);
    assert.deepEqual(reasons, []);
  });
}

test("a voter with a hung disk or another broken link is passed over", () => {
  const { world, m1, m2, reasons } = started([3, 0, 2, 1, 0]);
  m2.disk.faults.hang();
  world.network.partition(["m3"], ["m2"]);
  world.network.partition(["m0"], ["m1"]);
  assertTimelyPut(world, world.leader!);
  assertTimelyPut(world, m1);
  assert.equal(world.leader?.name, "m4");
  assert.deepEqual(reasons, ["reach"]);
});

test("a link that breaks whenever the preferred member leads causes ever fewer elections", () => {
  const { world, m0, reasons } = started([1, 0, 0]);
  for (let second = 0; second < 90; second += 1) {
    if (world.leader === m0) world.network.partition(["m0"], ["m1"]);
    else world.network.heal();
    world.clock.runFor(1000);
  }
  assert.deepEqual(reasons, ["reach", "priority", "reach", "priority", "reach"]);
});

test("a transfer on request is no failure of the former leader", () => {
  const { world, m0, m1, m2 } = started();
  for (const next of [m1, m2, m0]) moveLeader(world, next);
  world.network.partition(["m0"], ["m2"]);
  assertTimelyPut(world, m2);
});

test("a slow leader gives way after the others have handed over and restarted", () => {
  const { world, m0, m1, m2, reasons } = started();
  for (const machine of [m1, m2, m1, m2]) {
    moveLeader(world, machine);
    moveLeader(world, m0);
    world.kill(machine, "kill");
    world.start([machine]);
    world.clock.runFor(1000);
  }
  Object.assign(m0.diskMs, { min: 300, max: 300 });
  for (let count = 0; count < 70; count += 1) {
    assertTimelyPut(world, m1);
    world.clock.runFor(100);
  }
  assert.equal(reasons.at(-1), "slow-disk");
});
