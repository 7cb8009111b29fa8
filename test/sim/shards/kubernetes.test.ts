/** Kubernetes' storage tests have time limits. This test has them in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../src/base/testing/bytes.ts";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import type { ClusterWorld, Machine } from "../cluster/world.ts";
import { isAt, putOp, rangeOp } from "./requests.ts";
import { encoded } from "./watch/shared-streams.ts";
import { groupsOf, shardedWorld } from "./world.ts";

/** Kubernetes' tightest limit for a write. It is a fifth of a heartbeat. */
const PROMPT_MS = 20;
const PODS = { key: utf8("/pods/"), rangeEnd: utf8("/pods0") };

/** Calls one member as an API server does, and asserts that each answer is prompt. */
function apiServer({ clock }: ClusterWorld, { member }: Machine) {
  let watched = 0;
  const stream = member!.open("Watch/Watch", (bytes) => {
    const { created, events, header } = pb.decodeWatchResponse(bytes, 0, bytes.length);
    if (!created) watched = events.at(-1)?.kv!.modRevision ?? header!.revision;
  });
  const startRevision = member!.replica.store.currentRevision + 1;
  const value = { ...pb.createWatchCreateRequest(), ...PODS, prevKv: true, startRevision };
  member!.send(stream, encoded({ case: "createRequest", value }));
  const call = (method: string, request: Uint8Array): Uint8Array => {
    const replies: Uint8Array[] = [];
    member!.call(method, request, (outcome) => {
      if (outcome.ok) replies.push(outcome.message);
    });
    const isPrompt = clock.runUntil(() => replies.length > 0, PROMPT_MS);
    assert.ok(isPrompt, method);
    return replies[0]!;
  };
  return {
    call,
    create(key: string, lease = 0n): pb.TxnResponse {
      const success = [putOp({ key, value: "v", lease })];
      const txn = { compare: [isAt(key, 0)], success, failure: [rangeOp(key)] };
      const reply = call("Txn", pb.encodeTxnRequestToBytes(txn));
      return pb.decodeTxnResponse(reply, 0, reply.length);
    },
    askProgress: () => member!.send(stream, encoded({ case: "progressRequest", value: {} })),
    awaitWatch(revision: number): void {
      clock.runUntil(() => watched >= revision, PROMPT_MS);
      assert.equal(watched, revision);
    },
  };
}

test("Kubernetes' requests wait for no timer, although no member holds all groups", () => {
  const diskMs = { min: 0.2, max: 0.5 };
  const world = shardedWorld(1, { members: 5, diskMs, config: { shards: 128 } });
  world.start();
  world.newLeader();
  world.clock.runFor(3000);
  assert.ok(world.machines.every(({ member }) => groupsOf(member!).size === 3));
  const servers = world.machines.map((machine) => apiServer(world, machine));
  for (let pods = 1; pods <= 60; pods += 1) {
    const server = servers[pods % servers.length]!;
    const id = BigInt(pods);
    // Idle groups stop their heartbeats.
    if (pods % 7 === 0) world.clock.runFor(3000);
    const { header } = server.create(`/pods/${pods}`);
    for (const each of servers) each.awaitWatch(header!.revision);
    assert.equal(server.create(`/pods/${pods}`).succeeded, false);
    server.call("Lease/LeaseGrant", pb.encodeLeaseGrantRequestToBytes({ id, ttl: 3600 }));
    const { revision } = server.create(`/events/${pods}`, id).header!;
    server.askProgress();
    server.awaitWatch(revision);
    server.call("Compact", pb.encodeCompactionRequestToBytes({ revision, physical: false }));
    const list = { ...pb.createRangeRequest(), ...PODS, limit: 7 };
    const page = server.call("Range", pb.encodeRangeRequestToBytes(list));
    assert.equal(pb.decodeRangeResponse(page, 0, page.length).count, pods);
  }
});
