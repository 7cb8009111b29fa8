import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualClock } from "../../../sim/world/clock.ts";
import { HandshakeQueue, type Pending, STALLED_MS, STARTED_MAX } from "./handshake-queue.ts";

function rig(pendingMax: number) {
  const clock = new VirtualClock();
  const queue = new HandshakeQueue(clock, pendingMax);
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

test("a started handshake gives up its slot only when it has stalled and another waits", () => {
  const { clock, started, failed, arrive } = rig(1000);
  arrive("slow", STARTED_MAX + 1);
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
  arrive("flood", STARTED_MAX);
  while (clock.step());
  assert.deepEqual(failed, ["flood0"]);
});

test("hosts take turns with their certificates, and long work is followed by a pause", () => {
  const clock = new VirtualClock();
  const queue = new HandshakeQueue(clock, 100);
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
