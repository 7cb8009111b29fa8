import assert from "node:assert/strict";
import { test } from "node:test";
import { FULL_TIER } from "../../../src/base/testing/tier.ts";
import type { Done, MultiRaftError } from "../../../src/consensus/multi/index.ts";
import type { VirtualDisk } from "../../../src/sim/world/disk.ts";
import { commandOf } from "./journal.ts";
import { DIR, World, type WorldOptions } from "./world.ts";

const THREE = [1n, 2n, 3n];

/** A world whose groups 0 to `groups - 1` are on nodes 1 to 3, and led by node 1. */
function worldOf(groups: number, options: Partial<WorldOptions> = {}): World {
  const world = new World({ seed: 1, nodes: 3, ...options }).start();
  for (const node of world.nodes) {
    for (let group = 0; group < groups; group += 1) node.createGroup(group, THREE, () => {});
  }
  world.clock.runFor(500);
  return world;
}

function outcomeOf<T>(world: World, start: (done: Done<T>) => void): MultiRaftError | T {
  const outcomes: (MultiRaftError | T)[] = [];
  start((error, result) => outcomes.push(error ?? result!));
  assert.equal(outcomes.length, 0, "the callback runs after the call");
  assert.ok(world.clock.runUntil(() => outcomes.length > 0, 60_000));
  return outcomes[0]!;
}

function failureOf<T>(world: World, start: (done: Done<T>) => void): [string, boolean] {
  const { code, mayHaveApplied } = outcomeOf(world, start) as MultiRaftError;
  return [code, mayHaveApplied];
}

function proposal(world: World, node: bigint, group: number, id: number, bytes = 4) {
  world.ledger(group).proposed(id);
  return (done: Done<number>) => world.node(node).propose(group, commandOf(id, bytes), done);
}

function diskOf(world: World, node: bigint): VirtualDisk {
  return world.machine(node).running!.disk as VirtualDisk;
}

test("writes to 128 groups share one sync on each node, and a few frames", (t) => {
  const world = worldOf(128);
  const submits = THREE.map((node) => t.mock.method(diskOf(world, node), "submit"));
  const { frames } = world.traffic;
  let answered = 0;
  for (let group = 0; group < 128; group += 1) {
    proposal(world, 2n, group, 1)((error) => (answered += Number(error === null)));
  }
  assert.ok(world.clock.runUntil(() => answered === 128, 1000));
  for (const { mock } of submits) {
    const syncs = mock.calls.flatMap((call) => call.arguments[0]).filter(({ op }) => op === "sync");
    assert.equal(syncs.length, 1);
  }
  assert.ok(world.traffic.frames - frames < 20, `${world.traffic.frames - frames} frames`);
});

test("heartbeats of all groups share a frame, and sleeping groups send none", () => {
  const trafficOf = (groups: number, sleepTicks: number) => {
    const world = worldOf(groups, { options: { sleepTicks } });
    world.clock.runFor(3000);
    Object.assign(world.traffic, { frames: 0, bytes: 0 });
    world.clock.runFor(3000);
    return world.traffic;
  };
  assert.equal(trafficOf(64, Infinity).frames, trafficOf(1, Infinity).frames);
  const { frames, bytes } = trafficOf(64, 10);
  assert.equal(frames, 6 * 10);
  assert.ok(bytes <= frames * 12, `${bytes} bytes`);
});

test("a proposal that a dying leader loses is applied once under the next", () => {
  const world = worldOf(1);
  world.machine(1n).crash("power");
  assert.equal(outcomeOf(world, proposal(world, 2n, 0, 7)), 0);
  assert.deepEqual(world.node(2n).stateMachine(0)!.ids, [7]);
});

test("a forwarded proposal that arrives two terms late is not applied again", () => {
  const world = worldOf(1);
  world.hub.block("n2", "n1");
  const transfer = (to: bigint) =>
    outcomeOf<void>(world, (done) => world.node(1n).transferLeader(0, to, done));
  const position = outcomeOf<number>(world, (done) => {
    proposal(world, 2n, 0, 7)(done);
    world.clock.runFor(10);
    world.node(1n).transferLeader(0, 3n, () => {});
  });
  assert.equal(position, 0);
  assert.equal(transfer(1n), undefined);
  world.hub.heal();
  world.clock.runFor(1000);
  assert.deepEqual(world.node(1n).stateMachine(0)!.ids, [7]);
});

test("an error says whether the request may have had an effect", () => {
  const world = worldOf(1, { options: { pendingBytesMax: 1000 } });
  const node = world.node(1n);
  assert.deepEqual(failureOf(world, proposal(world, 1n, 9, 1)), ["no-replica", false]);
  assert.deepEqual(failureOf(world, proposal(world, 1n, 0, 1, 2 ** 24 + 1)), ["invalid", false]);
  for (const start of [
    (done: Done) => node.setReplicas(0, [], done),
    (done: Done) => node.createGroup(-1, THREE, done),
    (done: Done) => node.createGroup(1, [1n, 1n], done),
    (done: Done) => node.transferLeader(0, 9n, done),
  ]) {
    assert.deepEqual(failureOf(world, start), ["invalid", false]);
  }
  world.hub.partition(["n1"], ["n2", "n3"]);
  assert.deepEqual(failureOf(world, proposal(world, 1n, 0, 2)), ["timeout", true]);
  assert.deepEqual(failureOf(world, proposal(world, 1n, 0, 3)), ["timeout", false]);
  const stopped = failureOf<number>(world, (done) => {
    proposal(world, 1n, 0, 4, 1000)(done);
    assert.deepEqual(failureOf(world, proposal(world, 1n, 0, 5)), ["overloaded", false]);
    node.close(() => {});
  });
  assert.deepEqual(stopped, ["stopped", false]);
});

test("a move hands over leadership, deletes the old replica, and can be reversed", () => {
  const world = worldOf(1, { nodes: 4, isPadded: () => true, options: { logBytes: 2000 } });
  for (let id = 1; id <= 5; id += 1) outcomeOf(world, proposal(world, 1n, 0, id));
  world.clock.runFor(500);
  assert.equal(world.files(1n, ".snap").length, 1);
  const { term } = world.node(2n).status(0)!;
  const move = (via: bigint, nodes: bigint[]) =>
    outcomeOf<void>(world, (done) => world.node(via).setReplicas(0, nodes, done));
  assert.equal(move(1n, [2n, 3n, 4n]), undefined);
  world.clock.runFor(100);
  assert.deepEqual(world.node(1n).groups(), []);
  assert.deepEqual(world.files(1n, ".snap"), []);
  assert.equal(world.node(2n).status(0)!.term, term + 1);
  assert.equal(move(4n, [1n]), undefined);
  assert.deepEqual(world.node(1n).stateMachine(0)!.ids, [1, 2, 3, 4, 5]);
});

test("a move to a node that is down leaves the voters alone, and can be cancelled", () => {
  const world = worldOf(1);
  const node = world.node(2n);
  const code = failureOf<void>(world, (done) => {
    node.setReplicas(0, [1n, 2n, 9n], done);
    world.clock.runFor(20_000);
    assert.deepEqual(node.status(0)!.voters, THREE);
    assert.deepEqual(node.status(0)!.learners, [9n]);
    node.setReplicas(0, THREE, () => {});
  });
  assert.deepEqual(code, ["superseded", true]);
  world.clock.runFor(1000);
  assert.equal(node.status(0)!.isMoving, false);
});

test("a leader that applies a new target while it sleeps wakes and finishes the move", () => {
  const world = worldOf(1, { nodes: 4 });
  const leader = world.node(1n);
  const target = [1n, 2n, 4n];
  // The target waits behind a command that the leader's state machine does not apply yet.
  leader.stateMachine(0)!.canApply = () => false;
  assert.equal(outcomeOf(world, proposal(world, 2n, 0, 1)), 0);
  world.node(2n).setReplicas(0, target, () => {});
  world.clock.runFor(3000);
  assert.ok(leader.status(0)!.isAsleep, "the leader sleeps before it has applied the target");
  assert.deepEqual(leader.status(0)!.target, THREE);
  leader.stateMachine(0)!.canApply = () => true;
  leader.resume(0);
  world.clock.runFor(5000);
  assert.deepEqual(leader.status(0)!.voters, target, "the move ends without a further request");
  assert.ok(leader.status(0)!.isAsleep, "the leader sleeps again after the move");
});

test("a target of an earlier epoch does not undo a move", () => {
  const world = worldOf(1, { nodes: 4 });
  const later = { nodes: [2n, 3n, 4n], epoch: 2 };
  outcomeOf<void>(world, (done) => world.node(2n).setReplicas(0, later, done));
  const stale = (done: Done) => world.node(4n).setReplicas(0, { nodes: THREE, epoch: 1 }, done);
  assert.deepEqual(failureOf<void>(world, stale), ["superseded", true]);
  const { target, epoch } = world.node(4n).status(0)!;
  assert.deepEqual({ nodes: target, epoch }, later);
});

test("idle groups and a dead follower do not keep the log from shrinking", () => {
  const world = worldOf(8, { options: { logBytes: 40_000, segmentBytes: 10_000 } });
  for (let group = 1; group < 8; group += 1) outcomeOf(world, proposal(world, 1n, group, 1));
  world.machine(3n).crash("kill");
  for (let id = 1; id <= 500; id += 1) {
    assert.equal(outcomeOf(world, proposal(world, 1n, 0, id, 2000)), id - 1);
    const bytes = world.files(1n, ".log").reduce((sum, size) => sum + size);
    assert.ok(bytes < 220_000, `${bytes} bytes`);
  }
  for (const node of [1n, 2n]) world.machine(node).crash("power");
  world.start().clock.runFor(5000);
  for (const node of world.nodes) {
    const counts = node.groups().map((group) => node.stateMachine(group)!.ids.length);
    assert.deepEqual(
      counts.sort((a, b) => a - b),
      [1, 1, 1, 1, 1, 1, 1, 500],
    );
  }
});

test("a paused state machine stops its own group's log from growing, and no other group", () => {
  const world = worldOf(2, { options: { logBytes: 20_000, requestTimeoutMs: 60_000 } });
  for (const node of world.nodes) node.stateMachine(0)!.canApply = () => false;
  for (let id = 1; id <= 200; id += 1) {
    proposal(world, 2n, 0, id, 1000)(() => {});
    world.clock.runFor(10);
  }
  assert.ok(world.node(1n).status(0)!.commit < 50);
  assert.equal(outcomeOf(world, proposal(world, 2n, 1, 1)), 0);
  for (const node of world.nodes) {
    node.stateMachine(0)!.canApply = () => true;
    node.resume(0);
  }
  assert.ok(world.clock.runUntil(() => world.ledger(0).commands.length === 200, 30_000));
});

test("a failed sync stops the node, and acknowledges nothing", () => {
  const failures: Error[] = [];
  const world = worldOf(0, { options: { onFailure: (error) => failures.push(error) } });
  outcomeOf<void>(world, (done) => world.node(1n).createGroup(0, [1n], done));
  assert.equal(outcomeOf(world, proposal(world, 1n, 0, 1)), 0);
  diskOf(world, 1n).faults.add({ op: "sync", code: "EIO" });
  assert.deepEqual(failureOf(world, proposal(world, 1n, 0, 2)), ["stopped", true]);
  assert.match(failures.join(), /^DiskError.*EIO$/);
  assert.deepEqual(world.node(1n).groups(), []);
});

test("a damaged log or snapshot, or another node's directory, is refused at the start", () => {
  const restartAfter = (extension: string, options: WorldOptions["options"] & object) => {
    const world = worldOf(1, { options });
    for (let id = 1; id <= 5; id += 1) outcomeOf(world, proposal(world, 1n, 0, id));
    world.clock.runFor(500);
    const disk = diskOf(world, 1n);
    const name = disk.listSync(DIR).find((each) => each.endsWith(extension));
    if (name === undefined) Object.assign(options, { id: 2n });
    else disk.writeSync(disk.openSync(`${DIR}/${name}`, { write: true }), Uint8Array.of(255), 1);
    world.machine(1n).crash("kill");
    world.machine(1n).start();
  };
  assert.throws(() => restartAfter(".log", {}), /\.log is damaged: wrong checksum at offset 0/);
  assert.throws(() => restartAfter(".snap", { logBytes: 2000 }), /\.snap is damaged/);
  assert.throws(() => restartAfter(".none", {}), /belongs to node 1, not to node 2/);
});

test("messages of the application reach other nodes and the sender itself", () => {
  const received: string[] = [];
  const onMessage = (from: bigint, bytes: Uint8Array) => received.push(`${from}:${bytes.length}`);
  const world = worldOf(0, { options: { onMessage } });
  world.node(1n).send(1n, new Uint8Array(2));
  world.node(3n).send(2n, new Uint8Array(700_000));
  world.clock.runFor(1000);
  assert.deepEqual(received, ["1:2", "3:700000"]);
});

test("truncated and random frames are dropped", () => {
  const frames: Uint8Array[] = [];
  const receivers: ((frame: Uint8Array) => void)[] = [];
  const transport = {
    start: (receive: (frame: Uint8Array) => void) => receivers.push(receive),
    send: (to: bigint, frame: Uint8Array) => to === 2n && frames.push(frame),
    close: () => {},
  };
  const world = worldOf(2, { options: { transport } });
  const frame = frames[0]!;
  for (let end = 0; end < frame.length; end += 1) receivers[1]!(frame.subarray(0, end));
  receivers[1]!(Uint8Array.of(...frame, ...new Uint8Array(50).fill(255)));
  receivers[2]!(frame);
  assert.ok(world.tally.counts.get("dropped a frame")! >= frame.length - 1);
});

for (const wiped of [[1n], [3n], [2n, 3n]]) {
  test(`nodes that return without their directories stop: ${wiped.join(" and ")}`, () => {
    const failures: string[] = [];
    const world = worldOf(1, { options: { onFailure: ({ message }) => failures.push(message) } });
    assert.equal(typeof outcomeOf(world, proposal(world, 1n, 0, 1)), "number");
    for (const id of wiped) diskOf(world, id).renameSync(DIR, `${DIR}-lost`);
    // After a restart of all nodes, no leader remembers what they had acknowledged.
    for (const machine of world.machines) machine.crash("kill");
    for (const node of world.start().nodes) node.createGroup(0, THREE, () => {});
    world.clock.runFor(5000);
    const stopped = failures.map(
      (text) => /^node (\d) lacks its earlier .* new id/u.exec(text)?.[1],
    );
    assert.deepEqual(stopped.map(String).sort(), wiped.map(String));
  });
}

for (const trouble of ["none", "a damaged backlog", "a follower that stands still"] as const) {
  test(
    `the writes during a Raft snapshot wait in a bounded file; trouble: ${trouble}`,
    FULL_TIER,
    () => {
      const options = { logBytes: 20_000 };
      const world = worldOf(1, { nodes: 4, isPadded: () => true, hasStorage: () => true, options });
      const leader = world.node(1n);
      const disk = diskOf(world, 1n);
      const machine = leader.stateMachine(0)!;
      const readSync = disk.readSync.bind(disk);
      const snapshot = machine.snapshot.bind(machine);
      const snapshots = (): number => world.tally.counts.get("sent a Raft snapshot") ?? 0;
      // Twelve round trips, in which the group takes 48 KB or more.
      machine.snapshot = () => {
        const [padding, ...ids] = snapshot();
        return [...Array.from({ length: 12 }, () => padding!), ...ids];
      };
      world.hub.latencyMs = { min: 40, max: 40 };
      if (trouble === "a damaged backlog")
        disk.readSync = (...call) => (snapshots() < 2 ? 0 : readSync(...call));
      const isStill = trouble === "a follower that stands still";
      leader.setReplicas(0, [1n, 2n, 4n], () => {});
      let largest = 0;
      for (let id = 1; id <= 600; id += 1) {
        const added = world.node(4n).stateMachine(0);
        if (isStill && added) added.canApply = () => false;
        proposal(world, 1n, 0, id, isStill && added ? 15_000 : 1000)(() => {});
        world.clock.runFor(isStill && added ? 100 : 20);
        largest = Math.max(largest, ...world.files(1n, ".snap"));
      }
      if (isStill) return assert.ok(largest > 6e6 && largest < 7e6, `${largest} bytes`);
      assert.deepEqual(leader.status(0)!.voters, [1n, 2n, 4n]);
      assert.equal(snapshots(), trouble === "none" ? 1 : 2);
      assert.deepEqual(world.files(1n, ".snap"), []);
    },
  );
}

test("a snapshot makes no blocking call on an idle disk that has just begun to hang", () => {
  const world = worldOf(1, { options: { logBytes: 2000 } });
  world.machine(3n).crash("kill");
  world.clock.runFor(5000);
  for (let id = 1; id <= 5; id += 1) outcomeOf(world, proposal(world, 1n, 0, id, 2000));
  world.clock.runFor(500);
  world.machine(3n).start();
  const { faults } = diskOf(world, 3n);
  const endHang = faults.hang();
  world.clock.runFor(5000);
  assert.deepEqual(faults.blockedCalls, []);
  endHang();
  world.clock.runFor(5000);
  assert.deepEqual(world.node(3n).stateMachine(0)!.ids, [1, 2, 3, 4, 5]);
});
