/** One member's disk completes nothing, and reports no error. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { DISK_STALLED_MS } from "../../../src/platform/disk.ts";
import { probe } from "../probe.ts";
import { shardedWorld } from "../shards/world.ts";
import { ClusterWorld, type Machine, putBytes } from "./world.ts";

const CONFIG = { snapshotCatchupEntries: 2, snapshotCount: 10 };
const WORLDS: Record<string, (seed: number) => ClusterWorld> = {
  "a lone member": (seed) => new ClusterWorld(seed, 1, { config: CONFIG }),
  "three members": (seed) => new ClusterWorld(seed, 3, { config: CONFIG }),
  shards: (seed) => shardedWorld(seed, { members: 3, config: { ...CONFIG, shards: 4 } }),
};

function answerOf(world: ClusterWorld, { member }: Machine, target: string): string {
  let answer = "";
  probe(member!, target, (text) => (answer = text));
  assert.ok(world.clock.runUntil(() => answer !== "", 15_000));
  return answer;
}

/** Sends a put to every member five times a second, without waiting for the answers. */
function writeFor(world: ClusterWorld, ms: number): void {
  for (let at = 0; at < ms; at += 200) {
    for (const { member } of world.machines) {
      member!.call("Put", putBytes(`k${at % 3000}`, "x".repeat(2000)), () => {});
    }
    world.clock.runFor(200);
  }
}

/** True if the member accepts puts to keys of every shard. */
function acceptsWrites(world: ClusterWorld, machine: Machine): boolean {
  return Array.from("abcdefghijklmnop").every((key) => world.put(machine, key, "v").ok);
}

for (const [name, newWorld] of Object.entries(WORLDS)) {
  for (const role of name === "a lone member" ? ["leader"] : ["leader", "follower"]) {
    test(`${name}: a ${role} with a hung disk says so, stops nobody else, and recovers`, () => {
      const world = newWorld(5);
      world.tuning = { ...world.tuning, walSegmentBytes: 64 * 1024 };
      world.start();
      world.newLeader();
      writeFor(world, 4000);
      const hung = world.machines.find((each) => (each === world.leader) === (role === "leader"))!;
      const { faults } = hung.disk;
      const endHang = faults.hang();
      // Until an operation is this old, the member cannot tell a hang from a slow disk.
      writeFor(world, DISK_STALLED_MS + 200);
      faults.blockedCalls.length = 0;
      hung.member!.call("Maintenance/Defragment", new Uint8Array(0), () => {});
      writeFor(world, 9000);
      // A new leader looks again at what each follower needs, and may send it a Raft snapshot.
      for (const other of world.machines.filter((each) => each !== hung)) {
        assert.ok(acceptsWrites(world, other));
        world.kill(other, "kill");
        world.start([other]);
        world.clock.runFor(8000);
      }

      for (const machine of world.machines) {
        assert.match(answerOf(world, machine, "/livez"), /^200/u);
        const expected = machine === hung ? /^503.*DISK_HUNG/u : /^200/u;
        assert.match(answerOf(world, machine, "/health"), expected);
        // Only a member of a plain cluster can serve without its disk.
        assert.equal(acceptsWrites(world, machine), machine !== hung || name === "three members");
      }
      assert.deepEqual([...new Set(faults.blockedCalls)], []);

      endHang();
      world.clock.runFor(8000);
      assert.match(answerOf(world, hung, "/health"), /^200/u);
      assert.ok(acceptsWrites(world, hung));
      assert.deepEqual(world.fatal, []);
    });
  }
}

test("a lone member completes the writes that arrive during a hang, as etcd does", () => {
  const world = WORLDS["a lone member"]!(5);
  world.start();
  const machine = world.newLeader();
  const endHang = machine.disk.faults.hang();
  writeFor(world, 8000);
  const outcomes: boolean[] = [];
  machine.member!.call("Put", putBytes("late", "v"), ({ ok }) => outcomes.push(ok));
  world.clock.runFor(3000);
  endHang();
  world.clock.runFor(1000);
  assert.deepEqual(outcomes, [true]);
});

test("a leader whose database hangs beside a working WAL hands over, and goes on serving", () => {
  const world = WORLDS["three members"]!(5);
  world.start();
  const hung = world.newLeader();
  writeFor(world, 1000);
  hung.disk.faults.syncDelayMs.data = 60_000;
  writeFor(world, 9000);
  assert.notEqual(world.leader, hung);
  assert.match(answerOf(world, hung, "/health"), /^503.*DISK_HUNG/u);
  assert.match(answerOf(world, hung, "/readyz"), /^200/u);
  assert.ok(acceptsWrites(world, hung));
  assert.ok(acceptsWrites(world, world.leader!));
});

test("a new term makes no blocking call on an idle disk that has just begun to hang", () => {
  const world = WORLDS["three members"]!(5);
  world.start();
  const old = world.newLeader();
  world.clock.runFor(3000);
  world.kill(old, "kill");
  const leader = world.newLeader(old);
  assert.ok(world.put(leader, "k", "v").ok);
  leader.disk.faults.hang();
  world.clock.runFor(3000);
  assert.deepEqual(leader.disk.faults.blockedCalls, []);
});

test("a member is not healthy while the disks of a majority of others hang", () => {
  const world = new ClusterWorld(5, 5);
  world.start();
  const leader = world.newLeader();
  const [follower, ...hung] = world.machines.filter((each) => each !== leader);
  const healthy = [leader, follower!];
  writeFor(world, 1000);
  const endHangs = hung.map(({ disk }) => disk.faults.hang());
  writeFor(world, 12_000);
  for (const each of healthy) assert.match(answerOf(world, each, "/health"), /COMMIT_STALLED/);
  for (const endHang of endHangs) endHang();
  writeFor(world, 3000);
  for (const each of healthy) assert.match(answerOf(world, each, "/health"), /"health":"true"/);
});

test("the time without a quorum does not count as a stall of commits", () => {
  const world = new ClusterWorld(31, 3);
  world.start();
  const leader = world.newLeader();
  writeFor(world, 1000);
  for (const { name } of world.machines) {
    if (name !== leader.name) world.network.block(name, leader.name);
  }
  writeFor(world, 100);
  world.network.partition(...world.machines.map(({ name }) => [name]));
  world.clock.runFor(15_000);
  world.network.heal();
  for (let ms = 0; ms < 5000; ms += 10) {
    world.clock.runFor(10);
    for (const { member } of world.machines) {
      assert.equal(member!.replica.group.availability.isCommitStalled, false);
    }
  }
});
