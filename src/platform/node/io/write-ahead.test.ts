import assert from "node:assert/strict";
import { test } from "node:test";
import { WRITE_HIGH_WATER_BYTES } from "../sockets/shared-input.ts";
import { RelayRig } from "../testing/relay-rig.ts";
import { WRITE_AHEAD_BYTES_MAX, WRITE_AHEAD_HIGH_WATER_BYTES } from "./thread-socket.ts";

const RING_BYTES = 2 * 1024 * 1024;

test("a connection whose reader keeps up writes ahead, with one system call for each write", () => {
  const rig = new RelayRig(RING_BYTES);
  const one = rig.open();
  one.write(WRITE_AHEAD_HIGH_WATER_BYTES);
  assert.equal(one.isBlocked, false);
  assert.equal(one.chargedBytes, WRITE_AHEAD_HIGH_WATER_BYTES);
  one.write(1);
  assert.equal(one.isBlocked, true);
  rig.settle();
  assert.equal(one.system.writes, 2);
});

test("a stalled connection has the usual high-water mark", () => {
  const rig = new RelayRig(RING_BYTES);
  const one = rig.open();
  one.system.isStalled = true;
  one.write(1);
  rig.settle();
  one.write(WRITE_HIGH_WATER_BYTES);
  assert.equal(one.isBlocked, true);
});

test("readers that stall all at once share one allowance, and return it when they close", () => {
  const writeBytes = 16 * 1024;
  const rig = new RelayRig(RING_BYTES);
  const all = Array.from({ length: 20 }, () => rig.open());
  let aheadBytes = 0;
  for (const one of all) {
    one.system.isStalled = true;
    while (!one.isBlocked) one.write(writeBytes);
    rig.runThread();
    aheadBytes += one.writtenBytes - WRITE_HIGH_WATER_BYTES - writeBytes;
  }
  assert.ok(aheadBytes <= WRITE_AHEAD_BYTES_MAX, `${aheadBytes} bytes were written ahead`);
  for (const one of all) one.socket.destroy();
  assert.equal(rig.outbox.writeAheadBytes, 0);
});
