import assert from "node:assert/strict";
import { test } from "node:test";
import { FULL_TIER } from "../../base/testing/tier.ts";
import type { CallId } from "../../rpc/rpc.ts";
import { H2Connection } from "../../wire/h2/connection.ts";
import { FrameType } from "../../wire/h2/frames.ts";
import { data, headers, rstStream } from "../../wire/h2/testing/raw-frames.ts";
import { Recorder, takeAll } from "../../wire/h2/testing/recorder.ts";
import { ErrorCode } from "../../wire/h2/types.ts";
import { grpcBlock, grpcMessage, type RawClient } from "../testing/raw-client.ts";
import { ServerRig } from "../testing/rig.ts";
import { PATHS } from "../testing/stub-service.ts";

const MIB = 1024 * 1024;
const LARGE = grpcMessage(new Uint8Array(1_400_000));

/** A server whose service holds large requests until `answerAll`. */
function newRig(memoryBytes = 16 * MIB) {
  const rig = new ServerRig({ memoryBytes });
  const held: CallId[] = [];
  rig.service.onRequest = (_method, callId, message) => {
    if (message.length < 100) rig.service.reply(callId, "ok");
    else held.push(callId);
  };
  /** No time passes here, so no timeout can hide a deadlock. */
  const answerAll = (): void => {
    for (rig.settle(); held.length > 0; rig.settle()) rig.service.reply(held.shift()!, "ok");
  };
  return { rig, held, answerAll };
}

/** A client that obeys flow control, and interleaves the frames of its streams. */
function connect(rig: ServerRig) {
  const recorder = new Recorder();
  const h2 = new H2Connection("client", {}, recorder);
  const socket = rig.connectSocket();
  const flush = (): void => {
    const bytes = takeAll(h2);
    for (let at = 0; at < bytes.length; at += 65_536) socket.write(bytes.subarray(at, at + 65_536));
  };
  const onData = (chunk: Uint8Array): void => {
    h2.receive(chunk);
    flush();
  };
  socket.attach({ onData, onDrain: () => {}, onEnd: () => {}, onClose: () => {} });
  flush();
  rig.settle();
  const send = (message: Uint8Array, count = 1): void => {
    for (let i = 0; i < count; i += 1) {
      h2.sendData(h2.openStream(grpcBlock(PATHS.range), false), message, 0, message.length, true);
    }
    flush();
  };
  const succeeded = (): number => recorder.events.filter((e) => e.includes("status=0")).length;
  return { h2, socket, flush, send, succeeded };
}

/** A client that sends only the first frame of `count` large requests. */
function stall(rig: ServerRig, count: number): RawClient {
  const client = rig.client();
  for (let id = 1; id < 2 * count; id += 2) {
    client.send(headers(id, grpcBlock(PATHS.range), false));
    client.send(data(id, LARGE.subarray(0, 100), false));
  }
  rig.settle();
  return client;
}

test("large requests beyond the budget wait, and small ones overtake them", () => {
  const { rig, held, answerAll } = newRig();
  const client = connect(rig);
  client.send(LARGE, 32);
  rig.settle();
  assert.equal(held.length, 2);
  assert.ok(rig.server.memoryUsedBytes < 8 * MIB);
  client.send(grpcMessage("small"));
  rig.settle();
  assert.equal(client.succeeded(), 1);
  answerAll();
  assert.equal(client.succeeded(), 33);
  assert.equal(rig.server.memoryUsedBytes, 0);
});

test("a burst from many connections is not refused", () => {
  const { rig, answerAll } = newRig();
  const clients = Array.from({ length: 16 }, () => connect(rig));
  for (const client of clients) client.send(LARGE, 2);
  answerAll();
  assert.equal(clients.filter((client) => client.succeeded() === 2).length, 16);
});

test("an open stream keeps flowing when the windows of its connection shrink", () => {
  const { rig } = newRig();
  const client = connect(rig);
  const watch = client.h2.openStream(grpcBlock(PATHS.watch), false);
  const message = grpcMessage(new Uint8Array(100_000));
  for (const largeRequests of [4, 0]) {
    client.h2.sendData(watch, message, 0, message.length, false);
    client.flush();
    client.send(LARGE, largeRequests);
    rig.settle();
  }
  assert.equal(rig.service.events.filter((event) => event.startsWith("message")).length, 2);
});

test("a request gets its extra credit once, however often its connection is throttled", () => {
  const { rig } = newRig();
  const client = stall(rig, 1);
  for (const firstId of [101, 201, 301]) {
    const ids = Array.from({ length: 20 }, (_, at) => firstId + 2 * at);
    for (const id of ids) {
      client.send(headers(id, grpcBlock(PATHS.range), false));
      client.send(data(id, LARGE.subarray(0, 100), false));
    }
    for (const id of ids) client.send(rstStream(id, ErrorCode.cancel));
    rig.run(200);
  }
  const updates = client.frames.filter(({ type }) => type === FrameType.windowUpdate);
  assert.equal(updates.filter(({ streamId }) => streamId === 1).length, 1);
});

test("a closed connection releases its reservations at once", () => {
  const { rig, held } = newRig();
  const gone = stall(rig, 4);
  connect(rig).send(LARGE);
  rig.settle();
  assert.equal(held.length, 0);
  gone.socket.destroy();
  rig.settle();
  assert.equal(held.length, 1);
});

test("a stalled sender delays others briefly, and fails only if it is in the way", () => {
  const { rig, held } = newRig();
  const harmless = stall(rig, 1);
  const greedy = stall(rig, 20);
  connect(rig).send(LARGE);
  rig.run(300);
  assert.equal(held.length, 1);
  rig.run(6000);
  assert.match(greedy.outcome(1), /^\[\] 8 skein: the request stalled/);
  assert.equal(harmless.outcome(1), "nothing");
  assert.equal(rig.server.calls, 2);
});

test("no number of stalled senders delays a request beyond the timeout", () => {
  const { rig, held } = newRig();
  for (let i = 0; i < 200; i += 1) stall(rig, 1);
  connect(rig).send(LARGE);
  rig.run(5300);
  assert.equal(held.length, 1);
});

test("calls that stay open do not block later requests for ever", () => {
  const { rig, held } = newRig();
  connect(rig).send(LARGE, 3);
  rig.run(5300);
  assert.equal(held.length, 3);
});

test("requests keep waiting beyond the timeout while a slow service works through them", () => {
  const { rig, held } = newRig();
  for (let i = 0; i < 8; i += 1) connect(rig).send(LARGE);
  for (let i = 0; i < 3; i += 1) {
    rig.run(2000);
    assert.equal(held.length, 2);
    rig.service.reply(held.shift()!, "ok");
  }
});

for (const [connections, count, bytes] of [
  [1, 2000, 10_000],
  [1, 1200, 20_000],
  [20, 70, 20_000],
] as const) {
  test(
    `${connections} × ${count} concurrent requests of ${bytes} bytes are not refused`,
    FULL_TIER,
    () => {
      const { rig, answerAll } = newRig();
      const clients = Array.from({ length: connections }, () => connect(rig));
      for (const client of clients) client.send(grpcMessage(new Uint8Array(bytes)), count);
      answerAll();
      for (const client of clients) assert.equal(client.succeeded(), count);
      assert.equal(rig.server.memoryUsedBytes, 0);
    },
  );
}
