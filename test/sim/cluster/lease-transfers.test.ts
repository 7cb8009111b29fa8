/** Leadership transfers neither keep a dead client's lease alive, nor end a lease early. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../src/base/prng.ts";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import { shardedWorld } from "../shards/world.ts";
import { ClusterWorld, type Machine } from "./world.ts";

const TTL_S = 10;
const TTL_MS = 1000 * TTL_S;

function started(world = new ClusterWorld(1, 3)): ClusterWorld {
  world.start();
  world.newLeader();
  world.clock.runFor(2000);
  return world;
}

function grant(world: ClusterWorld, id: bigint): void {
  const request = pb.encodeLeaseGrantRequestToBytes({ id, ttl: TTL_S });
  assert.ok(world.call(world.newLeader(), "Lease/LeaseGrant", request).ok);
}

const lessorOf = ({ member }: Machine) => member!.replica.lessor;
const isAlive = (world: ClusterWorld, id: bigint): boolean => lessorOf(world.newLeader()).has(id);

/** Returns as soon as the next member is the primary, so before it has the old leader's report. */
function transfer(world: ClusterWorld): Machine {
  const leader = world.newLeader();
  const next = world.machines[(world.machines.indexOf(leader) + 1) % world.machines.length]!;
  leader.member!.replica.group.transferLeadership(next.member!.replica.start.memberId);
  assert.ok(world.clock.runUntil(() => lessorOf(next).isPrimary, 5000));
  return next;
}

const WORLDS = {
  plain: () => new ClusterWorld(1, 3),
  sharded: () => shardedWorld(1, { members: 3, config: { shards: 1 } }),
};

for (const [name, newWorld] of Object.entries(WORLDS)) {
  test(`a lease that nobody renews ends despite constant transfers: ${name}`, () => {
    const world = started(newWorld());
    const random = new Prng(1);
    const grantedMs = world.clock.monotonicMs();
    const ageMs = (): number => world.clock.monotonicMs() - grantedMs;
    grant(world, 1n);
    while (isAlive(world, 1n)) {
      assert.ok(ageMs() < 2 * TTL_MS, "the lease is still alive");
      transfer(world);
      world.clock.runFor(random.between(200, 2000));
    }
    assert.ok(ageMs() >= TTL_MS, `${ageMs()} ms`);
  });
}

/** A cluster whose leader has let lease 1 go without a renewal for most of its TTL. */
function withIdleLease(): ClusterWorld {
  const world = started();
  grant(world, 1n);
  transfer(world);
  world.clock.runFor(TTL_MS - 2000);
  return world;
}

test("a renewal that overtakes the old leader's report holds for its whole TTL", () => {
  const world = withIdleLease();
  assert.equal(lessorOf(transfer(world)).renew(0, 1, world.clock.monotonicMs()), TTL_S);
  world.clock.runFor(TTL_MS - 100);
  assert.ok(isAlive(world, 1n));
});

test("a new lease with the id of an idle one holds for its whole TTL", (t) => {
  const world = withIdleLease();
  const { leaseHandover } = transfer(world).member!.replica;
  const receive = t.mock.method(leaseHandover, "receive", () => {});
  const revocation = pb.encodeLeaseRevokeRequestToBytes({ id: 1n });
  world.clock.runFor(200);
  assert.ok(world.call(world.newLeader(), "Lease/LeaseRevoke", revocation).ok);
  grant(world, 1n);
  const report = receive.mock.calls[0]!.arguments;
  receive.mock.restore();
  leaseHandover.receive(...(report as unknown as Parameters<typeof leaseHandover.receive>));
  world.clock.runFor(TTL_MS - 100);
  assert.ok(isAlive(world, 1n));
});

test("a report of an earlier term does not undo a renewal since", () => {
  const world = withIdleLease();
  const first = transfer(world);
  const { term } = first.member!.replica.group;
  lessorOf(first).renew(0, 1, world.clock.monotonicMs());
  const { leaseHandover } = transfer(world).member!.replica;
  leaseHandover.receive(term, [{ id: 1n, remainingTTL: 0 }]);
  world.clock.runFor(TTL_MS - 100);
  assert.ok(isAlive(world, 1n));
});

test("a pause of all members does not count, also if a transfer follows", () => {
  const world = withIdleLease();
  for (const machine of world.machines) world.stall(machine);
  world.clock.runFor(3 * TTL_MS);
  for (const machine of world.machines) world.resume(machine);
  transfer(world);
  world.clock.runFor(2000);
  assert.ok(isAlive(world, 1n));
});

test("after a failover, an idle lease has its whole TTL, as in etcd", () => {
  const world = withIdleLease();
  const old = world.newLeader();
  const others = world.machines.filter((machine) => machine !== old);
  world.network.partition(
    [old.name],
    others.map(({ name }) => name),
  );
  assert.ok(world.clock.runUntil(() => others.some((each) => lessorOf(each).isPrimary), 10_000));
  world.network.heal();
  world.clock.runFor(TTL_MS);
  assert.ok(isAlive(world, 1n));
});

test("more idle leases than one report holds all end", () => {
  const world = started();
  const { member } = world.newLeader();
  for (let id = 1n; id <= 2500n; id++) {
    const request = pb.encodeLeaseGrantRequestToBytes({ id: -id, ttl: 100 });
    member!.call("Lease/LeaseGrant", request, () => {});
  }
  world.clock.runFor(1000);
  transfer(world);
  world.clock.runFor(5000);
  const lessor = lessorOf(transfer(world));
  world.clock.runFor(500);
  const left = [...lessor.slots()].map((slot) =>
    lessor.secondsLeft(slot, world.clock.monotonicMs()),
  );
  assert.equal(left.length, 2500);
  assert.deepEqual(new Set(left), new Set([95]));
});
