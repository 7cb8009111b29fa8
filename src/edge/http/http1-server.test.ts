import assert from "node:assert/strict";
import { BusyClock } from "../../sim/world/busy-clock.ts";
import { test } from "node:test";
import { socketPair } from "../../platform/memory-socket.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import type { Http1Connection } from "./http1-connection.ts";
import { HTTP_IDLE_MS, Http1Server } from "./http1-server.ts";
import type { Clock } from "../../platform/clock.ts";
import type { HttpReply, HttpRequest } from "../../platform/http.ts";
import type { ByteSocket, SocketHandler } from "../../platform/network.ts";
import { MemoryBudget } from "../../platform/sched/memory-budget.ts";
import { Scheduler } from "../../platform/sched/scheduler.ts";

type Answer = (request: HttpRequest, respond: (reply: HttpReply) => void) => void;

/** A server with one handler that ignores bodies. */
class TestServer extends Http1Server {
  readonly #answer: Answer;

  constructor(answer: Answer, clock: Clock, scheduler: Scheduler) {
    super({ clock, scheduler, memory: new MemoryBudget() });
    this.#answer = answer;
  }

  override accept(socket: ByteSocket): SocketHandler | null {
    return super.accept(socket, (request, response) => {
      this.#answer(request, (reply) => response.send(reply));
      return null;
    });
  }
}

test("headers that drip in are cut off; a connection that asks now and then is not", (t) => {
  const clock = new VirtualClock();
  let answered = 0;
  const server = new TestServer(
    (_request, respond) => {
      answered++;
      respond({ status: 200, headers: [], body: "ok" });
    },
    clock,
    new Scheduler(clock),
  );
  t.after(() => server.close());
  const clients = Array.from({ length: 2 }, () => {
    const [client, served] = socketPair(clock);
    client.attach({ onData: () => {}, onDrain: () => {}, onEnd: () => {}, onClose: () => {} });
    const handler = server.accept(served);
    assert.ok(handler !== null);
    served.attach(handler);
    return client;
  });
  const [dripping, asking] = clients as [(typeof clients)[0], (typeof clients)[0]];
  dripping.write(Buffer.from("GET /version HTTP/1.1\r\nHost: x\r\nX: "));
  const steps = 9;
  for (let i = 0; i < steps; i++) {
    dripping.write(Buffer.from("y"));
    asking.write(Buffer.from("GET /version HTTP/1.1\r\nHost: x\r\n\r\n"));
    clock.runFor(0);
    assert.equal(server.connections, i * 60_000 <= HTTP_IDLE_MS ? 2 : 1, `minute ${i}`);
    clock.runFor(60_000);
  }
  clock.runFor(0);
  assert.equal(answered, steps);
  assert.equal(dripping.destroyed, true);
  assert.equal(asking.destroyed, false);
});

test("connections with many pipelined requests share the time slices", (t) => {
  const clock = new BusyClock(0.6);
  let answered = 0;
  const server = new TestServer(
    (_request, respond) => {
      answered += 1;
      respond({ status: 200, headers: [], body: "ok" });
    },
    clock,
    new Scheduler(clock),
  );
  t.after(() => server.close());
  const connections = 50;
  const each = 20;
  let text = "";
  for (let i = 0; i < connections; i += 1) {
    const [client, served] = socketPair(clock);
    client.attach({
      onData: (chunk) => (text += Buffer.from(chunk).toString()),
      onDrain: () => {},
      onEnd: () => {},
      onClose: () => {},
    });
    const handler = server.accept(served);
    assert.ok(handler !== null);
    served.attach(handler);
    client.write(Buffer.from("GET /version HTTP/1.1\r\nHost: x\r\n\r\n".repeat(each)));
  }
  let most = 0;
  for (let iterations = 0; answered < connections * each; iterations += 1) {
    assert.ok(iterations < 10_000, "all are answered in the end");
    const before = answered;
    clock.step(0);
    most = Math.max(most, answered - before);
  }
  assert.ok(most <= 4, `${most} answered in one iteration`);
  clock.runFor(0);
  assert.equal(text.split("HTTP/1.1 200 OK").length - 1, connections * each);
});

test("a burst of input from many sockets is parsed over several iterations", (t) => {
  const clock = new BusyClock(0.6);
  const server = new TestServer(() => assert.fail("no request"), clock, new Scheduler(clock));
  t.after(() => server.close());
  let refused = 0;
  const connections = 50;
  for (let i = 0; i < connections; i += 1) {
    const [, served] = socketPair(clock);
    const write = served.write.bind(served);
    served.write = (bytes) => {
      refused += 1;
      return write(bytes);
    };
    const handler = server.accept(served);
    assert.ok(handler !== null);
    served.attach(handler);
    handler.onData(Buffer.from("GET no request at all\r\n\r\n"));
  }
  assert.equal(refused, 0);
  clock.runFor(0);
  assert.equal(refused, connections);
});

test("a client that closes its side when it has asked gets all its answers", (t) => {
  const clock = new VirtualClock();
  const late: (() => void)[] = [];
  const server = new TestServer(
    (request, respond) => {
      const answer = (): void => respond({ status: 200, headers: [], body: "ok" });
      if (request.target === "/late") late.push(answer);
      else answer();
    },
    clock,
    new Scheduler(clock),
  );
  t.after(() => server.close());
  // More than one slice of small requests, and one request that is not answered at once.
  for (const [path, count] of [
    ["/version", 150],
    ["/late", 1],
  ] as const) {
    const [client, served] = socketPair(clock);
    let text = "";
    let isEnded = false;
    client.attach({
      onData: (chunk) => (text += Buffer.from(chunk).toString()),
      onDrain: () => {},
      onEnd: () => (isEnded = true),
      onClose: () => {},
    });
    const handler = server.accept(served);
    assert.ok(handler !== null);
    served.attach(handler);
    client.write(Buffer.from(`GET ${path} HTTP/1.1\r\nHost: x\r\n\r\n`.repeat(count)));
    client.end();
    clock.runFor(0);
    for (const answer of late) answer();
    clock.runFor(0);
    assert.equal(text.split("HTTP/1.1 200 OK").length - 1, count, path);
    assert.equal(isEnded, true, "the server closes its side when it has answered");
  }
});

test("the heaviest connection loses its memory, also if another server needs that", () => {
  const clock = new VirtualClock();
  const memory = new MemoryBudget(Infinity, { http: 10_000 });
  const resources = { clock, memory, scheduler: new Scheduler(clock) };
  const all = new Set<Http1Connection>();
  const servers = [8000, 3000].map((headBytes) => {
    const server = new Http1Server(resources, all);
    const connection = server.accept(socketPair(clock)[1], () => null)!;
    connection.onData(Buffer.from("GET / HTTP/1.1\r\nX: ".padEnd(headBytes, "x")));
    clock.runFor(0);
    return server;
  });
  assert.deepEqual(
    servers.map(({ connections }) => connections),
    [0, 1],
  );
});
