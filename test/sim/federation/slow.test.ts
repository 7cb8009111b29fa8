// Participants of a federation that are slow, and not dead.

import assert from "node:assert/strict";
import { test } from "node:test";
import { FULL_TIER } from "../../../src/base/testing/tier.ts";
import { MessageType } from "../../../src/raft/message.ts";
import { putRequest } from "./calls.ts";
import { started } from "./setup.ts";
import { type Host, serves, statusOf } from "./world.ts";

const HUNG_MS = 600_000;

function setDiskMs(hosts: readonly Host[], ms: number): void {
  for (const { diskMs } of hosts) Object.assign(diskMs, { min: ms, max: ms });
}

for (const [size, hung] of [
  [1, 1],
  [3, 2],
  [3, 3],
] as const) {
  test(
    `a primary with ${hung} of ${size} disks hung is replaced`,
    size > 1 ? FULL_TIER : {},
    () => {
      const { world, calls, east, west, witness, w } = started({ size });
      calls.useWitness(east, witness);
      setDiskMs(east.hosts.slice(0, hung), HUNG_MS);
      world.clock.runFor(8000);
      assert.equal(statusOf(east.hosts[0]!)!.serving, false);
      world.until("a fail-over", () => serves(west, "PRIMARY", 2), 40_000);
      calls.put(w, "after", "1");
    },
  );
}

test("one hung disk of three causes no fail-over", FULL_TIER, () => {
  for (const at of [0, 1, 2]) {
    const { world, calls, east, west, witness, w } = started({ size: 3 });
    calls.useWitness(east, witness);
    setDiskMs([east.hosts[at]!], HUNG_MS);
    world.clock.runFor(40_000);
    assert.ok(serves(west, "STANDBY", 1), world.describe());
    calls.put(w, "after", "1");
  }
});

test("a synchronous standby leaves a follower whose disk is slow", FULL_TIER, () => {
  const { world, calls, east, west } = started({ size: 3 });
  calls.useSynchronous(east, west);
  const leader = east.hosts.find(({ member }) => member!.replica.group.isLeader)!;
  const load = (seconds: number): number => {
    let acknowledged = 0;
    for (let count = 0; count < 10 * seconds; count++) {
      leader.member!.call("Put", putRequest("key", "1"), ({ ok }) => void (acknowledged += +ok));
      world.clock.runFor(100);
    }
    return acknowledged;
  };
  // The second round finds the standby at a follower, if it has left the first slow one for that.
  const followers = east.hosts.filter((host) => host !== leader);
  for (const slow of [...followers, ...followers]) {
    setDiskMs([slow], 1000);
    load(8);
    assert.ok(load(5) >= 48, `the writes wait for ${slow.name}`);
    setDiskMs([slow], 1);
    load(5);
  }
});

test("a switch-over completes at a witness whose disk is slow", () => {
  const { world, calls, east, west, witness, e, w } = started();
  calls.useWitness(east, witness);
  setDiskMs(witness.hosts, 800);
  assert.ok(calls.switchover(e).ok);
  world.until("the new primary", () => serves(west, "PRIMARY", 2));
  calls.put(w, "after", "1");
});

test("a follower of the primary with a slow disk passes its own clients' writes on", () => {
  const { world, east } = started({ size: 3 });
  const follower = east.hosts.find(({ member }) => !member!.replica.group.isLeader)!;
  setDiskMs([follower], 500);
  let acknowledged = 0;
  for (let count = 0; count < 50; count++) {
    follower.member!.call("Put", putRequest("key", "1"), ({ ok }) => void (acknowledged += +ok));
    world.clock.runFor(200);
  }
  world.clock.runFor(8000);
  assert.equal(acknowledged, 50);
});

test("a switch-over loses no write that is still on its way to the standby", FULL_TIER, (t) => {
  for (const isWrittenBefore of [true, false]) {
    const { world, calls, east, west, witness, e, w } = started();
    calls.useWitness(east, witness);
    // As behind a large message on a thin link, the stream is alive, but completes no entry.
    const { proposer } = w.member!.replica.service.shared;
    const held = t.mock.method(proposer, "proposeAsLeader", () => null);
    if (isWrittenBefore) calls.put(e, "last", "1");
    setDiskMs([e], 300);
    e.member!.call("skeinpb.Federation/Switchover", new Uint8Array(0), () => {});
    if (!isWrittenBefore) calls.put(e, "last", "1");
    world.clock.runFor(40_000);
    held.mock.restore();
    world.until("a primary", () => serves(east, "PRIMARY") || serves(west, "PRIMARY"));
    assert.equal(calls.get(serves(east, "PRIMARY") ? e : w, "last"), "1");
  }
});

test("a follower of the primary that is behind hides no lag of a standby", (t) => {
  const { world, calls, east, west } = started({ size: 3 });
  const leader = east.hosts.find(({ member }) => member!.replica.group.isLeader)!;
  const follower = east.hosts.find((host) => host !== leader)!;
  // The standby reaches only this follower.
  world.cut(
    west.hosts,
    east.hosts.filter((host) => host !== follower),
  );
  world.clock.runFor(10_000);
  const w = west.hosts.find(({ member }) => member!.replica.group.isLeader)!;
  assert.equal(statusOf(w)!.serving, true);
  // As on a thin link, heartbeats arrive and entries do not.
  const { group } = follower.member!.replica;
  const receive = group.receive.bind(group);
  t.mock.method(group, "receive", (...args: Parameters<typeof receive>) => {
    if (args[0].type !== MessageType.app) receive(...args);
  });
  calls.put(leader, "key", "1");
  world.clock.runFor(12_000);
  const own = statusOf(w)!.clusters.find(({ name }) => name === "west")!;
  assert.ok(own.lagMs > 10_000, `a lag of ${own.lagMs} ms\n${world.describe()}`);
});
