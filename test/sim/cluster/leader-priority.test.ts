/** --leader-priority. The suite `cluster-sim --priorities` adds random priorities and faults. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { LogFields, Logger } from "../../../src/platform/logger.ts";
import { MEMBER_DEMOTION } from "../../../src/proto/features.ts";
import {
  encodeMemberPromoteRequestToBytes,
  encodeMoveLeaderRequestToBytes,
} from "../../../src/proto/gen/etcdserverpb.ts";
import { encodeFeatureRequestToBytes } from "../../../src/proto/gen/skeinpb.ts";
import { MessageType } from "../../../src/raft/message.ts";
import type { MemberConfig } from "../../../src/replica/config.ts";
import { ETCD_LEADER_WAIT_MS } from "../../../src/replica/peers/leader-policy.ts";
import { HELD_BACK_MS } from "../../../src/service/cluster/transferee-check.ts";
import { AlarmType } from "../../../src/state/membership/alarms.ts";
import { ClusterWorld, type Machine, putBytes } from "./world.ts";

/** Enough for an election, and for the checks before a transfer. */
const SETTLE_MS = 12_000;
const TRANSFERRING = "transferring leadership to a member of higher priority";
const CANNOT_LEAD = "a member of higher priority cannot lead now";

/** A cluster with these priorities, in which the first machine has just become the leader. */
function started(priorities: readonly number[], config: Partial<MemberConfig> = {}) {
  const lines: { message: string; fields: LogFields }[] = [];
  const logger: Logger = {
    enabled: () => true,
    with: () => logger,
    log: (_level, message, fields = {}) => void lines.push({ message, fields }),
  };
  const world = new ClusterWorld(1, priorities.length, { logger, config });
  world.leaderPriorityOf = (name) => priorities[Number(name.slice(1))]!;
  world.start();
  const first = world.machines[0]!;
  first.member!.replica.group.advanceElection(1000);
  assert.equal(world.newLeader(), first);
  const logged = (message: string): LogFields[] =>
    lines.filter((line) => line.message === message).map((line) => line.fields);
  return { world, machines: world.machines, logged };
}

function idOf({ member }: Machine): bigint {
  return member!.replica.start.memberId;
}

function assertLeaderAfter(world: ClusterWorld, ms: number, name: string): void {
  world.clock.runFor(ms);
  assert.equal(world.leader?.name, name);
}

function cut(world: ClusterWorld, a: Machine, b: Machine): void {
  world.network.block(a.name, b.name);
  world.network.block(b.name, a.name);
  world.network.reset(a.name, b.name);
}

test("the leader hands over to the highest priority in one step, after some seconds", () => {
  const { world, logged } = started([0, 1, 2]);
  assertLeaderAfter(world, 3000, "m0");
  assertLeaderAfter(world, SETTLE_MS, "m2");
  assertLeaderAfter(world, 60_000, "m2");
  assert.equal(logged(TRANSFERRING).length, 1);
});

test("equal priorities move nothing", () => {
  const { world, logged } = started([3, 3, 3]);
  assertLeaderAfter(world, 60_000, "m0");
  assert.deepEqual(logged(TRANSFERRING), []);
});

test("the lowest priority leads when it must, and hands over afterwards", () => {
  const { world, machines } = started([0, -1, 0]);
  const [first, small, third] = machines as [Machine, Machine, Machine];
  world.kill(third, "kill");
  assert.ok(world.put(first, "k", "v").ok);
  world.kill(first, "kill");
  world.start([third]);
  assert.equal(world.newLeader(), small, "only it has the last write");
  assertLeaderAfter(world, SETTLE_MS, "m2");
  assert.equal(world.get(third, "k"), "v");
});

test("a leader that stops chooses the highest priority as its successor", () => {
  for (const priorities of [
    [5, 1, 2],
    [5, 2, 1],
  ]) {
    const { world, machines } = started(priorities);
    world.clock.runFor(1000);
    machines[0]!.member!.host.close(() => {});
    assertLeaderAfter(world, 500, `m${priorities.indexOf(2)}`);
  }
});

for (const method of ["Maintenance/MoveLeader", "skeinpb.Members/TransferLeader"]) {
  test(`${method} works, and the preferred member takes the leadership back a minute later`, () => {
    const { world, machines, logged } = started([1, 0, 0]);
    const request = encodeMoveLeaderRequestToBytes({ targetID: idOf(machines[1]!) });
    world.clock.runFor(1000);
    const called = machines[method.startsWith("Maintenance") ? 0 : 2]!;
    assert.ok(world.call(called, method, request).ok);
    assertLeaderAfter(world, HELD_BACK_MS - 1000, "m1");
    assertLeaderAfter(world, SETTLE_MS, "m0");
    assert.ok(logged(CANNOT_LEAD).length > 0);
  });
}

/** Each makes the last machine unfit to lead, and returns what ends that. */
const DEFECTS: Record<string, (world: ClusterWorld, machine: Machine) => () => void> = {
  "it is not connected": (world, machine) => {
    world.kill(machine, "kill");
    return () => world.start([machine]);
  },
  "its log is behind": (world, machine) => {
    const endHang = machine.disk.faults.hang();
    world.put(world.leader!, "k", "v");
    return endHang;
  },
  "it has not applied the log in time": (_world, { member }) => {
    const { clusterReads } = member!.replica.service;
    const readable = clusterReads.readable.bind(clusterReads);
    clusterReads.readable = (round) =>
      void member!.platform.clock.startTimer(1500, () => readable(round));
    return () => (clusterReads.readable = readable);
  },
  "it does not reach member": (world, machine) => {
    cut(world, machine, world.machines[1]!);
    return () => world.network.heal();
  },
  "it refuses requests with TEST": (_world, { member }) => {
    const refusals = [{ name: "TEST", message: "", refusesReads: false }];
    member!.dispatcher.addRefusals(() => refusals);
    return () => refusals.pop();
  },
  "it has the alarm CORRUPT": (_world, machine) => {
    const { alarms } = machine.member!.replica;
    alarms.activate(idOf(machine), AlarmType.corrupt);
    return () => alarms.deactivate(idOf(machine), AlarmType.corrupt);
  },
};

for (const [reason, begin] of Object.entries(DEFECTS)) {
  test(`a member is not chosen while ${reason}, and the leader says so`, () => {
    const { world, machines, logged } = started([0, 0, 1]);
    world.clock.runFor(500);
    const end = begin(world, machines[2]!);
    assertLeaderAfter(world, 70_000, "m0");
    assert.deepEqual(logged(TRANSFERRING), []);
    assert.match(String(logged(CANNOT_LEAD).at(-1)!["reason"]), new RegExp(`^${reason}`, "u"));
    assert.ok(logged(CANNOT_LEAD).length <= 2, "the line is not repeated for every check");
    end();
    assertLeaderAfter(world, SETTLE_MS, "m2");
  });
}

test("a member that is down does not hold back the next priority", () => {
  const { world, machines } = started([0, 1, 2]);
  world.kill(machines[2]!, "kill");
  assertLeaderAfter(world, SETTLE_MS, "m1");
});

test("a learner is never chosen", () => {
  const { world, machines, logged } = started([0, 0, 1], { strictReconfigCheck: false });
  const request = encodeMemberPromoteRequestToBytes({ id: idOf(machines[2]!) });
  const enable = encodeFeatureRequestToBytes({ name: MEMBER_DEMOTION });
  world.clock.runFor(500);
  assert.ok(world.call(machines[0]!, "skeinpb.Settings/FeatureEnable", enable).ok);
  assert.ok(world.call(machines[0]!, "skeinpb.Members/Demote", request).ok);
  assertLeaderAfter(world, 2 * SETTLE_MS, "m0");
  assert.deepEqual(logged(TRANSFERRING), []);
});

test("a member asks an etcd leader for the leadership, once it has run for a while", () => {
  const { world, machines } = started([0, 0, 1]);
  const [etcd, , preferred] = machines as [Machine, Machine, Machine];
  world.clock.runFor(500);
  // etcd neither reads nor sends a priority.
  etcd.member!.transport.setLeaderPriority(idOf(preferred), null);
  preferred.member!.transport.setLeaderPriority(idOf(etcd), null);
  assertLeaderAfter(world, ETCD_LEADER_WAIT_MS, "m0");
  assertLeaderAfter(world, SETTLE_MS, "m2");
});

/** Each is what happens to the preferred member whenever it leads. It returns what ends that. */
const FAILURES: Record<string, (world: ClusterWorld, machine: Machine) => () => void> = {
  crashes: (world, machine) => {
    world.kill(machine, "kill");
    return () => world.start([machine]);
  },
  stalls: (world, machine) => {
    world.stall(machine);
    return () => world.resume(machine);
  },
  "loses its network": (world, machine) => {
    world.network.partition([machine.name], ["m0", "m1"]);
    return () => world.network.heal();
  },
  "has a hung disk": (_world, machine) => machine.disk.faults.hang(),
};
const FAILURE_MS = 4000;
const OBSERVED_MS = 600_000;
const PUT_INTERVAL_MS = 500;

/** The part of the puts to the first machine that succeed within `PUT_INTERVAL_MS`. */
function availability(world: ClusterWorld, beforePut: () => void): number {
  let timely = 0;
  for (let at = 0; at < OBSERVED_MS; at += PUT_INTERVAL_MS) {
    beforePut();
    let isWritten = false;
    world.machines[0]!.member!.call("Put", putBytes("k", "v"), ({ ok }) => (isWritten = ok));
    world.clock.runFor(PUT_INTERVAL_MS);
    if (isWritten) timely += 1;
  }
  return timely / (OBSERVED_MS / PUT_INTERVAL_MS);
}

for (const [failure, begin] of Object.entries(FAILURES)) {
  test(`a preferred member that ${failure} whenever it leads is tried ever more rarely`, () => {
    const { world, machines, logged } = started([0, 0, 1]);
    const preferred = machines[2]!;
    let isFailing = false;
    const share = availability(world, () => {
      if (isFailing || preferred.member?.replica.group.isLeader !== true) return;
      isFailing = true;
      const end = begin(world, preferred);
      world.clock.startTimer(FAILURE_MS, () => {
        end();
        isFailing = false;
      });
    });
    const transfers = logged(TRANSFERRING).length;
    assert.ok(transfers >= 3 && transfers <= 7, `${transfers} transfers`);
    assert.ok(share > 0.96, `availability ${share}`);
  });
}

test("a transfer that fails is repeated ever more rarely", () => {
  const { world, machines, logged } = started([0, 0, 1]);
  const { group } = machines[2]!.member!.replica;
  const receive = group.receive.bind(group);
  group.receive = (message) => {
    if (message.type !== MessageType.timeoutNow) receive(message);
  };
  const share = availability(world, () => {});
  const failures = logged("failed to transfer leadership by priority");
  assert.deepEqual(
    failures.map((fields) => fields["retry-in"]),
    ["15s", "30s", "60s", "120s", "240s", "300s"],
  );
  assert.ok(share > 0.96, `availability ${share}`);
});
