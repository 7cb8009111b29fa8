import assert from "node:assert/strict";
import { test } from "node:test";
import { FULL_TIER } from "../../../src/base/testing/tier.ts";
import {
  encodeMemberAddRequestToBytes,
  encodeMemberRemoveRequestToBytes,
} from "../../../src/proto/gen/etcdserverpb.ts";
import { ConfChangeType } from "../../../src/raft/conf-change.ts";
import { EntryType, NO_DATA } from "../../../src/raft/types.ts";
import { ClusterWorld, type Machine, peerUrl, putBytes } from "./world.ts";

const LONG_MS = 60_000;
const SETTLED_MS = 6000;

function idOf({ member }: Machine): bigint {
  return member!.replica.start.memberId;
}

/** Starts `machine` once with `--force-new-cluster`. */
function force(world: ClusterWorld, machine: Machine): void {
  const { config } = world;
  world.config = { ...config, forceNewCluster: true };
  world.start([machine]);
  world.config = config;
}

/** Waits until `machine` leads. Returns true when it is then the only member. */
function isAlone(world: ClusterWorld, machine: Machine): boolean {
  const { group, membership } = machine.member!.replica;
  const alone = (): boolean => group.isLeader && machine.member!.replica.isReady;
  return world.clock.runUntil(alone, LONG_MS) && membership.list().length === 1;
}

/** Asserts that exactly `machines` have stopped, and for their removal. Ends their processes. */
function assertRemoved(world: ClusterWorld, machines: readonly Machine[]): void {
  const messages = world.fatal.splice(0).map(({ message }) => message);
  const removed = "the member has been permanently removed from the cluster";
  assert.deepEqual(messages, Array(machines.length).fill(removed));
  for (const machine of machines) world.kill(machine, "kill");
}

/**
 * Three members that lose power right after one follower acknowledged a write. Returns that
 * follower.
 */
function survivor(seed: number): { readonly world: ClusterWorld; readonly left: Machine } {
  const world = new ClusterWorld(seed, 3);
  world.start();
  const leader = world.newLeader();
  const left = world.machines.find((machine) => machine !== leader)!;
  // By then, the cluster has decided on its version.
  world.clock.runFor(SETTLED_MS);
  for (let i = 0; i < 10; i += 1) assert.ok(world.put(left, `k${i}`, "1").ok);
  for (const machine of world.machines) world.kill(machine, "power");
  return { world, left };
}

test("the last member of three goes on alone, with all that was acknowledged", () => {
  const { world, left } = survivor(41);
  world.start([left]);
  const id = idOf(left);
  world.clock.runFor(LONG_MS);
  assert.equal(world.leader, undefined, "without the flag it waits for the others");
  world.kill(left, "kill");
  force(world, left);
  assert.ok(isAlone(world, left));
  assert.equal(idOf(left), id);
  for (let i = 0; i < 10; i += 1) assert.equal(world.get(left, `k${i}`), "1");
  assert.ok(world.put(left, "after", "2").ok);
  // Without the flag, it remains the only member.
  world.kill(left, "power");
  world.start([left]);
  assert.ok(isAlone(world, left));
  assert.equal(world.get(left, "after"), "2");
  assert.deepEqual(world.fatal, []);
});

test("it takes nothing from the members that it has left, and takes new ones", FULL_TIER, () => {
  const { world, left } = survivor(42);
  const others = world.machines.filter((machine) => machine !== left);
  world.start(others);
  world.newLeader();
  assert.ok(world.put(others[0]!, "theirs", "1").ok);
  force(world, left);
  assert.ok(isAlone(world, left));
  assert.ok(world.put(left, "ours", "1").ok);
  world.clock.runFor(LONG_MS);
  assert.equal(world.get(left, "theirs"), undefined);
  assertRemoved(world, others);
  const added = { peerURLs: [peerUrl("m3")], isLearner: false };
  assert.ok(world.call(left, "Cluster/MemberAdd", encodeMemberAddRequestToBytes(added)).ok);
  const fresh = world.newMachine();
  assert.equal(world.join(fresh), undefined);
  world.publish(fresh);
  assert.equal(world.get(fresh, "ours"), "1");
  assert.deepEqual(world.fatal, []);
});

test("the members that it has left stop, also after it has started again", () => {
  const { world, left } = survivor(45);
  const others = world.machines.filter((machine) => machine !== left);
  force(world, left);
  assert.ok(isAlone(world, left));
  // First, the log contains the new cluster; later, the saved state does.
  for (const isForced of [false, false, true]) {
    world.kill(left, "kill");
    if (isForced) force(world, left);
    else world.start([left]);
    assert.ok(isAlone(world, left));
    // `start` leaves out the checks of a process, and so ignores the record of the stop.
    world.start(others);
    world.clock.runFor(SETTLED_MS);
    assertRemoved(world, others);
  }
  assert.ok(world.put(left, "ours", "1").ok);
});

test("the power fails at any moment of the forced start: the next one goes on", FULL_TIER, () => {
  for (let ms = 0; ms <= 40; ms += 3) {
    const { world, left } = survivor(43);
    force(world, left);
    world.clock.runFor(ms);
    world.kill(left, "power");
    force(world, left);
    assert.ok(isAlone(world, left), `after ${ms} ms`);
    assert.equal(world.get(left, "k9"), "1");
    assert.deepEqual(world.fatal, []);
  }
});

/**
 * Three members without power. The log of the one that is returned ends with its own removal and an
 * acknowledged write of `behind`, and it does not know that they are committed.
 */
function halfRemoved(seed: number, value: string): ReturnType<typeof survivor> {
  const world = new ClusterWorld(seed, 3, { config: { strictReconfigCheck: false } });
  world.start();
  const leader = world.newLeader();
  const left = world.machines.find((machine) => machine !== leader)!;
  world.clock.runFor(SETTLED_MS);
  // So it has both entries on its disk before any is committed.
  for (const { diskMs } of world.machines) Object.assign(diskMs, { min: 80, max: 80 });
  Object.assign(left.diskMs, { min: 1, max: 1 });
  const { group } = left.member!.replica;
  const removalIndex = group.lastIndex + 1;
  const removal = encodeMemberRemoveRequestToBytes({ id: idOf(left) });
  leader.member!.call("Cluster/MemberRemove", removal, () => {});
  assert.ok(world.clock.runUntil(() => group.lastIndex === removalIndex, LONG_MS));
  let isAcknowledged = false;
  leader.member!.call("Put", putBytes("behind", value), ({ ok }) => (isAcknowledged = ok));
  world.clock.runFor(30);
  assert.equal(group.commitIndex, removalIndex - 1);
  assert.equal(group.lastIndex, removalIndex + 1);
  world.kill(left, "power");
  assert.ok(world.clock.runUntil(() => isAcknowledged, LONG_MS));
  for (const machine of world.machines) if (machine !== left) world.kill(machine, "power");
  return { world, left };
}

test("its own removal does not count unless known to be committed; writes behind it do", () => {
  const { world, left } = halfRemoved(44, "1");
  force(world, left);
  assert.ok(isAlone(world, left));
  assert.equal(world.get(left, "behind"), "1");
  assert.ok(world.put(left, "a", "1").ok);
  world.kill(left, "power");
  world.start([left]);
  assert.ok(isAlone(world, left));
  assert.equal(world.get(left, "behind"), "1");
  assert.deepEqual(world.fatal, []);
});

test(
  "writes behind its own removal outlast a power loss while they are written anew",
  FULL_TIER,
  () => {
    const value = "x".repeat(20_000);
    for (let seed = 100; seed < 140; seed += 1) {
      const { world, left } = halfRemoved(seed, value);
      force(world, left);
      world.clock.runFor((seed % 20) / 2);
      world.kill(left, "power");
      force(world, left);
      assert.ok(isAlone(world, left), `seed ${seed}`);
      assert.ok(world.get(left, "behind") === value, `seed ${seed}: lost`);
      assert.equal(left.member!.replica.store.currentRevision, 2, `seed ${seed}: written once`);
    }
  },
);

test("on a slow disk the database does not pass the forced changes", FULL_TIER, () => {
  for (let ms = 0; ms <= 3000; ms += 150) {
    const world = new ClusterWorld(47, 3);
    world.start();
    const leader = world.newLeader();
    const left = world.machines.find((machine) => machine !== leader)!;
    assert.ok(world.put(left, "a", "1").ok);
    // An entry of a new leader without the hard state behind it: the start has to write that, too.
    const { group, storage } = left.member!.replica;
    const entry = { type: EntryType.normal, data: NO_DATA, index: group.lastIndex + 1 };
    const ticket = storage.wal.save(null, [{ ...entry, term: group.term + 1 }]);
    storage.wal.flush();
    assert.ok(world.clock.runUntil(() => storage.wal.durableTicket() >= ticket, LONG_MS));
    for (const machine of world.machines) world.kill(machine, "power");
    Object.assign(left.diskMs, { min: 200, max: 200 });
    force(world, left);
    world.clock.runFor(ms);
    world.kill(left, "power");
    force(world, left);
    assert.ok(isAlone(world, left), `after ${ms} ms`);
    assert.equal(world.get(left, "a"), "1");
  }
});

test("a forced start that was cut off is not left half done by one without the flag", () => {
  const { world, left } = survivor(43);
  const others = world.machines.filter((machine) => machine !== left);
  Object.assign(left.diskMs, { min: 2, max: 2 });
  force(world, left);
  // The removals are on the disk, the commit index is not.
  const { wal } = left.member!.replica.storage;
  assert.ok(world.clock.runUntil(() => wal.durableTicket() > 0, LONG_MS));
  world.kill(left, "power");
  world.start(others);
  assert.throws(() => world.start([left]), /--force-new-cluster was interrupted/);
  world.kill(left, "kill");
  force(world, left);
  assert.ok(isAlone(world, left));
  assert.equal(world.get(left, "k9"), "1");
  world.clock.runFor(SETTLED_MS);
  assertRemoved(world, others);
});

/** Adds a member, which loses power when the leader's entries are in its log and nowhere else. */
function newcomerWithLog(world: ClusterWorld): Machine {
  const leader = world.newLeader();
  world.clock.runFor(SETTLED_MS);
  const added = { peerURLs: [peerUrl("m3")], isLearner: false };
  assert.ok(world.call(leader, "Cluster/MemberAdd", encodeMemberAddRequestToBytes(added)).ok);
  world.clock.runFor(100);
  const fresh = world.newMachine();
  assert.equal(world.join(fresh), undefined);
  const { group, storage } = fresh.member!.replica;
  assert.ok(world.clock.runUntil(() => group.lastIndex > 0, LONG_MS));
  const ticket = storage.wal.durableTicket();
  assert.ok(world.clock.runUntil(() => storage.wal.durableTicket() > ticket, LONG_MS));
  world.kill(fresh, "power");
  return fresh;
}

test("a forced start that was cut off is noticed on a newcomer, too", () => {
  const world = new ClusterWorld(46, 3);
  world.start();
  const fresh = newcomerWithLog(world);
  force(world, fresh);
  const { wal } = fresh.member!.replica.storage;
  assert.ok(world.clock.runUntil(() => wal.durableTicket() > 0, LONG_MS));
  world.kill(fresh, "power");
  assert.ok(fresh.disk.existsSync("data/member/joining"));
  assert.throws(() => world.start([fresh]), /--force-new-cluster was interrupted/);
  world.kill(fresh, "kill");
  force(world, fresh);
  assert.ok(isAlone(world, fresh));
  world.clock.runFor(SETTLED_MS);
  assertRemoved(world, world.machines.slice(0, -1));
});

test("a forced start whose log cannot be written can be repeated", () => {
  for (const failing of ["write", "sync", "rename"] as const) {
    const { world, left } = halfRemoved(44, "1");
    // So slow that a commit of the database would be queued before the failure is known.
    Object.assign(left.diskMs, { min: 120, max: 120 });
    force(world, left);
    left.disk.faults.add({ op: failing, path: ".tmp", code: "EIO" });
    world.clock.runFor(5000);
    assert.equal(world.fatal.length, 1, failing);
    world.kill(left, "kill");
    force(world, left);
    assert.ok(isAlone(world, left), failing);
    assert.equal(world.get(left, "behind"), "1");
  }
});

test("a removal that was refused does not count for a forced start", () => {
  const world = new ClusterWorld(48, 1, { config: { backendBatchIntervalMs: LONG_MS } });
  world.start();
  const only = world.newLeader();
  world.clock.runFor(SETTLED_MS);
  const change = { type: ConfChangeType.removeNode, nodeId: idOf(only), context: NO_DATA };
  only.member!.replica.service.proposer.proposeChange(change, () => {});
  for (const key of "abc") assert.ok(world.put(only, key, "1").ok);
  world.kill(only, "power");
  force(world, only);
  assert.ok(isAlone(world, only));
  assert.equal(world.get(only, "c"), "1");
});

// A forced addition in term 1 must not pass for a bootstrap entry.
test("an interrupted forced start is detected on a new member with an empty log", () => {
  const world = new ClusterWorld(49, 3);
  world.start();
  const leader = world.newLeader();
  world.clock.runFor(SETTLED_MS);
  const added = { peerURLs: [peerUrl("m3")], isLearner: false };
  assert.ok(world.call(leader, "Cluster/MemberAdd", encodeMemberAddRequestToBytes(added)).ok);
  world.clock.runFor(100);
  const fresh = world.newMachine();
  assert.equal(world.join(fresh), undefined);
  for (const machine of world.machines) world.kill(machine, "kill");
  force(world, fresh);
  const { wal } = fresh.member!.replica.storage;
  assert.ok(world.clock.runUntil(() => wal.durableTicket() > 0, LONG_MS));
  world.kill(fresh, "power");
  assert.throws(() => world.start([fresh]), /--force-new-cluster was interrupted/);
  world.kill(fresh, "kill");
  force(world, fresh);
  assert.ok(isAlone(world, fresh));
});

// The entries that a forced start appends must not make a leftover snapshot record valid.
test("a forced start abandons an interrupted install at or near the end of the log", () => {
  for (const entryCount of [1, 2, 3]) {
    const world = new ClusterWorld(50, 3);
    world.start();
    const left = world.newLeader();
    world.clock.runFor(SETTLED_MS);
    assert.ok(world.put(left, "a", "1").ok);
    // Uncommitted entries, and a later leader's snapshot record at the first of them.
    const { group, storage, membership } = left.member!.replica;
    const { wal } = storage;
    const { term } = group;
    const index = group.lastIndex + 1;
    for (let at = 0; at < entryCount; at += 1) {
      wal.save(null, [{ type: EntryType.normal, data: NO_DATA, term, index: index + at }]);
    }
    const ticket = wal.saveSnapshot({ index, term: term + 1, confState: membership.confState() });
    wal.flush();
    assert.ok(world.clock.runUntil(() => wal.durableTicket() >= ticket, LONG_MS));
    for (const machine of world.machines) world.kill(machine, "power");
    force(world, left);
    const forced = left.member!.replica.storage;
    assert.ok(world.clock.runUntil(() => forced.wal.durableTicket() > 1, LONG_MS));
    assert.ok(forced.committer.durable.index < index);
    // First only the log is beyond the snapshot record, then the database too.
    for (let starts = 0; starts < 2; starts += 1) {
      world.kill(left, "power");
      world.start([left]);
      assert.ok(isAlone(world, left));
      assert.equal(world.get(left, "a"), "1");
      world.clock.runFor(1000);
    }
    assert.deepEqual(world.fatal, []);
  }
});

test("members that have lost their disks form no empty cluster beside a forced member", () => {
  const { world, left } = survivor(42);
  force(world, left);
  assert.ok(isAlone(world, left));
  world.publish(left);
  for (const machine of world.machines.filter((each) => each !== left)) {
    world.loseDisk(machine);
    assert.match(world.join(machine, "new") ?? "it has started", /already been bootstrapped/u);
  }
});
