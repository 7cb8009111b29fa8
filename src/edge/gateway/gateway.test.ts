import { LetterSource } from "../testing/stub-service.ts";
import { DiskWait } from "../../platform/disk-reads.ts";
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { overWebSocket } from "../../platform/node/sockets/websocket.ts";
import { MemoryBudget } from "../../platform/sched/memory-budget.ts";
import { Scheduler } from "../../platform/sched/scheduler.ts";
import { encode, parse } from "../../proto/testing/json.ts";
import { METHODS } from "../../rpc/methods.ts";
import { PartsSource } from "../../rpc/parts.ts";
import { Code } from "../../rpc/rpc.ts";
import { BusyClock } from "../../sim/world/busy-clock.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { GrpcCounters } from "../grpc/counters.ts";
import { grpcLimits } from "../grpc/limits.ts";
import { Http1Server } from "../http/http1-server.ts";
import { socketPair } from "../../platform/memory-socket.ts";
import { dispatcherFor, StubService } from "../testing/stub-service.ts";
import { FramingReader, webSocketRequest } from "../testing/framing.ts";
import { Gateway } from "./gateway.ts";

const MIB = 1024 * 1024;
const KV = { key: "YQ==", value: "AAAA".repeat(MIB / 8) };
const RANGE = JSON.stringify({ kvs: [KV, KV, KV], count: "3" });
const EVENT = JSON.stringify({ events: [{ kv: KV }] });
const HANDSHAKE = webSocketRequest("watch");

function post(path: string, body = "", headers = ""): string {
  const length = `Content-Length: ${body.length}\r\n`;
  return `POST /v3/${path} HTTP/1.1\r\nHost: x\r\n${headers}${length}\r\n${body}`;
}

/** The chunks of a response whose body has no CRLF. */
function chunksOf(text: string): string[] {
  const lines = text.slice(text.indexOf("\r\n\r\n") + 4).split("\r\n");
  return lines.filter((_, i) => i % 2 === 1);
}

/** A gateway over HTTP/1.1 with a stub service, in virtual time. */
function setUp(maxConcurrentStreams?: number, clock: VirtualClock = new VirtualClock()) {
  const service = Object.assign(new StubService(), { methods: METHODS });
  const memory = new MemoryBudget(Infinity, { http: MIB, gateway: 2 * MIB });
  const limitsReached: string[] = [];
  memory.limitLog.reached = (limit) => void limitsReached.push(limit);
  const brokenOff: string[] = [];
  memory.limitLog.brokeOff = (reason) => void brokenOff.push(reason);
  const resources = { clock, memory, scheduler: new Scheduler(clock) };
  const dispatcher = dispatcherFor(service, clock);
  const counters = new GrpcCounters(METHODS);
  const limits = grpcLimits({ maxConcurrentStreams });
  const gateway = new Gateway({ ...resources, dispatcher, counters, limits, overWebSocket });
  const server = new Http1Server(resources);
  const connect = (request: string) => {
    const [socket, served] = socketPair(clock);
    Object.assign(served, { tls: { commonName: "root" } });
    const write = (text: string): void => {
      socket.write(Buffer.from(text, "latin1"));
      clock.runFor(0);
    };
    const client = { socket, write, text: "", pieces: [] as Buffer[] };
    const onData = (chunk: Uint8Array): void => {
      client.pieces.push(Buffer.from(chunk));
      client.text += client.pieces.at(-1)!.toString();
    };
    socket.attach({ onData, onDrain() {}, onEnd: () => socket.destroy(), onClose() {} });
    served.attach(
      server.accept(served, (head, response) => gateway.handle(head.target, head, response, []))!,
    );
    write(request);
    return client;
  };
  const encoded = new Map<string, Uint8Array>();
  /** Answers the newest call with a pulled message. */
  const pull = (type: "Range" | "Watch", json: string): void => {
    const name = `etcdserverpb.${type}Response`;
    const bytes = encoded.get(json) ?? encode(name, parse(name, json));
    encoded.set(json, bytes);
    const method = type === "Range" ? "replyFrom" : "sendFrom";
    service.sink[method](service.callIds.at(-1)!, bytes.length, new PartsSource([bytes], () => {}));
  };
  const assertFreed = (): void => {
    server.close();
    assert.equal(memory.usedBytes, 0);
    assert.equal(dispatcher.calls.size, 0);
    assert.equal(dispatcher.calls.pulled.size, 0);
  };
  return {
    limitsReached,
    brokenOff,
    clock,
    service,
    memory,
    server,
    dispatcher,
    connect,
    pull,
    assertFreed,
  };
}

test("a request may arrive byte by byte, and a small response leaves in one write", (t) => {
  const { service, connect, clock } = setUp();
  const client = connect("");
  const headers = "Expect: 100-continue\r\nAuthorization: t\r\nGrpc-Metadata-Hasleader: true\r\n";
  for (const char of post("kv/put", '{"key":"YQ=="}', headers)) client.write(char);
  assert.equal(client.text, "HTTP/1.1 100 Continue\r\n\r\n");
  assert.deepEqual(service.events, ["request 0 \n\x01a"]);
  const callId = service.callIds[0]!;
  assert.equal(service.sink.metadata(callId, "authorization"), "t");
  assert.equal(service.sink.metadata(callId, "hasleader"), "true");
  assert.equal(service.sink.caller(callId).tlsIdentity, null);
  const { mock } = t.mock.method(client.socket.other!, "write");
  service.reply(callId, "");
  clock.runFor(0);
  assert.equal(mock.callCount(), 1);
  const date = new Date(clock.wallMs()).toUTCString();
  assert.ok(client.text.endsWith(`Date: ${date}\r\nContent-Length: 2\r\n\r\n{}`), client.text);
});

test("ambiguous framing never reaches the service", () => {
  const { service, connect } = setUp();
  for (const header of [
    "Transfer-Encoding: chunked",
    "Content-Length : 0",
    "Content-Length: 0",
    " A: b",
    "A: \rb",
  ]) {
    const client = connect(post("kv/put", "{}", `${header}\r\n`) + post("kv/put"));
    assert.match(client.text, /^HTTP\/1.1 400 /, header);
  }
  assert.deepEqual(service.events, []);
});

test("calls share one stream limit, wait in order, and end on a disconnect or deadline", () => {
  const { service, connect, clock, assertFreed } = setUp(1);
  const watch = connect(post("watch"));
  const expired = connect(post("kv/put", "", "Grpc-Timeout: 1S\r\n"));
  connect(post("kv/put")).socket.destroy();
  const lock = connect(post("lock/lock", '{"name":"YQ=="}'));
  connect(post("lease/keepalive", '{"ID":65}'));
  clock.runFor(2000);
  assert.match(expired.text, /^HTTP\/1.1 504 [^]*\n\{"code":4,/);
  assert.deepEqual(service.events.splice(0).slice(1), ["halfClose 0"]);
  watch.socket.end();
  clock.runFor(0);
  assert.deepEqual(service.events.splice(0), ["cancel 0", "request 1 \n\x01a"]);
  lock.socket.destroy();
  clock.runFor(0);
  assert.deepEqual(service.events.slice(2), ["message 2 \bA", "halfClose 2"]);
  assertFreed();
});

test("a large response is converted only as fast as the client reads", () => {
  const { connect, clock, pull, memory, dispatcher } = setUp();
  const client = connect(post("kv/range"));
  client.socket.pause();
  pull("Range", RANGE);
  clock.runFor(0);
  assert.ok(memory.usedBytes > 0 && memory.usedBytes < MIB / 8);
  client.socket.resume();
  clock.runFor(0);
  assert.ok(chunksOf(client.text).join("") === RANGE);
  assert.equal(dispatcher.calls.size, 0);
});

test("a deadline in the middle of a response leaves it visibly incomplete", () => {
  const { connect, clock, pull, assertFreed } = setUp();
  const client = connect(post("kv/range", "", "Grpc-Timeout: 1S\r\n"));
  client.socket.pause();
  pull("Range", RANGE);
  clock.runFor(2000);
  client.socket.resume();
  clock.runFor(0);
  assert.ok(client.socket.destroyed && client.text.endsWith("AAAA\r\n"));
  assertFreed();
});

test("each message of a stream is one chunk, and nothing overtakes a large one", () => {
  const { connect, clock, pull, service, assertFreed } = setUp();
  const client = connect(post("watch"));
  pull("Watch", EVENT);
  service.send(service.callIds[0]!, "");
  service.sink.finish(service.callIds[0]!, Code.unavailable, "x");
  clock.runFor(0);
  const [large, ...rest] = chunksOf(client.text);
  assert.ok(large === `{"result":${EVENT}}\n`);
  assert.deepEqual(rest, ['{"result":{}}\n', '{"error":{"code":14,"message":"x"}}\n', ""]);
  assertFreed();
});

test("only the console's streams ask a reverse proxy not to buffer", () => {
  for (const header of ["", "Grpc-Metadata-skein-console: 1\r\n"]) {
    const { connect, clock, service } = setUp();
    const client = connect(post("watch", "{}", header));
    service.send(service.callIds[0]!, "");
    clock.runFor(0);
    assert.match(client.text, /"result"/);
    assert.equal(/^X-Accel-Buffering: no\r$/im.test(client.text), header !== "");
  }
});

/** The chunks or frames that a client has received. */
function unitsOf({ pieces }: { readonly pieces: readonly Buffer[] }): string[] {
  const reader = new FramingReader();
  for (const piece of pieces) reader.push(piece);
  return reader.units;
}

/** A watch response whose value has `valueBytes`, and whose text is not all ASCII. */
function eventOf(valueBytes: number): string {
  const value = Buffer.alloc(valueBytes, "v").toString("base64");
  return JSON.stringify({ cancel_reason: "张é😀", events: [{ kv: { value } }] });
}

const TRANSPORTS = [
  { name: "HTTP chunk", request: post("watch"), end: "\n" },
  { name: "WebSocket frame", request: HANDSHAKE, end: "" },
] as const;

for (const { name, request, end } of TRANSPORTS) {
  test(`a pulled message of any size is one ${name}`, () => {
    const { connect, clock, pull, service, assertFreed } = setUp();
    const client = connect(request);
    const expected: string[] = [];
    // The forms of a frame's length change at 126 and 65,536 bytes of JSON; a piece has 24 KiB.
    const around = (bytes: number): number[] => [-9, -6, -3, 0, 3, 6, 9].map((by) => bytes + by);
    for (const bytes of [...around(39), ...around(24_552), ...around(49_098), 5 * MIB]) {
      service.send(service.callIds[0]!, "");
      pull("Watch", eventOf(bytes));
      clock.runFor(0);
      expected.push(`{"result":{}}${end}`, `{"result":${eventOf(bytes)}}${end}`);
    }
    const units = unitsOf(client);
    assert.equal(units.length, expected.length);
    for (const [at, unit] of units.entries()) assert.ok(unit === expected[at], `message ${at}`);
    assertFreed();
  });

  test(`many slow readers get each message as one ${name}, in little memory`, () => {
    const { connect, clock, pull, memory, limitsReached, assertFreed } = setUp();
    const event = eventOf(150_000);
    const clients = Array.from({ length: 50 }, () => {
      const client = connect(request);
      client.socket.pause();
      pull("Watch", event);
      return client;
    });
    clock.runFor(1000);
    assert.ok(memory.usedBytes <= MIB, `${memory.usedBytes} bytes`);
    for (const { socket } of clients) socket.resume();
    clock.runFor(0);
    assert.deepEqual(limitsReached, []);
    for (const client of clients) assert.ok(unitsOf(client)[0] === `{"result":${event}}${end}`);
    assertFreed();
  });

  test(`a failure leaves its ${name} incomplete, and is logged`, () => {
    const { connect, clock, pull, service, dispatcher, brokenOff, assertFreed } = setUp();
    const client = connect(request);
    client.socket.pause();
    pull("Watch", EVENT);
    clock.runFor(0);
    dispatcher.calls.pulled.get(service.callIds[0]!)!.fail({ code: 14, message: "compacted" });
    client.socket.resume();
    clock.runFor(0);
    assert.deepEqual(unitsOf(client), []);
    assert.ok(client.text.endsWith("AAAA"));
    assert.deepEqual(brokenOff, ["compacted"]);
    assertFreed();
  });

  test(`a message that is not as long as it was measured completes no ${name}`, () => {
    const name = "etcdserverpb.WatchResponse";
    const short = encode(name, parse(name, '{"cancel_reason":"aa"}'));
    const long = encode(name, parse(name, '{"cancel_reason":"\\n\\n"}'));
    for (const passes of [
      [short, long],
      [long, short],
    ]) {
      const { connect, clock, service, brokenOff, assertFreed } = setUp();
      const client = connect(request);
      const source = Object.assign(new PartsSource(passes, () => {}), { repeat() {} });
      service.sink.sendFrom(service.callIds[0]!, short.length, source);
      clock.runFor(0);
      assert.ok(!client.text.includes("result"));
      assert.deepEqual(brokenOff, ["skein: reply broke off"]);
      assertFreed();
    }
  });
}

test("pings in the middle of a WebSocket frame get one pong after it", async () => {
  const { connect, clock, pull, assertFreed } = setUp();
  const client = connect(HANDSHAKE);
  await setImmediate();
  client.socket.pause();
  pull("Watch", EVENT);
  clock.runFor(0);
  for (const payload of "abc") client.write(`\x89\x81\0\0\0\0${payload}`);
  await setImmediate();
  client.socket.resume();
  clock.runFor(0);
  const [large, ...rest] = unitsOf(client);
  assert.ok(large === `{"result":${EVENT}}`);
  assert.deepEqual(rest, ["frame 8a: c"]);
  assertFreed();
});

test("too many stalled readers are shed and logged, and an idle watch stays", () => {
  const { connect, clock, pull, memory, server, limitsReached, assertFreed } = setUp();
  const watch = connect(post("watch"));
  for (let i = 0; i < 200; i++) {
    connect(post("kv/range")).socket.pause();
    pull("Range", RANGE);
    clock.runFor(0);
    assert.ok(memory.usedBytes <= MIB);
  }
  assert.ok(server.connections < 200 && !watch.socket.destroyed);
  assert.deepEqual(new Set(limitsReached), new Set(["memory for http"]));
  assertFreed();
});

test("stalled heads and WebSocket messages are shed before an idle watch", async () => {
  const { connect, clock, memory, server, assertFreed } = setUp();
  const watch = connect(post("watch"));
  for (let i = 0; i < 30; i++) {
    connect(`POST / HTTP/1.1\r\nA: ${"a".repeat(60_000)}`);
    assert.match(
      connect(`${HANDSHAKE}\x81\xfe\xff\xff${"a".repeat(60_000)}`).text,
      /^HTTP\/1.1 101/,
    );
    await setImmediate();
    clock.runFor(0);
    assert.ok(memory.usedBytes <= MIB);
  }
  assert.ok(server.connections < 20 && !watch.socket.destroyed);
  assertFreed();
});

test("the padding of a header counts, although it is no part of its value", () => {
  const { connect, clock, memory, server, assertFreed } = setUp();
  const head = "POST /v3/kv/put HTTP/1.1\r\nHost: a\r\nContent-Length: 9\r\nA: a";
  for (let count = 0; count < 30; count++) connect(`${head.padEnd(60_000)}\r\n\r\n`);
  clock.runFor(0);
  assert.ok(memory.usedBytes <= MIB);
  assert.ok(server.connections < 20, `${server.connections} connections stay`);
  assertFreed();
});

test("half-sent bodies block no small request, and large ones only for 5 s", () => {
  const { connect, clock, service, memory, assertFreed } = setUp();
  service.onRequest = (_, callId) => service.reply(callId, "");
  const large = post("kv/put", `{"key":"${"A".repeat(100_000)}"}`);
  const stalled = Array.from({ length: 30 }, () => connect(large.slice(0, -5)));
  assert.ok(memory.usedBytes < 2.1 * MIB);
  assert.match(connect(large).text, /^HTTP\/1.1 429 /);
  assert.match(connect(post("kv/put", "{}")).text, /^HTTP\/1.1 200 /);
  clock.runFor(5000);
  assert.match(connect(large).text, /^HTTP\/1.1 200 /);
  assert.match(stalled[0]!.text, /^HTTP\/1.1 429 [^]*stalled/);
  assertFreed();
});

test("a slow but steady upload is not taken for a stalled one", () => {
  const { connect, clock, service, assertFreed } = setUp();
  service.onRequest = (_, callId) => service.reply(callId, "");
  const large = post("kv/put", `{"key":"${"A".repeat(100_000)}"}`);
  const upload = post("kv/put", `{"key":"${"A".repeat(160_000)}"}`);
  const steady = connect(upload.slice(0, 80_000));
  clock.runFor(4000);
  steady.write(upload.slice(80_000, -5));
  clock.runFor(2000);
  for (let count = 0; count < 30; count++) connect(large.slice(0, -5));
  steady.write(upload.slice(-5));
  clock.runFor(0);
  assert.match(steady.text, /^HTTP\/1.1 200 /);
  assertFreed();
});

test("size and depth are limited, and the connection stays usable", () => {
  const { connect, service, limitsReached } = setUp();
  service.onRequest = (_, callId) => service.reply(callId, "");
  const nested = (levels: number): string =>
    post("kv/txn", `${'{"success":[{"request_txn":'.repeat(levels)}{}${"}]}".repeat(levels)}`);
  const client = connect(
    post("kv/put", `{"key":"${"A".repeat(5 * MIB)}"}`) + nested(334) + nested(333),
  );
  assert.match(client.text, / 429 [^]*--max-request-bytes[^]* 400 [^]*max depth[^]* 200 /);
  assert.deepEqual(limitsReached, ["skein: JSON request larger than max"]);
});

test("a token of 32 KB and the largest value pass, and a much longer head is logged", () => {
  const { connect, service, limitsReached } = setUp();
  service.onRequest = (_, callId) => service.reply(callId, "");
  const token = (bytes: number): string => `Authorization: ${"t".repeat(bytes)}\r\n`;
  const largest = `{"value":"${"AAAA".repeat(MIB / 2)}"}`;
  assert.match(connect(post("kv/put", largest, token(32_000))).text, / 200 /);
  assert.match(connect(post("kv/put", "{}", token(70_000))).text, / 431 /);
  assert.deepEqual(limitsReached, ["request head too large"]);
});

test("a large request is converted over many event-loop iterations", () => {
  const clock = new BusyClock(0.6);
  const { connect, service } = setUp(undefined, clock);
  const request = post("kv/txn", `{"success":[${"{},".repeat(100_000)}{}]}`);
  connect(request.slice(0, -1)).socket.write(Buffer.from("}"));
  let steps = 0;
  for (; service.events.length === 0 && steps < 1000; steps++) clock.step(0);
  assert.deepEqual(service.events, ["request 0 200002 bytes"]);
  assert.ok(steps > 30, `${steps} steps`);
});

test("a graceful shutdown waits for calls in flight, but not for idle connections", () => {
  const { connect, service, server, clock } = setUp();
  const idle = connect("");
  const busy = connect(post("kv/put"));
  // Unlike a kernel, the test socket would drop accepted bytes when it is closed.
  Object.assign(busy.socket.other!, { capacityBytes: 0 });
  let isDrained = false;
  server.shutdown(() => (isDrained = true));
  clock.runFor(0);
  assert.equal(idle.socket.destroyed, true);
  assert.equal(isDrained, false);
  service.reply(service.callIds[0]!, "");
  clock.runFor(0);
  assert.match(busy.text, /^HTTP\/1.1 200 [^]*Connection: close/);
  assert.ok(isDrained);
});

test("a reply that waits for the disk is not polled, and continues afterwards", () => {
  const { service, connect, clock, assertFreed } = setUp();
  const client = connect(post("kv/range", '{"key":"YQ=="}'));
  const source = Object.assign(new LetterSource(9), { wait: new DiskWait(), failAtBytes: 0 });
  service.sink.replyFrom(service.callIds[0]!, 9, source);
  clock.runFor(100);
  assert.equal(source.pulls, 1);
  assert.equal(client.text, "");
  source.wait.end();
  clock.runFor(0);
  assert.match(client.text, /leader changed/u);
  assertFreed();
});

for (const [what, status, expected] of [
  ["the error that has ended its call", { code: 14, message: "server stopped" }, /server stopped/u],
  ["its own error, if its call has ended well", { code: 0, message: "" }, /leader changed/u],
] as const) {
  test(`a message whose source fails reports ${what}`, () => {
    const { service, connect, clock, assertFreed } = setUp();
    const client = connect(post("watch", "{}"));
    const callId = service.callIds[0]!;
    service.sink.sendFrom(callId, 9, Object.assign(new LetterSource(9), { failAtBytes: 0 }));
    service.sink.finish(callId, status.code, status.message);
    clock.runFor(100);
    assert.match(client.text, expected);
    assertFreed();
  });
}

test("a valid token gives a connection its user's share before the body has arrived", (t) => {
  const { dispatcher, memory, connect } = setUp();
  dispatcher.partyOf = ({ address }, token) => ({
    user: token === "valid" ? "ann" : null,
    address,
  });
  const { mock } = t.mock.method(memory.clients, "identify");
  for (const header of ["", "Authorization: forged\r\n", "Authorization: valid\r\n"])
    connect(post("kv/put", "{}", header).slice(0, -2));
  assert.deepEqual(
    mock.calls.map((call) => call.arguments),
    [["client:1", "ann"]],
  );
});

// The gateway of etcd 3.7.4 lends its certificate to a request that has no `Accept` header.
test("a certificate is never the identity of a call, with or without Accept", () => {
  const { service, connect } = setUp();
  const headers = ["", "Accept: \r\n", "Accept: */*\r\n"];
  for (const header of headers) {
    connect(post("kv/put", "{}", header));
    connect(post("watch", "{}", header));
  }
  assert.equal(service.callIds.length, 2 * headers.length);
  for (const callId of service.callIds) assert.equal(service.sink.caller(callId).tlsIdentity, null);
});

test("a write that a browser has repeated is refused, and a read is not", () => {
  const { service, connect } = setUp();
  const send = (path: string, id: string) =>
    connect(post(path, "{}", `Skein-Request-Id: ${id}\r\n`));
  for (const [path, id] of [
    ["kv/txn", "a"],
    ["kv/txn", "b"],
    ["kv/range", "c"],
    ["kv/range", "c"],
  ])
    send(path!, id!);
  assert.equal(service.callIds.length, 4);
  assert.match(send("kv/txn", "a").text, /^HTTP\/1.1 503 .*may have been applied/s);
  assert.equal(service.callIds.length, 4);
});
