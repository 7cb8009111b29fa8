// The heaviest honest clients of a member in a small container, through its gRPC front end.
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../src/base/testing/bytes.ts";
import { grpcLimits } from "../../src/edge/grpc/limits.ts";
import { GrpcServer } from "../../src/edge/grpc/server.ts";
import { grpcBlock, grpcMessage } from "../../src/edge/testing/raw-client.ts";
import { socketPair } from "../../src/platform/memory-socket.ts";
import { NodeGzip } from "../../src/platform/node/gzip.ts";
import * as pb from "../../src/proto/gen/etcdserverpb.ts";
import { encodeLockRequestToBytes } from "../../src/proto/gen/v3lockpb.ts";
import { VirtualClock } from "../../src/sim/world/clock.ts";
import { VirtualDisk } from "../../src/sim/world/disk.ts";
import { H2Connection } from "../../src/wire/h2/connection.ts";
import { Recorder, takeAll } from "../../src/wire/h2/testing/recorder.ts";
import { SimMember } from "./sim-member.ts";

const MIB = 1024 * 1024;
const LIMIT_MS = 30_000;
const PUT = grpcBlock("/etcdserverpb.KV/Put");
const TXN = grpcBlock("/etcdserverpb.KV/Txn");

/** A member with a slow disk, and one connection that obeys flow control. */
function connected() {
  const clock = new VirtualClock();
  const disk = new VirtualDisk({ clock, seed: 1, latencyMs: { min: 20, max: 20 } });
  const member = new SimMember({ clock, disk, seed: 1, config: { memoryLimitBytes: 256 * MIB } });
  assert.ok(clock.runUntil(() => member.replica.isReady, LIMIT_MS));
  const { platform, dispatcher } = member;
  const limits = grpcLimits({});
  const server = new GrpcServer({ ...platform, dispatcher, gzip: new NodeGzip(), limits });
  const [socket, served] = socketPair(clock);
  served.attach(server.accept(served)!);
  // The status of each call that has ended, and each error of a stream or the connection.
  const ends: string[] = [];
  const recorder = new Recorder();
  const h2 = new H2Connection("client", {}, recorder);
  const onData = (chunk: Uint8Array): void => {
    h2.receive(chunk);
    socket.write(takeAll(h2));
    for (const event of recorder.events.splice(0)) {
      ends.push(...(/grpc-status=0|grpc-status=.*|^(?:reset|goaway).*/u.exec(event) ?? []));
    }
  };
  socket.attach({ onData, onDrain: () => {}, onEnd: () => {}, onClose: () => {} });
  const send = (block: Uint8Array, request: Uint8Array, count: number, isLast = true): void => {
    const message = grpcMessage(request);
    for (let sent = 0; sent < count; sent++) {
      h2.sendData(h2.openStream(block, false), message, 0, message.length, isLast);
    }
    socket.write(takeAll(h2));
  };
  const mustSucceed = (block: Uint8Array, request: Uint8Array, count = 1): void => {
    send(block, request, count);
    assert.ok(clock.runUntil(() => ends.length >= count, LIMIT_MS));
    assert.deepEqual([...new Set(ends.splice(0))], ["grpc-status=0"]);
  };
  return { clock, member, server, ends, send, mustSucceed };
}

function putOf(key: string, valueBytes: number): pb.PutRequest {
  return { ...pb.createPutRequest(), key: utf8(key), value: new Uint8Array(valueBytes) };
}

for (const valueBytes of [10_000, 1.5 * MIB - 100]) {
  test(`a burst of puts beyond the memory for proposals waits: ${valueBytes} bytes each`, () => {
    const { member, mustSucceed } = connected();
    const count = Math.ceil((1.5 * member.platform.memory.capBytes("proposals")) / valueBytes);
    mustSucceed(PUT, pb.encodePutRequestToBytes(putOf("k", valueBytes)), count);
  });
}

test("a burst of 3,000 gets of 14 KB fails neither a get nor a later put", () => {
  const { clock, ends, send, mustSucceed } = connected();
  mustSucceed(PUT, pb.encodePutRequestToBytes(putOf("k", 14_000)));
  const get = pb.encodeRangeRequestToBytes({ ...pb.createRangeRequest(), key: utf8("k") });
  for (let part = 0; part < 10; part++) send(grpcBlock("/etcdserverpb.KV/Range"), get, 300);
  send(PUT, pb.encodePutRequestToBytes(putOf("other", 1)), 1);
  assert.ok(clock.runUntil(() => ends.length > 3000, LIMIT_MS));
  assert.deepEqual([...new Set(ends)], ["grpc-status=0"]);
});

test("a transaction may write 128 keys of 10 KB, and read or return them all", () => {
  const { mustSucceed } = connected();
  const txnOf = (success: pb.RequestOp[]): Uint8Array =>
    pb.encodeTxnRequestToBytes({ compare: [], success, failure: [] });
  const puts = Array.from({ length: 128 }, (_, at): pb.RequestOp => {
    const value = { ...putOf(`k${at}`, 10_000), prevKv: true };
    return { request: { case: "requestPut", value } };
  });
  mustSucceed(TXN, txnOf(puts), 2);
  const all = { ...pb.createRangeRequest(), key: utf8("k"), rangeEnd: utf8("l") };
  mustSucceed(TXN, txnOf([{ request: { case: "requestRange", value: all } }]), 30);
});

test("calls may have 60 KB of metadata", () => {
  const block = grpcBlock("/etcdserverpb.KV/Put", ["baggage", "x".repeat(60_000)]);
  connected().mustSucceed(block, pb.encodePutRequestToBytes(putOf("k", 1)), 20);
});

test("one connection may have 10,000 watch streams", () => {
  const { clock, member, send, mustSucceed } = connected();
  const value = { ...pb.createWatchCreateRequest(), key: utf8("k") };
  const create = pb.encodeWatchRequestToBytes({ requestUnion: { case: "createRequest", value } });
  send(grpcBlock("/etcdserverpb.Watch/Watch"), create, 10_000, false);
  clock.runFor(100);
  mustSucceed(PUT, pb.encodePutRequestToBytes(putOf("k", 1)));
  clock.runFor(100);
  assert.equal(member.replica.service.watch.eventsSent, 10_000);
});

test("1,200 calls may wait for one lock", () => {
  const { clock, server, ends, send } = connected();
  const lock = encodeLockRequestToBytes({ name: utf8("l"), lease: 0n });
  send(grpcBlock("/v3lockpb.Lock/Lock"), lock, 1200);
  clock.runFor(2000);
  assert.deepEqual(ends, ["grpc-status=0"]);
  assert.equal(server.calls, 1199);
});
