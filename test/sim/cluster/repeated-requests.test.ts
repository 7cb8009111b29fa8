import assert from "node:assert/strict";
import { test } from "node:test";
import { field, message } from "../../compat/errors/proto-writer.ts";
import type { Outcome } from "../sim-member.ts";
import { ClusterWorld, putBytes } from "./world.ts";

const LOCK = message([1, "l"], [2, 1n]);
const LEADER_KEY = message([1, "l"], [2, "l/1"], [3, 2n], [4, 1n]);

/** One request for each way into the log. Each makes one entry, once lease 1 holds the lock `l`. */
const REQUESTS: readonly (readonly [string, Uint8Array])[] = [
  ["KV/Put", putBytes("k", "v")],
  ["KV/Txn", field(2, field(2, putBytes("t", "v")))],
  ["KV/DeleteRange", field(1, "k")],
  ["KV/Compact", field(1, 1n)],
  ["Lease/LeaseGrant", message([1, 600n], [2, 2n])],
  ["Lease/LeaseRevoke", field(1, 2n)],
  ["Auth/RoleAdd", field(1, "role")],
  ["Maintenance/Alarm", message([1, 2n], [2, 7n], [3, 1n])],
  ["v3lockpb.Lock/Lock", message([1, "other"], [2, 1n])],
  ["v3electionpb.Election/Campaign", message([1, "election"], [2, 1n])],
  ["v3electionpb.Election/Proclaim", message([1, LEADER_KEY], [2, "v"])],
  ["v3electionpb.Election/Resign", field(1, LEADER_KEY)],
  ["v3lockpb.Lock/Unlock", field(1, "l/1")],
];

/** Sends all requests to a follower whose leader has just frozen. */
function sendToFrozenLeader() {
  const world = new ClusterWorld(1, 3);
  world.start();
  const leader = world.newLeader();
  const follower = world.machines.find((machine) => machine !== leader)!;
  assert.ok(world.call(follower, "Lease/LeaseGrant", message([1, 600n], [2, 1n])).ok);
  assert.ok(world.call(follower, "v3lockpb.Lock/Lock", LOCK).ok);
  world.clock.runFor(5000);
  world.stall(leader);
  const member = follower.member!;
  const { group } = member.replica;
  const before = group.lastIndex;
  const outcomes = new Map<string, Outcome>();
  const calls = REQUESTS.map(([method, request]) =>
    member.call(method, request, (outcome) => outcomes.set(method, outcome)),
  );
  world.clock.runFor(100);
  /** Lets the old leader return after an election. Returns the number of committed requests. */
  const finish = (): number => {
    world.clock.runFor(1500);
    world.resume(leader);
    world.clock.runFor(1500);
    // The new leader's first entry is no request.
    return group.commitIndex - before - 1;
  };
  return { member, calls, outcomes, finish };
}

test("each kind of request that a frozen leader has lost succeeds, and commits once", () => {
  const { outcomes, finish } = sendToFrozenLeader();
  assert.equal(finish(), REQUESTS.length);
  for (const [method] of REQUESTS) assert.equal(outcomes.get(method)?.ok, true, method);
});

test("none of them commits if its client has cancelled it meanwhile", () => {
  const { member, calls, finish } = sendToFrozenLeader();
  for (const callId of calls) member.cancel(callId);
  assert.equal(finish(), 0);
});
