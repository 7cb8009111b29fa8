// The primary changes while a write waits for the synchronous standby (docs/design/standbys.md).
import assert from "node:assert/strict";
import { test } from "node:test";
import * as pb from "../../../src/proto/gen/skeinpb.ts";
import { Calls, decoded, putRequest } from "./calls.ts";
import { copyOf, force, readFile, rollBack } from "./directories.ts";
import { FederationWorld, type Host, serves, stateOf, statusOf } from "./world.ts";

/** Cuts the synchronous standby off, and begins a put and a switch-over after `delayMs`. */
function stuckSwitchover(hasWitness: boolean, delayMs: number, standbySize = 1) {
  const world = new FederationWorld(1);
  world.network.latencyMs = { min: 40, max: 60 };
  const calls = new Calls(world);
  const east = world.add("east", 1);
  const west = world.add("west", standbySize, east);
  const north = world.add("north", 1, east);
  const witness = world.add("witness", 1);
  world.start(world.clusters.flatMap(({ hosts }) => hosts));
  world.until("the standbys", () => serves(west, "STANDBY") && serves(north, "STANDBY"));
  if (hasWitness) calls.useWitness(east, witness);
  calls.useSynchronous(east, west);
  world.clock.runFor(delayMs);
  world.cut(west.hosts);
  const successor = north.hosts[0]!;
  const put = { isAcknowledged: false };
  successor.member!.call("Put", putRequest("queued", "1"), ({ ok }) => (put.isAcknowledged = ok));
  world.clock.runFor(500);
  const name = pb.encodeClusterNameToBytes({ name: "north" });
  east.hosts[0]!.member!.call("skeinpb.Federation/Switchover", name, () => {});
  world.clock.runFor(3000);
  return { world, calls, west, successor, put };
}

// The primary can step down while the successor reads the witness, so a check of the queue before
// that read misses writes that the synchronous standby lacks.
test("the successor waits, at whichever moment of its reads of the witness it is named", () => {
  for (let delayMs = 0; delayMs < 700; delayMs += 50) {
    const { successor, put } = stuckSwitchover(true, delayMs);
    assert.equal(put.isAcknowledged, false, `after ${delayMs} ms`);
    assert.match(statusOf(successor)!.problem, /the switch-over waits.*federation promote/u);
  }
});

test("the standby's return ends the wait, but a member that has left it by force does not", () => {
  for (const isForced of [false, true]) {
    const { world, west, successor } = stuckSwitchover(false, 0, 3);
    const [survivor, ...majority] = west.hosts;
    if (isForced) {
      world.kill(majority);
      force(world, survivor!);
      world.start([survivor!]);
    }
    world.network.heal();
    world.clock.runFor(20_000);
    assert.equal(stateOf(successor)!.isPrimary, !isForced);
  }
});

test("the advised promotion warns, and lets writes succeed until the standby is back", () => {
  for (const hasWitness of [false, true]) {
    const { world, calls, west, successor } = stuckSwitchover(hasWitness, 0);
    const outlook = decoded(calls.promote(successor, { dryRun: true }), pb.decodePromoteResponse);
    assert.equal(outlook.lossless, true);
    assert.match(outlook.warnings.join(), /do not wait for the synchronous standby west/u);
    assert.ok(calls.promote(successor).ok);
    calls.put(successor, "later", "2");
    world.network.heal();
    const isActive = () => statusOf(successor)!.synchronousState === pb.SynchronousState.ACTIVE;
    world.until("synchronous mode", isActive);
    assert.equal(calls.get(west.hosts[0]!, "queued"), "1");
    assert.equal(calls.get(west.hosts[0]!, "later"), "2");
  }
});

/** East is the primary, west its synchronous standby, and north a further standby. */
function threeClusters(hasWitness = false) {
  const world = new FederationWorld(1);
  world.network.latencyMs = { min: 40, max: 60 };
  const calls = new Calls(world);
  const east = world.add("east", 1);
  const west = world.add("west", 1, east);
  const north = world.add("north", 1, east);
  const e = east.hosts[0]!;
  const w = west.hosts[0]!;
  const n = north.hosts[0]!;
  world.start([e, w, n]);
  world.until("the standbys", () => serves(west, "STANDBY") && serves(north, "STANDBY"));
  if (hasWitness) {
    const witness = world.add("witness", 1);
    world.start(witness.hosts);
    world.clock.runFor(3000);
    calls.useWitness(east, witness);
  }
  calls.useSynchronous(east, west);
  world.clock.runFor(3000);
  const acknowledged: string[] = [];
  const beginPut = (host: Host, key: string): void => {
    host.member!.call("Put", putRequest(key, "1"), ({ ok }) => ok && acknowledged.push(key));
  };
  return { world, calls, east, west, north, e, w, n, acknowledged, beginPut };
}

function isReported(host: Host, key: string): boolean {
  const { reports } = statusOf(host)!;
  return reports.some(({ path }) => readFile(host.disk, path).includes(`"${btoa(key)}"`));
}

test("the old primary reports the queued writes that its lost successor has acknowledged", () => {
  const { world, calls, east, e, w, n, acknowledged, beginPut } = threeClusters();
  world.cut([n]);
  const name = pb.encodeClusterNameToBytes({ name: "west" });
  e.member!.call("skeinpb.Federation/Switchover", name, () => {});
  let ticks = 0;
  world.until("the switch-over", () => {
    ticks += 1;
    if (ticks % 4 === 0) beginPut(w, `key${ticks}`);
    return stateOf(w)!.isPrimary;
  });
  world.kill([w]);
  assert.ok(calls.promote(n).ok);
  assert.ok(stateOf(e)!.queue.size > 0, "east has not heard of the new epoch");
  world.network.heal();
  world.until("the seed", () => serves(east, "STANDBY", 2));
  assert.ok(acknowledged.length > 0);
  for (const key of acknowledged) assert.ok(isReported(e, key), key);
});

test("a standby reports a queued write whose release it has missed", () => {
  const { world, calls, west, north, e, w, n, acknowledged, beginPut } = threeClusters();
  const copy = copyOf(world, west);
  beginPut(e, "queued");
  world.until("north's queue", () => stateOf(n)!.queue.size > 0);
  world.cut([n]);
  world.until("the acknowledgement", () => acknowledged.length > 0);
  world.kill([e]);
  rollBack(world, west, copy);
  world.start([w]);
  world.clock.runFor(3000);
  assert.ok(calls.promote(w).ok);
  assert.equal(stateOf(n)!.queue.size, 1, "north has not heard of the release");
  world.network.heal();
  world.until("the seed", () => serves(north, "STANDBY", 2));
  assert.ok(isReported(n, "queued"));
});

test("the old primary reports a queued write that a promoted standby has acknowledged", () => {
  const { world, calls, east, e, w, n, acknowledged, beginPut } = threeClusters();
  world.cut([n]);
  beginPut(w, "queued");
  world.until("west's queue", () => stateOf(w)!.queue.size > 0);
  world.cut([e]);
  assert.ok(calls.promote(w).ok);
  world.until("the acknowledgement", () => acknowledged.length > 0);
  world.kill([w]);
  assert.ok(calls.promote(n).ok);
  assert.equal(stateOf(e)!.queue.size, 1, "east has not heard of the promotion");
  world.network.heal();
  world.until("the seed", () => serves(east, "STANDBY", 2));
  assert.ok(isReported(e, "queued"));
});

test("after a lossless fail-over, no cluster reports the writes in its queue", () => {
  const { world, east, west, north, e, w, n, beginPut } = threeClusters(true);
  world.cut([w]);
  beginPut(e, "queued");
  world.until("north's queue", () => stateOf(n)!.queue.size > 0);
  world.kill([e]);
  world.network.heal();
  world.until("the fail-over", () => serves(west, "PRIMARY", 2));
  assert.ok(stateOf(w)!.epoch!.lossless);
  world.start([e]);
  world.until("the seeds", () => serves(east, "STANDBY", 2) && serves(north, "STANDBY", 2));
  assert.deepEqual(statusOf(e)!.reports, []);
  assert.deepEqual(statusOf(n)!.reports, []);
});
