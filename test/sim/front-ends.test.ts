import assert from "node:assert/strict";
import { test } from "node:test";
import { grpcBlock, grpcMessage, RawClient } from "../../src/edge/testing/raw-client.ts";
import { grpcLimits } from "../../src/edge/grpc/limits.ts";
import { GrpcServer } from "../../src/edge/grpc/server.ts";
import { NodeGzip } from "../../src/platform/node/gzip.ts";
import { MemoryBudget } from "../../src/platform/sched/memory-budget.ts";
import { Scheduler } from "../../src/platform/sched/scheduler.ts";
import {
  createWatchCreateRequest,
  encodeWatchRequestToBytes,
} from "../../src/proto/gen/etcdserverpb.ts";
import { encodeLockRequestToBytes } from "../../src/proto/gen/v3lockpb.ts";
import { data, headers } from "../../src/wire/h2/testing/raw-frames.ts";
import { type Outcome, SILENT } from "./sim-member.ts";
import { WatchWorld } from "./watch/world.ts";

const LOCK = encodeLockRequestToBytes({ name: Buffer.from("name"), lease: 0n });

/** A member with a real gRPC server beside the simulator's front ends. */
function newRig() {
  const world = new WatchWorld({ seed: 1 });
  const { clock, member } = world;
  const platform = {
    clock,
    logger: SILENT,
    scheduler: new Scheduler(clock),
    memory: new MemoryBudget(),
  };
  const server = new GrpcServer({
    ...platform,
    dispatcher: member.dispatcher,
    gzip: new NodeGzip(),
    limits: grpcLimits({}),
  });
  const client = new RawClient(clock);
  client.server.attach(server.accept(client.server)!);
  client.hello();
  return { world, server, client };
}

test("two front ends share a service, and gRPC receives watch events as one batch", (t) => {
  const { world, server, client } = newRig();
  const sendFramed = t.mock.method(server.replies, "sendFramed");
  const value = { ...createWatchCreateRequest(), key: Buffer.from("k") };
  const create = encodeWatchRequestToBytes({ requestUnion: { case: "createRequest", value } });
  client.send(headers(1, grpcBlock("/etcdserverpb.Watch/Watch"), false));
  for (let i = 0; i < 10; i++) client.send(data(1, grpcMessage(create), false));
  world.clock.runFor(10);
  const other = world.open();
  world.watch(other, "k");
  world.put("k", "hello");
  world.drain(other);
  assert.equal(client.outcome(1).match(/hello/g)?.length, 10);
  assert.deepEqual(
    sendFramed.mock.calls.map((call) => call.arguments[4]),
    [10],
  );
  server.close();
  world.put("k", "again");
  world.drain(other);
  assert.equal(world.responses(other).flatMap(({ events }) => events).length, 2);
  assert.equal(world.member.dispatcher.calls.size, 1);
});

test("the in-process calls of a lock carry the caller of the Lock call", () => {
  const { world, client } = newRig();
  const seen: string[] = [];
  world.member.dispatcher.intercept({
    admit: (call) => {
      if (call.method.name === "Lock") call.caller = { ...call.caller, user: "alice" };
      return null;
    },
    ended: ({ method, caller }) => seen.push(`${method.name} ${caller.user} ${caller.address}`),
  });
  client.send(
    headers(1, grpcBlock("/v3lockpb.Lock/Lock"), false),
    data(1, grpcMessage(LOCK), true),
  );
  world.clock.runFor(500);
  assert.deepEqual(
    seen,
    ["LeaseGrant", "Txn", "Lock"].map((name) => `${name} alice client:1`),
  );
});

test("after a detach, a lock call gets Unavailable and a health stream continues", () => {
  const { member } = new WatchWorld({ seed: 1 });
  const outcomes: Outcome[] = [];
  member.call("v3lockpb.Lock/Lock", LOCK, (outcome) => outcomes.push(outcome));
  member.call("grpc.health.v1.Health/Watch", new Uint8Array(0), (outcome) =>
    outcomes.push(outcome),
  );
  member.dispatcher.detach();
  member.replica.service.endStreams();
  assert.deepEqual(outcomes, [{ ok: false, code: 14, text: "etcdserver: request timed out" }]);
  member.dispatcher.attach(member.replica.service);
  member.replica.service.endStreams();
  assert.deepEqual(outcomes[1], { ok: false, code: 1, text: "Stream has ended." });
});
