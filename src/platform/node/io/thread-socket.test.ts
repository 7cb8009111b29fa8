import assert from "node:assert/strict";
import { test } from "node:test";
import { WRITE_HIGH_WATER_BYTES } from "../sockets/shared-input.ts";
import { RelayRig } from "../testing/relay-rig.ts";
import { BACKLOG_BYTES_MAX } from "./outbox.ts";
import { PAYLOAD_BYTES_MAX } from "./protocol.ts";
import { UNCOUNTED_BYTES_MAX, WRITE_WINDOW_BYTES } from "./thread-socket.ts";

/** Leaves one record waiting for the ring. */
function fillRing(rig: RelayRig): void {
  const filler = rig.open();
  while (filler.socket.hasCopiedAll()) filler.write(PAYLOAD_BYTES_MAX);
}

for (const [what, bytes, isRingFull, sentEvents] of [
  ["that never counted needs no event", UNCOUNTED_BYTES_MAX, false, 0],
  ["that counted is reported as sent", UNCOUNTED_BYTES_MAX + 1, false, 1],
  ["that waited for the ring is reported as sent", 1, true, 1],
  ["that blocked its writer gets only a drain", WRITE_HIGH_WATER_BYTES + 1, false, 0],
] as const) {
  test(`output ${what}`, () => {
    const rig = new RelayRig();
    const one = rig.open();
    if (isRingFull) fillRing(rig);
    one.write(bytes);
    rig.settle();
    assert.equal(one.chargedBytes, 0);
    assert.equal(one.sentEvents, sentEvents);
  });
}

test("a thread is behind while much waits for its ring; stalled readers do not count", () => {
  const rig = new RelayRig();
  const stalled = rig.open();
  const first = rig.open();
  const second = rig.open();
  stalled.system.isStalled = true;
  stalled.write(1);
  stalled.write(WRITE_WINDOW_BYTES);
  rig.settle();
  fillRing(rig);
  stalled.write(BACKLOG_BYTES_MAX + 1);
  first.write(2 * WRITE_WINDOW_BYTES);
  second.write(BACKLOG_BYTES_MAX - WRITE_WINDOW_BYTES - PAYLOAD_BYTES_MAX);
  assert.equal(rig.outbox.isBehind(), false);
  second.write(1);
  assert.equal(rig.outbox.isBehind(), true);
  rig.settle();
  assert.equal(rig.outbox.isBehind(), false);
});

test("a write does not overtake queued output when the window has just opened", () => {
  const rig = new RelayRig();
  const one = rig.open();
  one.system.isStalled = true;
  one.write(WRITE_WINDOW_BYTES + 1);
  rig.settle();
  assert.equal(one.socket.hasCopiedAll(), false);
  one.system.isStalled = false;
  one.system.send(Infinity);
  // The request arrives in one batch with the acknowledgement, and is answered at once.
  one.system.read(1);
  one.onData = () => one.write(1);
  rig.settle();
  assert.equal(one.system.sentBytes, WRITE_WINDOW_BYTES + 2);
});

test("single bytes that arrive during a pause are merged", () => {
  const rig = new RelayRig();
  const one = rig.open();
  one.setPaused(true);
  one.system.read(1, 9000);
  rig.settle();
  one.setPaused(false);
  rig.settle();
  assert.equal(one.receivedBytes, 9000);
  assert.equal(one.receivedChunks, 1);
});

test("single bytes that wait for a stalled reader are merged", () => {
  const rig = new RelayRig();
  const one = rig.open();
  one.system.isStalled = true;
  one.write(1);
  rig.settle();
  for (let i = 0; i < 9000; i++) one.write(1);
  rig.settle();
  assert.equal(one.socket.queuedBytes(), 9001);
  one.system.isStalled = false;
  one.system.send(Infinity);
  rig.settle();
  assert.equal(one.system.sentBytes, 9001);
  assert.equal(one.system.writes, 2);
});

for (const hasEnded of [false, true]) {
  test(`destroyWhenSent loses no output${hasEnded ? ", after an end" : ""}`, () => {
    const rig = new RelayRig();
    const one = rig.open();
    one.write(hasEnded ? 1 : 2 * WRITE_WINDOW_BYTES);
    if (hasEnded) one.socket.end();
    one.socket.destroyWhenSent();
    rig.settle();
    assert.equal(one.system.sentBytes, one.writtenBytes);
    assert.deepEqual(one.events, ["close null"]);
  });
}
