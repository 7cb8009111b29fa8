/** A leader that is much slower than another voter gives way, and no other leader does. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../src/base/prng.ts";
import type { Logger } from "../../../src/platform/logger.ts";
import { shardedWorld } from "../shards/world.ts";
import { ClusterWorld, type Machine, putBytes } from "./world.ts";

const STEP_MS = 50;
const PUT_INTERVAL_MS = 250;

/** Sets the state of a machine for the step that begins `atMs` after the start of a fault. */
type Sickness = (world: ClusterWorld, machine: Machine, atMs: number) => void;

function stutter(pauseMs: number, periodMs: number): Sickness {
  return (world, machine, atMs) => {
    if (atMs % periodMs < pauseMs) world.stall(machine);
    else world.resume(machine);
  };
}

const SICKNESSES = {
  pauses: stutter(450, 500),
  "slow-disk": (_world, { diskMs }) => void Object.assign(diskMs, { min: 150, max: 200 }),
} satisfies Record<string, Sickness>;

function cure(world: ClusterWorld, machine: Machine): void {
  world.resume(machine);
  Object.assign(machine.diskMs, { min: 0.1, max: 1 });
}

/** Starts a cluster in which m0 leads. `reasons` collects the reason of each transfer. */
function started(world = new ClusterWorld(1, 3), firstPriority = 0) {
  const reasons: unknown[] = [];
  const logger: Logger = {
    enabled: () => true,
    with: () => logger,
    log: (_level, message, fields = {}) => {
      if (message.startsWith("transferring leadership")) reasons.push(fields["reason"]);
    },
  };
  world.tuning = { ...world.tuning, logger };
  world.leaderPriorityOf = (name) => (name === "m0" ? firstPriority : 0);
  world.start();
  const first = world.machines[0]!;
  first.member!.replica.group.advanceElection(1000);
  assert.equal(world.newLeader(), first);
  world.clock.runFor(5000);
  return { world, first, reasons };
}

/** Calls `step` for `ms`, with puts at m2. Returns the longest wait, or Infinity after an error. */
function underLoad(world: ClusterWorld, ms: number, step = (_atMs: number): void => {}): number {
  const { clock, machines } = world;
  let longestMs = 0;
  for (let atMs = 0; atMs < ms; atMs += STEP_MS) {
    step(atMs);
    const sentMs = clock.monotonicMs();
    if (atMs % PUT_INTERVAL_MS === 0) {
      machines[2]!.member!.call("Put", putBytes("k", "v"), ({ ok }) => {
        longestMs = Math.max(longestMs, ok ? clock.monotonicMs() - sentMs : Infinity);
      });
    }
    clock.runFor(STEP_MS);
  }
  return longestMs;
}

for (const [reason, sicken] of Object.entries<Sickness>(SICKNESSES)) {
  test(`${reason}: the leader gives way within 5 s, and no put fails`, () => {
    const { world, first, reasons } = started();
    const step = (atMs: number): void => sicken(world, first, atMs);
    assert.ok(underLoad(world, 5000, step) < 1500);
    assert.notEqual(world.leader, first);
    assert.ok(underLoad(world, 10_000, step) < 50);
    assert.deepEqual(reasons, [reason]);
    const sample = `skein_server_leader_transfers_total{reason="${reason}"} 1\n`;
    assert.ok(first.member!.metricsText().includes(sample));
  });

  test(`${reason}: the leader stays if all members are equally slow, and when they recover`, () => {
    const { world, first, reasons } = started();
    underLoad(world, 30_000, (atMs) => {
      world.machines.forEach((machine, at) => sicken(world, machine, atMs + 150 * at));
    });
    for (const machine of world.machines) cure(world, machine);
    underLoad(world, 8000);
    assert.deepEqual(reasons, []);
    assert.equal(world.leader, first);
  });

  test(`${reason}: a slow follower moves nothing`, () => {
    const { world, reasons } = started();
    assert.ok(underLoad(world, 15_000, (atMs) => sicken(world, world.machines[1]!, atMs)) < 50);
    assert.deepEqual(reasons, []);
  });

  test(`${reason}: a preferred member leads again only when it has recovered`, () => {
    const { world, first, reasons } = started(undefined, 1);
    underLoad(world, 45_000, (atMs) => sicken(world, first, atMs));
    assert.deepEqual(reasons, [reason]);
    cure(world, first);
    underLoad(world, 15_000);
    assert.deepEqual(reasons, [reason, "priority"]);
    assert.equal(world.leader, first);
  });
}

/** Holds the packets to `machine` for 400 of each 500 ms, as TCP does on a link with losses. */
function losePackets({ machines, network }: ClusterWorld, machine: Machine, atMs: number): void {
  for (const { name } of machines.filter((other) => other !== machine)) {
    if (atMs % 500 < 400) network.block(name, machine.name);
    else network.unblock(name, machine.name);
  }
}

test("a leader that loses many packets gives way, and its successor stays", () => {
  const { world, first, reasons } = started();
  underLoad(world, 8000, (atMs) => losePackets(world, first, atMs));
  assert.notEqual(world.leader, first);
  assert.ok(underLoad(world, 20_000, (atMs) => losePackets(world, first, atMs)) < 50);
  assert.deepEqual(reasons, ["late-answers"]);
});

test("that leader gives way although its successor's last acknowledgement never comes", () => {
  const { world, first, reasons } = started();
  const others = world.machines.filter((other) => other !== first);
  const { group } = first.member!.replica;
  const transfer = group.transferLeadership.bind(group);
  let hasBegun = false;
  group.transferLeadership = (to) => {
    hasBegun = true;
    for (const { name } of others) world.network.block(name, first.name);
    assert.ok(group.proposeAsLeader(new Uint8Array(0)));
    transfer(to);
  };
  for (let atMs = 0; !hasBegun && atMs < 10_000; atMs += STEP_MS) {
    losePackets(world, first, atMs);
    world.clock.runFor(STEP_MS);
  }
  world.clock.runFor(600);
  assert.deepEqual(reasons, ["late-answers"]);
  assert.ok(others.some(({ member }) => member!.replica.group.isLeader));
});

/** TCP's shortest time-out for a retransmission on Linux. */
const RETRANSMISSION_MS = 200;

/** Returns a step in which each link may lose a packet, and then holds its data as TCP does. */
function lossOnAllLinks({ machines, network }: ClusterWorld, chance: number) {
  const prng = new Prng(1);
  const links = machines.flatMap((from) =>
    machines.filter((to) => to !== from).map((to) => ({ from, to, heldUntilMs: 0 })),
  );
  return (atMs: number): void => {
    for (const link of links) {
      if (atMs < link.heldUntilMs) continue;
      network.unblock(link.from.name, link.to.name);
      if (!prng.chance(chance)) continue;
      network.block(link.from.name, link.to.name);
      link.heldUntilMs = atMs + RETRANSMISSION_MS * (prng.chance(chance) ? 3 : 1);
    }
  };
}

// A follower cannot tell its own losses from those of its leader, so it always seems healthier.
test("if all links lose packets, the leadership moves now and then, and no put fails", () => {
  const { world, reasons } = started();
  assert.ok(underLoad(world, 600_000, lossOnAllLinks(world, 0.2)) < Infinity);
  assert.ok(reasons.includes("late-answers"), "it stays: correct docs/guides/data-centres.md");
  // Each member is passed over for 15, 30, 60, 120 and 240 s, so it gives way at most six times.
  assert.ok(reasons.length <= 18, `${reasons.length} transfers`);
});

test("single long pauses move nothing", () => {
  const { world, first, reasons } = started();
  underLoad(world, 20_000, (atMs) => stutter(800, 5000)(world, first, atMs));
  assert.deepEqual(reasons, []);
  assert.equal(world.leader, first);
});

test("a distant leader gives way although it pauses during each round trip", () => {
  const { world, first, reasons } = started();
  world.network.latencyMs = { min: 30, max: 35 };
  underLoad(world, 12_000, (atMs) => stutter(650, 700)(world, first, atMs));
  assert.deepEqual(reasons, ["pauses"]);
  assert.notEqual(world.leader, first);
});

test("a leader whose disk is stuck gives way after an election timeout", () => {
  const { world, first, reasons } = started();
  first.disk.faults.hang();
  underLoad(world, 1500);
  assert.deepEqual(reasons, ["stuck-disk"]);
  assert.notEqual(world.leader, first);
});

test("if each member is slow while it leads, transfers become ever rarer", () => {
  const { world, reasons } = started(undefined, 1);
  underLoad(world, 240_000, (atMs) => {
    for (const machine of world.machines) {
      if (machine === world.leader) SICKNESSES.pauses(world, machine, atMs);
      else cure(world, machine);
    }
  });
  // Each member is passed over for 15, 30, 60 and 120 s, so it gives way at most five times.
  assert.ok(reasons.length >= 3 && reasons.length <= 15, `${reasons.length} transfers`);
});

test("on shards, the leader of the control group gives way", () => {
  const { world, first, reasons } = started(shardedWorld(1, { members: 3, config: { shards: 4 } }));
  assert.ok(underLoad(world, 8000, (atMs) => SICKNESSES.pauses(world, first, atMs)) < Infinity);
  assert.deepEqual(reasons, ["pauses"]);
  assert.notEqual(world.leader, first);
});
