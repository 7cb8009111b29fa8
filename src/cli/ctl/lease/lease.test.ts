import assert from "node:assert/strict";
import { createServer, type ServerHttp2Stream } from "node:http2";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import {
  createLeaseKeepAliveResponse,
  encodeLeaseKeepAliveResponseToBytes,
} from "../../../proto/gen/etcdserverpb.ts";
import type { Io } from "../io.ts";
import { runCtl } from "../run.ts";

const TTL_MAX_S = 9_000_000_000;
/** Longest delay of a Node timer, ms. */
const DELAY_MS_MAX = 2 ** 31 - 1;

test("lease keep-alive waits a third of the time, and never longer than a timer can", async (t) => {
  const ttls = [6, TTL_MAX_S, 0];
  const server = createServer();
  server.on("stream", (stream: ServerHttp2Stream) => {
    const kept = { ...createLeaseKeepAliveResponse(), id: 5n, ttl: ttls.shift()! };
    const message = encodeLeaseKeepAliveResponseToBytes(kept);
    const prefix = Buffer.alloc(5);
    prefix.writeUInt32BE(message.length, 1);
    stream.respond({ ":status": 200, "content-type": "application/grpc" });
    stream.on("error", () => {});
    stream.write(Buffer.concat([prefix, message]));
  });
  await new Promise<void>((resolve) => {
    server.listen(0, "127.0.0.1", resolve);
  });
  t.after(() => server.close());
  const slept: number[] = [];
  let out = "";
  const io = {
    out: (text: string) => (out += text),
    err: () => {},
    env: {},
    sleep: (delayMs: number) => {
      slept.push(delayMs);
      return Promise.resolve();
    },
    nowMs: () => 0,
    wallMs: () => 0,
  } as unknown as Io;
  const { port } = server.address() as AddressInfo;
  const args = [`--endpoints=127.0.0.1:${port}`, "lease", "keep-alive", "5"];
  assert.equal(await runCtl(args, io, "9.9.9"), 0);
  assert.deepEqual(slept, [2000, DELAY_MS_MAX]);
  assert.match(out, /keepalived with TTL\(6\)[^]*keepalived with TTL\(9000000000\)[^]*expired/);
});

test("lease keep-alive ends when the member wants a login that nobody gave", async (t) => {
  const server = createServer();
  server.on("stream", (stream: ServerHttp2Stream) => {
    const status = { "grpc-status": "3", "grpc-message": "etcdserver: user name is empty" };
    stream.respond({ ":status": 200, "content-type": "application/grpc", ...status });
    stream.end();
  });
  await new Promise<void>((resolve) => {
    server.listen(0, "127.0.0.1", resolve);
  });
  t.after(() => server.close());
  let out = "";
  const io = {
    out: (text: string) => (out += text),
    err: (text: string) => (out += text),
    env: {},
    sleep: () => Promise.reject(new Error("it goes on")),
    nowMs: () => 0,
    wallMs: () => 0,
  } as unknown as Io;
  const { port } = server.address() as AddressInfo;
  assert.equal(
    await runCtl([`--endpoints=127.0.0.1:${port}`, "lease", "keep-alive", "5"], io, ""),
    2,
  );
  assert.equal(out, "Error: etcdserver: user name is empty\n");
});

test("lease keep-alive ends when the last confirmed TTL has passed", async (t) => {
  let isUp = true;
  const server = createServer();
  server.on("stream", (stream: ServerHttp2Stream) => {
    const head = { ":status": 200, "content-type": "application/grpc" };
    stream.on("error", () => {});
    if (!isUp) return stream.respond({ ...head, "grpc-status": "13" }, { endStream: true });
    isUp = false;
    const kept = { ...createLeaseKeepAliveResponse(), id: 5n, ttl: 600 };
    const message = encodeLeaseKeepAliveResponseToBytes(kept);
    stream.respond(head);
    stream.write(Buffer.concat([Buffer.from([0, 0, 0, 0, message.length]), message]));
  });
  await new Promise<void>((resolve) => {
    server.listen(0, "127.0.0.1", resolve);
  });
  t.after(() => server.close());
  let nowMs = 0;
  let out = "";
  const io = {
    out: (text: string) => (out += text),
    err: (text: string) => (out += text),
    env: {},
    sleep: () => {
      nowMs += 200_000;
      return nowMs > 600_000 ? Promise.reject(new Error("it goes on")) : Promise.resolve();
    },
    nowMs: () => nowMs,
    wallMs: () => 0,
  } as unknown as Io;
  const { port } = server.address() as AddressInfo;
  const args = [`--endpoints=127.0.0.1:${port}`, "--command-timeout=1m", "lease", "keep-alive"];
  assert.equal(await runCtl([...args, "5"], io, ""), 2);
  assert.equal(nowMs, 600_000);
  assert.match(out, /TTL\(600\)[^]*Error: the lease was not renewed in time/);
});
