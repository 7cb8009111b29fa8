// A switch-over to a third cluster, while a write waits for the synchronous standby (ADR 0040).
import assert from "node:assert/strict";
import { test } from "node:test";
import * as pb from "../../../src/proto/gen/skeinpb.ts";
import { Calls, decoded, putRequest } from "./calls.ts";
import { force } from "./directories.ts";
import { FederationWorld, serves, stateOf, statusOf } from "./world.ts";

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
