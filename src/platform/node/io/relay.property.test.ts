import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../../base/testing/fast-check.ts";
import { sized } from "../../../base/testing/tier.ts";
import { WRITE_HIGH_WATER_BYTES } from "../sockets/shared-input.ts";
import { RelayRig } from "../testing/relay-rig.ts";
import { PAYLOAD_BYTES_MAX, READ_ACK_BYTES } from "./protocol.ts";
import { READ_AHEAD_BYTES_MAX, READ_WINDOW_BYTES } from "./relay.ts";
import { UNCOUNTED_BYTES_MAX, WRITE_WINDOW_BYTES } from "./thread-socket.ts";

type Connection = ReturnType<RelayRig["open"]>;

const ACTIONS: Record<string, (one: Connection, size: number, rig: RelayRig) => unknown> = {
  write: (one, size) => one.write(size),
  writeMuch: (one, size) => one.write(12 * size),
  read: (one, size) => one.system.read(size, 1 + (size % 11)),
  stall: (one) => (one.system.isStalled = true),
  send: (one, size) => one.system.send(size % 7),
  pause: (one) => one.setPaused(true),
  resume: (one) => one.setPaused(false),
  thread: (_one, _size, rig) => rig.runThread(),
  main: (_one, _size, rig) => rig.runMain(),
  callbacks: (_one, _size, rig) => rig.runCallbacks(),
  settle: (_one, _size, rig) => rig.settle(),
};
const SIZE_MAX = 100_000;

test("in any schedule, bytes are counted and bounded, and connections finish alone", async () => {
  const step = fc.tuple(fc.constantFrom(...Object.keys(ACTIONS)), fc.nat(2), fc.nat(SIZE_MAX));
  const ringSize = fc.constantFrom(2 ** 18, 2 ** 21);
  const property = fc.property(fc.array(step, { size: "medium" }), ringSize, (steps, ringBytes) => {
    const rig = new RelayRig(ringBytes);
    const all = [rig.open(), rig.open(), rig.open()];
    for (const [action, at, size] of steps) {
      ACTIONS[action]!(all[at]!, size, rig);
      for (const { socket, system, writtenBytes, receivedBytes } of all) {
        const uncounted = writtenBytes - system.sentBytes - socket.queuedBytes();
        assert.ok(uncounted <= (action === "settle" ? 0 : UNCOUNTED_BYTES_MAX));
        assert.ok(system.queuedBytes() < WRITE_WINDOW_BYTES + PAYLOAD_BYTES_MAX);
        assert.ok(system.readBytes - receivedBytes < READ_WINDOW_BYTES + SIZE_MAX);
      }
    }
    for (const one of all) {
      const { socket, system } = one;
      socket.end();
      system.handler.onEnd();
      system.isStalled = false;
      system.send(Infinity);
      one.setPaused(false);
      rig.settle();
      assert.equal(system.sentBytes, one.writtenBytes);
      assert.equal(one.receivedBytes, system.readBytes);
      assert.equal(socket.queuedBytes(), 0);
      assert.equal(one.chargedBytes, 0);
      assert.deepEqual(one.events, ["end"]);
      assert.ok(system.isEnded && !system.isPaused && !one.isBlocked);
    }
    assert.equal(rig.context.readAheadBytes, 0);
    assert.equal(rig.outbox.writeAheadBytes, 0);
  });
  await fc.assert(property, { numRuns: sized({ quick: 30, full: 120 }) });
});

test("output counts above its allowance, and blocks the writer above the high-water mark", () => {
  const one = new RelayRig().open();
  const after = (total: number): unknown => {
    one.write(total - one.writtenBytes);
    return [one.socket.queuedBytes(), one.isBlocked];
  };
  assert.deepEqual(after(UNCOUNTED_BYTES_MAX), [0, false]);
  assert.deepEqual(after(UNCOUNTED_BYTES_MAX + 1), [UNCOUNTED_BYTES_MAX + 1, false]);
  assert.ok(one.socket.hasCopiedAll());
  assert.deepEqual(after(WRITE_HIGH_WATER_BYTES), [WRITE_HIGH_WATER_BYTES, false]);
  assert.deepEqual(after(WRITE_HIGH_WATER_BYTES + 1), [WRITE_HIGH_WATER_BYTES + 1, true]);
});

test("a single stalled byte counts until it is sent, each time", () => {
  const rig = new RelayRig();
  const one = rig.open();
  one.system.isStalled = true;
  for (let round = 0; round < 2; round++) {
    one.write(1);
    rig.settle();
    assert.equal(one.socket.queuedBytes(), 1);
    one.system.send(1);
    rig.settle();
    assert.equal(one.socket.queuedBytes(), 0);
  }
});

test("at a full ring, a short reply does not wait for the whole of a long one", () => {
  const rig = new RelayRig();
  const long = rig.open();
  const short = rig.open();
  long.write(WRITE_WINDOW_BYTES);
  short.write(10);
  rig.runThread();
  rig.runMain();
  rig.runThread();
  assert.equal(short.system.sentBytes, 10);
});

test("once paused connections have read ahead to the limit, each reads only once", () => {
  const rig = new RelayRig();
  const all = Array.from({ length: 8 }, () => rig.open());
  for (const one of all) {
    one.setPaused(true);
    one.system.read(READ_ACK_BYTES, 1000);
  }
  const last = all.at(-1)!;
  assert.equal(rig.context.readAheadBytes, READ_AHEAD_BYTES_MAX);
  assert.equal(all[0]!.system.readBytes, READ_WINDOW_BYTES);
  assert.equal(last.system.readBytes, READ_ACK_BYTES);
  last.setPaused(false);
  rig.settle();
  assert.equal(last.system.isPaused, false);
  for (const one of all) one.socket.destroy();
  rig.settle();
  assert.equal(rig.context.readAheadBytes, 0);
});

test("a pause stops the socket in the thread, and nothing is written after the end", () => {
  const rig = new RelayRig();
  const one = rig.open();
  one.setPaused(true);
  one.socket.end();
  one.write(1);
  rig.settle();
  assert.equal(one.system.isPaused, true);
  assert.equal(one.system.sentBytes, 0);
  assert.equal(one.isBlocked, false);
});

for (const [rule, error, next, whilePaused, events, bytes] of [
  ["a clean close waits behind paused input", null, "resume", [], ["end", "close null"], 5],
  ["destroy drops paused input", null, "destroy", [], ["close null"], 0],
  [
    "an error closes a paused socket at once",
    "EPIPE",
    "resume",
    ["close EPIPE"],
    ["close EPIPE"],
    0,
  ],
] as const) {
  test(rule, () => {
    const rig = new RelayRig();
    const one = rig.open();
    one.setPaused(true);
    one.system.read(5);
    one.system.handler.onEnd();
    one.system.handler.onClose(error);
    rig.settle();
    if (next === "resume") one.setPaused(false);
    else one.socket.destroy();
    assert.deepEqual(one.events, whilePaused);
    rig.settle();
    assert.deepEqual(one.events, events);
    assert.equal(one.receivedBytes, bytes);
  });
}

test("after destroy, a stalled socket holds nothing and reports only its close", () => {
  const rig = new RelayRig();
  const one = rig.open();
  one.system.isStalled = true;
  one.write(2 * WRITE_WINDOW_BYTES);
  one.system.read(5);
  one.socket.destroy();
  assert.equal(one.socket.queuedBytes(), 0);
  rig.settle();
  assert.deepEqual(one.events, ["close null"]);
  assert.equal(one.receivedBytes, 0);
});
