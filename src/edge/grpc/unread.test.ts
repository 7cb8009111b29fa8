import assert from "node:assert/strict";
import { test } from "node:test";
import { FULL_TIER } from "../../base/testing/tier.ts";
import type { CallId } from "../../rpc/rpc.ts";
import { data, headers, windowUpdate } from "../../wire/h2/testing/raw-frames.ts";
import { grpcBlock, grpcMessage, type RawClient } from "../testing/raw-client.ts";
import { ServerRig } from "../testing/rig.ts";
import { PATHS } from "../testing/stub-service.ts";
import type { GrpcConnection } from "./connection.ts";

const MEMORY_BYTES = 1_000_000;
const CLIENTS = 20;
const CALLS = 20;
const REPLY_BYTES = 15_000;
const noWindow = [4, 0] as const;
const WINDOW_BYTES = 2 ** 30;
const KERNEL_BYTES = 1_000_000;
const id = (i: number): number => 2 * i + 1;

/** Clients that ask, and read nothing, but for the last one. */
function clientsOf(rig: ServerRig, path: string): RawClient[] {
  const clients = Array.from({ length: CLIENTS }, () => rig.client(noWindow));
  const reader = rig.client();
  for (const client of [...clients, reader]) {
    const isReader = client === reader;
    for (let i = 0; i < (isReader ? 1 : CALLS); i++) {
      client.send(headers(id(i), grpcBlock(path), false), data(id(i), grpcMessage("q"), true));
    }
  }
  rig.settle();
  return [...clients, reader];
}

const cases: readonly [string, string, (rig: ServerRig, callId: CallId) => void][] = [
  [
    "replies to calls that were taken while there was space",
    PATHS.range,
    (rig, callId) => rig.service.reply(callId, "x".repeat(REPLY_BYTES)),
  ],
  [
    "what is sent to streams that stand still",
    PATHS.watch,
    (rig, callId) => void rig.service.send(callId, "x".repeat(REPLY_BYTES)),
  ],
];

for (const [name, path, answer] of cases) {
  test(`${name}: clients that leave most unread are cut off, and nobody else`, () => {
    const rig = new ServerRig({ memoryBytes: MEMORY_BYTES });
    const clients = clientsOf(rig, path);
    const reader = clients.pop()!;
    assert.equal(rig.service.callIds.length, CLIENTS * CALLS + 1, "all were taken");
    let mostBytes = 0;
    for (const [at, callId] of [...rig.service.callIds].entries()) {
      answer(rig, callId);
      if (at % CALLS === 0) rig.settle();
      mostBytes = Math.max(mostBytes, rig.server.memoryUsedBytes);
    }
    rig.settle();
    // There is space for those of an iteration, and for the calls themselves.
    assert.ok(mostBytes < 2.5 * MEMORY_BYTES, `${mostBytes} bytes held`);
    const left = clients.filter((client) => !client.closed).length;
    assert.ok(left > 0 && left < CLIENTS, `${left} of ${CLIENTS} are left`);
    assert.match(reader.outcome(1), /^\[x{15000}\]/);
    for (const client of clients) client.socket.destroy();
    reader.socket.destroy();
    rig.settle();
    assert.equal(rig.server.memoryUsedBytes, 0);
    assert.equal(rig.server.core.unreadBytes, 0);
  });
}

test("a client that reads is not cut off for what the server itself has not sent yet", () => {
  const rig = new ServerRig({ memoryBytes: MEMORY_BYTES });
  const clients = Array.from({ length: CLIENTS }, () => rig.client([4, WINDOW_BYTES]));
  for (const client of clients) {
    client.server.capacityBytes = KERNEL_BYTES;
    client.send(windowUpdate(0, WINDOW_BYTES));
    for (let i = 0; i < CALLS; i++) {
      client.send(headers(id(i), grpcBlock(PATHS.range), false));
      client.send(data(id(i), grpcMessage("q"), true));
    }
  }
  rig.settle();
  const text = "x".repeat(REPLY_BYTES);
  // More than an iteration's slice for each connection.
  for (const callId of [...rig.service.callIds]) rig.service.reply(callId, text);
  rig.settle();
  for (const client of clients) {
    assert.equal(client.closed, false);
    for (let i = 0; i < CALLS; i++) assert.equal(client.outcome(id(i)), `[${text}] 0`);
  }
  assert.equal(rig.server.core.unreadBytes, 0);
});

/** Fills the account with streams, until some are refused. Returns their call ids. */
function fillWithStreams(rig: ServerRig): CallId[] {
  for (const client of [rig.client(noWindow), rig.client(noWindow)]) {
    for (let i = 0; i < 600; i++) client.send(headers(id(i), grpcBlock(PATHS.watch), false));
  }
  rig.settle();
  assert.ok(rig.server.calls < 1200);
  return [...rig.service.callIds];
}

for (const [age, waitMs] of [
  ["an old", 0],
  ["a new", 500],
] as const) {
  test(
    `a light client is served at any amount of unread output, with ${age} ranking`,
    FULL_TIER,
    () => {
      for (let eventBytes = 0; eventBytes <= 1200; eventBytes += 50) {
        const rig = new ServerRig({ memoryBytes: MEMORY_BYTES });
        for (const callId of fillWithStreams(rig)) rig.service.send(callId, "x".repeat(eventBytes));
        rig.run(waitMs);
        rig.service.onRequest = (_method, callId) => rig.service.reply(callId, "done");
        const light = rig.connect("light:1");
        light.hello();
        const request = grpcMessage("q".repeat(100_000));
        light.send(headers(1, grpcBlock(PATHS.range), false));
        for (let at = 0; at < request.length; at += 16_000) {
          light.send(data(1, request.subarray(at, at + 16_000), at + 16_000 >= request.length));
        }
        rig.settle();
        assert.equal(light.outcome(1), "[done] 0", `events of ${eventBytes} bytes`);
      }
    },
  );
}

/** A client that was sent 400 KB, too few to fill its socket, and has then read them. */
function lateReader(): { rig: ServerRig; client: RawClient; slabsOut: Set<Uint8Array> } {
  const rig = new ServerRig();
  const slabsOut = new Set<Uint8Array>();
  const slabs = rig.server.core.buffers;
  const take = slabs.take.bind(slabs);
  const give = slabs.give.bind(slabs);
  slabs.take = (bytes) => {
    const slab = take(bytes);
    if (slab.length > 64 * 1024) slabsOut.add(slab);
    return slab;
  };
  slabs.give = (slab) => {
    slabsOut.delete(slab);
    give(slab);
  };
  const client = rig.client([4, WINDOW_BYTES]);
  client.server.capacityBytes = 0;
  client.server.highWaterBytes = KERNEL_BYTES;
  rig.service.onRequest = (_method, callId) => rig.service.reply(callId, "x".repeat(400_000));
  client.send(windowUpdate(0, WINDOW_BYTES));
  ask(rig, client, 1);
  return { rig, client, slabsOut };
}

function ask(rig: ServerRig, client: RawClient, streamId: number): void {
  client.socket.pause();
  client.send(headers(streamId, grpcBlock(PATHS.range), false));
  client.send(data(streamId, grpcMessage("q"), true));
  rig.settle();
  client.socket.resume();
  rig.settle();
  assert.equal(client.outcome(streamId), `[${"x".repeat(400_000)}] 0`);
}

test("an idle connection keeps no large slab, though its socket never reported a drain", () => {
  const { rig, slabsOut } = lateReader();
  rig.run(2000);
  assert.equal(slabsOut.size, 0);
});

test("slabs do not pile up behind a socket that empties without a report", () => {
  const { rig, client, slabsOut } = lateReader();
  const afterOne = slabsOut.size;
  for (let i = 1; i < 10; i++) ask(rig, client, id(i));
  assert.ok(slabsOut.size <= afterOne + 1, `${slabsOut.size} slabs, ${afterOne} at first`);
});

test("in one iteration a watch sends what its socket takes, and little more", () => {
  const rig = new ServerRig();
  const client = rig.client([4, WINDOW_BYTES]);
  client.server.capacityBytes = KERNEL_BYTES;
  client.send(windowUpdate(0, WINDOW_BYTES), headers(1, grpcBlock(PATHS.watch), false));
  rig.settle();
  const callId = rig.service.callIds[0]!;
  const { calls } = rig.server.core.dispatcher;
  const message = grpcMessage("x".repeat(2 * REPLY_BYTES));
  let bytes = 0;
  while (bytes < 2 * KERNEL_BYTES && calls.sendFramed(callId, message, 0, message.length, 1)) {
    bytes += message.length;
  }
  assert.ok(bytes > KERNEL_BYTES && bytes < 1.5 * KERNEL_BYTES, `${bytes} bytes`);
});

test("output that a socket has sent leaves the account before the next flush", () => {
  const rig = new ServerRig({ memoryBytes: MEMORY_BYTES });
  const client = rig.client();
  client.send(headers(1, grpcBlock(PATHS.watch), false), data(1, grpcMessage("q"), false));
  rig.settle();
  const callId = rig.service.callIds[0]!;
  const { core } = rig.server;
  client.server.queuedBytes = () => REPLY_BYTES;
  rig.service.send(callId, "x");
  rig.settle();
  assert.equal(core.unreadBytes, REPLY_BYTES);
  client.server.queuedBytes = () => 0;
  (core.findCall(callId)!.connection as GrpcConnection).drained();
  assert.equal(core.unreadBytes, 0);
});

test("only a watch that waits for its output gives a connection the time slice of watches", () => {
  const rig = new ServerRig();
  const client = rig.client([4, 0]);
  client.send(windowUpdate(0, WINDOW_BYTES));
  for (const [at, path] of [PATHS.watch, PATHS.watch, PATHS.keepAlive].entries()) {
    client.send(headers(2 * at + 1, grpcBlock(path), false));
  }
  rig.settle();
  const { callIds, sink } = rig.service;
  const connection = rig.server.core.findCall(callIds[0]!)!.connection!;
  for (const callId of callIds) rig.service.send(callId, "x".repeat(100_000));
  assert.equal(connection.fullWatches, 2);
  client.send(windowUpdate(1, WINDOW_BYTES));
  rig.settle();
  assert.equal(connection.fullWatches, 1);
  sink.finish(callIds[1]!, 0, "");
  assert.equal(connection.fullWatches, 0);
});

for (const streams of [600, 4000]) {
  test(`${streams} backlogged watch streams leave room for their connection's calls`, () => {
    const rig = new ServerRig();
    const client = rig.client(noWindow);
    for (let at = 0; at < streams; at++) {
      client.send(headers(id(at), grpcBlock(PATHS.watch), false));
    }
    rig.settle();
    const { callIds } = rig.service;
    const event = "x".repeat(8000);
    for (let open = [...callIds]; open.length > 0; rig.settle()) {
      open = open.filter((callId) => rig.service.send(callId, event));
    }
    const call = id(streams);
    client.send(headers(call, grpcBlock(PATHS.range), false), data(call, grpcMessage("q"), true));
    rig.settle();
    assert.equal(rig.service.callIds.length, streams + 1);
    assert.ok(rig.server.memoryUsedBytes < 16 * 2 ** 20 + streams * 10_000);
  });
}
