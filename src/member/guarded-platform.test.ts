import assert from "node:assert/strict";
import { test } from "node:test";
import { ClientPort } from "../edge/client-port.ts";
import { Http1Server } from "../edge/http/http1-server.ts";
import { grpcBlock, grpcMessage } from "../edge/testing/raw-client.ts";
import { ServerRig } from "../edge/testing/rig.ts";
import { PATHS } from "../edge/testing/stub-service.ts";
import type { HttpHandler } from "../platform/http.ts";
import { MemorySocket } from "../platform/memory-socket.ts";
import type { Network } from "../platform/network.ts";
import type { Platform } from "../platform/platform.ts";
import { Scheduler } from "../platform/sched/scheduler.ts";
import { data, headers, PREFACE, settings } from "../wire/h2/testing/raw-frames.ts";
import { guardedPlatform } from "./guarded-platform.ts";

const REPLY = "x".repeat(10_000);
const CALL = [headers(1, grpcBlock(PATHS.range), false), data(1, grpcMessage("q"), true)];
const answer: HttpHandler = (_, response) => {
  response.send({ status: 200, headers: [], body: REPLY });
  return null;
};

for (const [protocol, request] of [
  ["HTTP/1.1", Buffer.from("GET / HTTP/1.1\r\nHost: x\r\n\r\n")],
  ["gRPC", Buffer.concat([PREFACE, settings(), ...CALL])],
] as const) {
  test(`${protocol}: a socket's report of sent output reaches the memory budget at once`, (t) => {
    const { clock, memory, server, service } = new ServerRig();
    service.onRequest = (_, callId) => service.reply(callId, REPLY);
    const http = new Http1Server({ clock, memory, scheduler: new Scheduler(clock) });
    const port = new ClientPort({
      clock,
      memory,
      http1: (accepted) => http.accept(accepted, answer),
      http2: (accepted) => server.accept(accepted),
    });
    const socket = Object.assign(new MemorySocket(clock, "client:1"), { capacityBytes: 0 });
    const { mock } = t.mock.method(socket, "attach");
    const network: Network = { listen: (_, accept) => accept(socket), connect: () => {} };
    const guarded = guardedPlatform({ clock, network } as unknown as Platform, assert.ifError);
    guarded.network.listen({ kind: "unix", path: "" }, port.accept.bind(port), () => {});
    const [handler] = mock.calls[0]!.arguments;
    handler.onData(request);
    clock.runFor(0);
    assert.ok(memory.usedBytes > REPLY.length);
    socket.capacityBytes = Infinity;
    handler.onSent!();
    clock.runFor(0);
    assert.equal(memory.usedBytes, 0);
  });
}
