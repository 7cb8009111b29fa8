import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualClock } from "../../../sim/world/clock.ts";
import { MemoryBudget } from "../../sched/memory-budget.ts";
import { clientHandshakesMax } from "../../sched/resources.ts";
import { HandshakeQueue, type Pending, STALLED_MS, STARTED_MAX } from "./handshake-queue.ts";

function rig(pendingMax: number | (() => number)) {
  const clock = new VirtualClock();
  const queue = new HandshakeQueue(
    clock,
    typeof pendingMax === "number" ? () => pendingMax : pendingMax,
  );
  const started: string[] = [];
  const failed: string[] = [];
  const arrive = (host: string, count: number): void => {
    for (let i = 0; i < count; i++) {
      const connection: Pending = {
        host,
        start: () => void started.push(host + i),
        fail: () => {
          failed.push(host + i);
          queue.remove(connection);
        },
      };
      queue.add(connection);
      queue.markReady(connection);
    }
  };
  return { clock, started, failed, arrive };
}

test("one handshake starts per event-loop iteration, and hosts alternate", () => {
  const { clock, started, arrive } = rig(100);
  arrive("flood", 50);
  arrive("client", 2);
  for (let i = 0; i < 5; i++) clock.step();
  assert.deepEqual(started, ["flood0", "client0", "flood1", "client1", "flood2"]);
});

test("a flood evicts only its own connections", () => {
  const { clock, started, failed, arrive } = rig(4);
  arrive("client", 1);
  arrive("flood", 5);
  while (clock.step());
  assert.deepEqual(failed, ["flood0", "flood1"]);
  assert.deepEqual(started, ["client0", "flood2", "flood3", "flood4"]);
});

test("a handshake gives up its slot only when it has stalled and another host waits", () => {
  const { clock, started, failed, arrive } = rig(1000);
  arrive("slow", STARTED_MAX);
  while (clock.step());
  arrive("client", 1);
  while (clock.step(STALLED_MS - 1));
  assert.equal(started.length, STARTED_MAX);
  assert.deepEqual(failed, []);
  while (clock.step());
  assert.equal(started.length, STARTED_MAX + 1);
  assert.deepEqual(failed, ["slow0"]);
});

test("a flood of stalled handshakes does not evict the older one of another host", () => {
  const { clock, failed, arrive } = rig(1000);
  arrive("client", 1);
  arrive("flood", STARTED_MAX - 1);
  while (clock.step());
  arrive("late", 1);
  while (clock.step());
  assert.deepEqual(failed, ["flood0"]);
});

test("a host with a stalled flood behind it gets a slot", () => {
  const { clock, started, failed, arrive } = rig(1000);
  arrive("flood", 3 * STARTED_MAX);
  while (clock.step());
  arrive("client", 1);
  while (clock.step());
  assert.ok(started.includes("client0"));
  assert.deepEqual(failed, ["flood0", "flood1"]);
});

test("handshakes that wait for a slow server are not evicted as stalled", () => {
  const clock = new VirtualClock();
  const queue = new HandshakeQueue(clock, () => 1000);
  let established = 0;
  for (let i = 0; i < 1000; i++) {
    const finish = (): void => {
      clock.runFor(25);
      established += 1;
      queue.remove(connection);
    };
    const connection: Pending = {
      host: `host ${i}`,
      start: () => queue.takeTurn(connection, finish),
      fail: () => queue.remove(connection),
    };
    queue.add(connection);
    queue.markReady(connection);
  }
  while (clock.step());
  assert.equal(established, 1000);
});

/** A process that may open 20,000 files, and its queue. */
function processRig(memoryBytes: number) {
  const platform = { memory: new MemoryBudget(memoryBytes), clientConnectionsMax: 15_648 };
  return { ...rig(() => clientHandshakesMax(platform)), clients: platform.memory.clients };
}

test("10,000 clients of two busy hosts may connect at once", () => {
  const { clock, failed, arrive } = processRig(2 ** 31);
  arrive("a", 5000);
  arrive("b", 5000);
  while (clock.step());
  assert.deepEqual(failed, []);
});

test("a flood leaves descriptors for new connections, however many are established", () => {
  const { clock, clients, failed, arrive } = processRig(2 ** 31);
  arrive("flood", 12_000);
  for (let i = 0; i < 11_000; i++) {
    clients.add(
      { remoteAddress: `a:${i}`, user: null, lastInput: 0, inputs: 0, evict() {} },
      clock,
    );
  }
  arrive("client", 1);
  assert.equal(clients.size + 12_001 - failed.length, Math.ceil(15_648 * 0.95));
  assert.ok(!failed.includes("client0"));
});

test("with little memory, a flood holds no more than a listen backlog", () => {
  const { failed, arrive } = processRig(2 ** 27);
  arrive("flood", 5000);
  assert.equal(5000 - failed.length, 4096);
});

test("hosts take turns with their certificates, and long work is followed by a pause", () => {
  const clock = new VirtualClock();
  const queue = new HandshakeQueue(clock, () => 100);
  const turns: string[] = [];
  const connections = ["flood", "flood", "flood", "closed", "client"].map((host) => {
    const connection = { host, start() {}, fail() {} };
    queue.takeTurn(connection, () => {
      turns.push(`${host} ${Math.round(clock.monotonicMs() / 100)}`);
      if (host === "flood") clock.runFor(100);
    });
    return connection;
  });
  queue.remove(connections[3]!);
  while (clock.step());
  assert.deepEqual(turns, ["flood 0", "client 2", "flood 2", "flood 4"]);
});
