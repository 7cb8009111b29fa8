import type { CallTable } from "../../rpc/call-table.ts";
import { DiskWait } from "../../platform/disk-reads.ts";
import assert from "node:assert/strict";
import { test } from "node:test";
import { Code } from "../../rpc/rpc.ts";
import { data, headers, rstStream, windowUpdate } from "../../wire/h2/testing/raw-frames.ts";
import { ErrorCode } from "../../wire/h2/types.ts";
import { grpcBlock, grpcMessage } from "../testing/raw-client.ts";
import { ServerRig } from "../testing/rig.ts";
import { LetterSource, PATHS } from "../testing/stub-service.ts";

const range = grpcBlock(PATHS.range);

test("pulled replies: as the window permits, with status at the end", () => {
  const rig = new ServerRig();
  const source = new LetterSource(1_000_000);
  rig.service.onRequest = (_id, callId) => rig.service.sink.replyFrom(callId, 1_000_000, source);
  const client = rig.client();
  client.send(headers(1, range, false), data(1, grpcMessage("list"), true));
  rig.settle();
  const received = (): number => Buffer.concat(client.streams.get(1)?.body ?? []).length;
  assert.equal(received(), 65_535);
  assert.ok(source.pulledBytes <= 65_535);
  client.send(windowUpdate(0, 10_000_000), windowUpdate(1, 500_000));
  rig.settle();
  assert.equal(received(), 565_535);
  client.send(windowUpdate(1, 500_000));
  rig.settle();
  assert.equal(received(), 1_000_005);
  assert.equal(client.streams.get(1)?.trailers["grpc-status"], "0");
  assert.equal(source.releases, 1);
  assert.equal(rig.server.calls, 0);
});

test("a source that breaks off resets the stream, and is released once", () => {
  const rig = new ServerRig();
  const sources: LetterSource[] = [];
  rig.service.onRequest = (_id, callId) => {
    const source = new LetterSource(100_000);
    source.failAtBytes = 16_384;
    sources.push(source);
    rig.service.sink.replyFrom(callId, 100_000, source);
  };
  const client = rig.client();
  client.send(headers(1, range, false), data(1, grpcMessage("list"), true));
  rig.settle();
  assert.deepEqual(client.streams.get(1)?.trailers, {});
  assert.equal(client.streams.get(1)?.reset, ErrorCode.refusedStream);
  assert.equal(sources[0]?.releases, 1);
  assert.equal(rig.service.events.at(-1), "cancel 0");
  // The source is also released when the client gives up.
  client.send(headers(3, range, false), data(3, grpcMessage("list"), true), rstStream(3, 8));
  client.send(headers(5, range, false), data(5, grpcMessage("list"), true));
  rig.settle();
  client.socket.destroy();
  rig.settle();
  assert.deepEqual(
    sources.map((source) => source.releases),
    [1, 1, 1],
  );
});

test("streams with pulled messages: one at a time, writable when it is through", () => {
  const rig = new ServerRig();
  const { service } = rig;
  const client = rig.client();
  client.send(headers(1, grpcBlock(PATHS.rangeStream), false), data(1, grpcMessage("q"), true));
  rig.settle();
  const [callId = -1] = service.callIds;
  service.sink.sendFrom(callId, 20_000, new LetterSource(20_000));
  rig.settle();
  assert.equal(service.events.at(-1), "writable 0");
  service.send(callId, "small");
  service.sink.sendFrom(callId, 10, new LetterSource(10));
  service.sink.finish(callId, Code.ok, "");
  rig.settle();
  assert.equal(client.outcome(1), `[${"a".repeat(20_000)},small,${"a".repeat(10)}] 0`);
});

test("a producer is told to wait and when to go on", () => {
  const rig = new ServerRig();
  const { service } = rig;
  const client = rig.client();
  client.send(headers(1, grpcBlock(PATHS.watch), false));
  rig.settle();
  const [callId = -1] = service.callIds;
  let sent = 0;
  while (service.send(callId, "x".repeat(10_000))) sent++;
  assert.ok(sent >= 6 && sent <= 20, `${sent} messages before the queue was full`);
  rig.settle();
  assert.ok(!service.events.includes("writable 0"));
  client.send(windowUpdate(0, 1_000_000), windowUpdate(1, 1_000_000));
  rig.settle();
  assert.equal(service.events.at(-1), "writable 0");
});

for (const end of ["a status", "a reset"]) {
  test(`a source that waits for the disk is not polled, and ends with ${end}`, () => {
    const rig = new ServerRig();
    const source = new LetterSource(1000);
    const calls = rig.service.sink as CallTable;
    source.wait = new DiskWait();
    rig.service.onRequest = (_id, callId) => calls.replyFrom(callId, 1000, source);
    const client = rig.client();
    client.send(headers(1, range, false), data(1, grpcMessage("list"), true));
    rig.settle();
    client.send(windowUpdate(1, 1000));
    rig.settle();
    assert.equal(source.pulls, 1);
    assert.equal(source.releases, 0);
    if (end === "a status") source.wait.end();
    // The store is closed, as for the install of a Raft snapshot.
    else for (const message of calls.pulled.values()) message.fail(source.failure);
    rig.settle();
    const { trailers, reset } = client.streams.get(1)!;
    assert.equal(trailers["grpc-status"], end === "a status" ? "0" : undefined);
    assert.equal(reset, end === "a status" ? null : ErrorCode.refusedStream);
    assert.equal(source.releases, 1);
  });
}
