import assert from "node:assert/strict";
import { test } from "node:test";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import { ClusterWorld } from "../cluster/world.ts";
import { shardedWorld } from "../shards/world.ts";
import { Accidents } from "./accidents.ts";
import { RepairCluster, replicaOf } from "./cluster.ts";
import { DIRECTORIES } from "./files.ts";
import { Forces } from "./forces.ts";
import type { RepairHost } from "./host.ts";

function founded(shape: "grown" | "static" | "sharded") {
  const config = { snapshotCount: 5, snapshotCatchupEntries: 1 };
  const world =
    shape === "sharded"
      ? shardedWorld(1, { members: 3, config: { shards: 128 } })
      : new ClusterWorld(1, 3, { config });
  world.tuning = { ...world.tuning, walSegmentBytes: 32 * 1024 };
  const cluster = new RepairCluster(world);
  const accidents = new Accidents(cluster);
  accidents.found(shape === "grown");
  return { cluster, accidents, hosts: cluster.machines as [RepairHost, RepairHost, RepairHost] };
}

for (const [shape, kind, frozenStarts, exit] of [
  ["grown", "wipe", 1, /another history/u],
  ["grown", "roll back", 3, /another history/u],
  ["grown", "restore", 0, /was restored from a snapshot/u],
  ["grown", "restore", 2, /another cluster with the same id/u],
  ["static", "restore", 1, /^runs$/u],
] as const) {
  test(`a ${shape} cluster outlives "${kind}" with ${frozenStarts} unheard starts`, () => {
    const { accidents, hosts } = founded(shape);
    accidents.strike(hosts[0], kind, frozenStarts);
    assert.match(hosts[0].exit?.message ?? "runs", exit);
    accidents.rejoin(hosts[0]);
    accidents.requireKeys(hosts[0]);
  });
}

for (const [frozenStarts, exit] of [
  [0, /was restored from a snapshot/u],
  [1, /another cluster with the same id/u],
] as const) {
  test(`a replaced member that is restored stops after ${frozenStarts} unheard starts`, () => {
    const { accidents, hosts } = founded("grown");
    accidents.rejoin(hosts[0]);
    accidents.strike(hosts[0], "restore", frozenStarts);
    assert.match(hosts[0].exit?.message ?? "runs", exit);
  });
}

for (const shape of ["static", "sharded"] as const) {
  test(`a rollout that waits for /readyz may wipe all members of a ${shape} cluster`, () => {
    const { accidents, hosts } = founded(shape);
    for (const host of hosts) accidents.rejoin(host);
    accidents.requireWrites(hosts);
    accidents.requireKeys(hosts[0]);
  });
}

test("a forced start keeps the data of a stopped member, and no minority stops it again", () => {
  const { cluster, accidents, hosts } = founded("grown");
  const [host] = hosts;
  accidents.strike(host, "wipe", 1);
  hosts[2].crash("kill");
  for (const forceNewCluster of [true, false]) {
    host.crash("kill");
    host.flags = { forceNewCluster };
    host.start();
    cluster.run(8000);
    assert.ok(host.isServing && host.machine.member!.replica.store.currentRevision > 1);
  }
});

test("with shards a member is JOINING at first, but not after a restart without a peer", () => {
  const { cluster, accidents, hosts } = founded("sharded");
  const isJoining = (): boolean => {
    const status = cluster.world.call(hosts[0].machine, "Maintenance/Status", new Uint8Array());
    return status.ok && Buffer.from(status.message).includes("JOINING: ");
  };
  const start = (): void => {
    hosts[0].start();
    cluster.run(20_000, () => hosts[0].isServing);
  };
  accidents.operator.rejoin(hosts[0]);
  start();
  assert.ok(isJoining());
  accidents.awaitReady(hosts[0]);
  for (const host of hosts.slice(0, 2)) host.crash("kill");
  start();
  assert.ok(!isJoining());
  accidents.awaitReady(hosts[0]);
});

for (const kind of ["restore", "force"] as const) {
  test(`members that have joined after a ${kind} stop the first one when it is rolled back`, () => {
    const { cluster, accidents: former, hosts } = founded("grown");
    const [first] = hosts;
    if (kind === "restore") {
      const snapshot = former.operator.snapshot(first);
      for (const host of hosts) host.crash("kill");
      former.operator.restore(first, snapshot, 1000);
    } else new Forces(former, first).play({ absence: "dead", unseen: "nothing", meanwhile: [] });
    cluster.hub.heal();
    first.crash("kill");
    first.flags = {};
    for (const host of hosts.slice(1)) former.operator.mount(host);
    const accidents = new Accidents(cluster, former.operator);
    accidents.found(true);
    accidents.strike(first, "roll back", 1);
    assert.match(first.exit!.message, /another history/u);
  });
}

for (const kind of ["wiped", "restored", "restored and restarted"]) {
  test(`a ${kind} majority notices a member whose record begins at a migration`, () => {
    const { cluster, accidents, hosts } = founded("static");
    const [intact, ...rest] = hosts;
    const snapshot = accidents.operator.snapshot(intact);
    for (let round = 0; round < 30; round += 1) accidents.requireWrites(hosts);
    cluster.run(3000);
    for (const host of hosts) host.crash("kill");
    intact.disk.unlinkSync(`${DIRECTORIES.dataDir}/member/history`);
    for (const host of rest) {
      if (kind === "wiped") accidents.operator.mount(host);
      else accidents.operator.restore(host, snapshot);
      host.start();
    }
    accidents.requireWrites(rest);
    for (const host of kind.endsWith("restarted") ? rest : []) {
      host.crash("kill");
      host.start();
    }
    intact.start();
    cluster.run(10_000);
    for (const host of rest) assert.equal(replicaOf(host)!.forks.mayLackWrites, true);
    // The alarm also binds the next leader.
    const leader = cluster.leader()!;
    leader.crash("kill");
    cluster.run(5000);
    leader.start();
    cluster.run(10_000);
    for (const host of rest) assert.equal(replicaOf(host)!.forks.mayLackWrites, true);
  });
}

test("a rolled-back majority denies no write, also after a restart, until it is disarmed", () => {
  const { cluster, accidents, hosts } = founded("static");
  const [intact, ...rest] = hosts;
  const { operator } = accidents;
  const { world } = cluster;
  const copies = rest.map((host) => operator.copy(host));
  accidents.requireWrites(hosts);
  intact.crash("kill");
  rest.forEach((host, at) => operator.mount(host, copies[at]));
  for (const host of rest) host.start();
  accidents.requireWrites(rest);
  intact.start();
  cluster.run(2000);
  for (const host of hosts) host.crash("kill");
  for (const host of rest) host.start();
  cluster.run(4000);
  const { machine } = rest[0];
  const range = pb.encodeRangeRequestToBytes({ ...pb.createRangeRequest(), key: Buffer.from("k") });
  assert.match(JSON.stringify(world.call(machine, "Range", range)), /this one lacks.*disarm/u);
  for (const { memberId: memberID, type: alarm } of machine.member!.replica.alarms.list(0)) {
    const request = { action: pb.AlarmRequestAlarmAction.DEACTIVATE, memberID, alarm };
    assert.ok(world.call(machine, "Maintenance/Alarm", pb.encodeAlarmRequestToBytes(request)).ok);
  }
  assert.ok(world.call(machine, "Range", range).ok);
});

test("an only voter that a learner calls removed takes no writes after its next start", () => {
  const { accidents, hosts } = founded("grown");
  accidents.rejoin(hosts[0]);
  // The second copy has the member's former id, and one learner.
  accidents.strike(hosts[0], "roll back", 1, 1);
  assert.match(hosts[0].exit?.message ?? "runs", /permanently removed/u);
});
