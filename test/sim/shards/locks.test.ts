import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../src/base/testing/bytes.ts";
import { encodeLeaseGrantRequestToBytes } from "../../../src/proto/gen/etcdserverpb.ts";
import * as pb from "../../../src/proto/gen/v3electionpb.ts";
import { ClusterLockClients } from "../cluster/lock-clients.ts";
import { text } from "../cluster/simulation/keys.ts";
import type { Machine } from "../cluster/world.ts";
import { leaderKeyOf, valueOf } from "../lock/world.ts";
import type { Outcome } from "../sim-member.ts";
import { shardedWorld } from "./world.ts";

const SEED = Number(process.env["SEED"] ?? 1);
const LIMIT_MS = 30_000;
const ELECTION = "v3electionpb.Election";

test(`clients ask several members for a lock during faults; one has it (SEED=${SEED})`, () => {
  const world = shardedWorld(SEED, { members: 3, config: { shards: 2, shardReplicas: 2 } });
  const clients = new ClusterLockClients(SEED, 4, true, world);
  clients.run(Number(process.env["RUN_MS"] ?? 1));
  assert.deepEqual(clients.problems, []);
  assert.deepEqual(world.fatal, []);
  assert.ok(clients.given > 4, `only ${clients.given} were given`);
  const held = ({ member }: Machine): number => {
    const { memory, queues, waiters, keys } = member!.replica.service.locks;
    return queues.size + waiters.size + keys.size + memory.usedBytes;
  };
  assert.ok(world.clock.runUntil(() => !world.machines.some(held), LIMIT_MS));
});

test("candidates lead in order, a cancelled one leaves no key, and an observer sees all", () => {
  const world = shardedWorld(SEED, { members: 3, config: { shards: 6, shardReplicas: 1 } });
  world.start();
  world.newLeader();
  const [a, b, c] = world.machines as [Machine, Machine, Machine];
  const until = (holds: () => boolean): void => assert.ok(world.clock.runUntil(holds, LIMIT_MS));
  const name = utf8("e");
  const ofName = pb.encodeLeaderRequestToBytes({ name });
  const seen: string[] = [];
  c.member!.call(
    `${ELECTION}/Observe`,
    ofName,
    () => {},
    (bytes) => {
      seen.push(valueOf(pb.decodeLeaderResponse(bytes, 0, bytes.length)));
    },
  );
  const won: Outcome[] = [];
  const calls = [a, b, c].map((machine, at) => {
    const lease = BigInt(at + 1);
    world.call(machine, "Lease/LeaseGrant", encodeLeaseGrantRequestToBytes({ id: lease, ttl: 99 }));
    const request = pb.encodeCampaignRequestToBytes({ name, lease, value: utf8(`v${lease}`) });
    const callId = machine.member!.call(`${ELECTION}/Campaign`, request, (end) => won.push(end));
    while (world.get(a, `e/${lease}`) === undefined) world.clock.runFor(10);
    return callId;
  });
  until(() => seen.length === 1 && won.length === 1);
  const leader = leaderKeyOf(won[0]!);
  const proclaim = pb.encodeProclaimRequestToBytes({ leader, value: utf8("new") });
  assert.ok(world.call(b, `${ELECTION}/Proclaim`, proclaim).ok);
  const told = world.call(c, `${ELECTION}/Leader`, ofName);
  assert.ok(told.ok);
  assert.equal(valueOf(pb.decodeLeaderResponse(told.message, 0, told.message.length)), "new");
  b.member!.cancel(calls[1]!);
  until(() => b.member!.replica.service.locks.keys.size === 0);
  assert.equal(world.get(a, "e/2"), undefined);
  assert.equal(won.length, 1);
  assert.ok(world.call(b, `${ELECTION}/Resign`, pb.encodeResignRequestToBytes({ leader })).ok);
  until(() => seen.length === 3 && won.length === 2);
  assert.deepEqual(seen, ["v1", "new", "v3"]);
  assert.equal(text(leaderKeyOf(won[1]!).key), "e/3");
});
