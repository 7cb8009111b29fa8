import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../base/prng.ts";
import type { ByteSocket } from "../../platform/network.ts";
import { VirtualClock } from "../world/clock.ts";
import { VirtualSwitch } from "../world/network.ts";
import { Machine, type SimPlatform } from "./machine.ts";

const PORT = 2380;

/** A machine with a program that records its events, and a socket to it. */
function machineWithLog(): {
  clock: VirtualClock;
  machine: Machine<SimPlatform>;
  events: string[];
  socket: ByteSocket;
  peer: { resets: number };
} {
  const clock = new VirtualClock();
  const hub = new VirtualSwitch({ clock, seed: 1 });
  const events: string[] = [];
  const program = (outside: SimPlatform): SimPlatform => {
    const accept = (socket: ByteSocket): void =>
      socket.attach({
        onData: (bytes) => events.push(`data ${new TextDecoder().decode(bytes)}`),
        onDrain: () => {},
        onEnd: () => {},
        onClose: () => events.push("close"),
      });
    outside.network.listen({ kind: "tcp", host: "m", port: PORT }, accept, () => {});
    return outside;
  };
  const diskMs = { min: 1, max: 2 };
  const machine = new Machine({ name: "m", clock, hub, prng: new Prng(1), program, diskMs });
  machine.start();
  let socket: ByteSocket | null = null;
  const peer = { resets: 0 };
  const connected = (made: ByteSocket): void => {
    socket = made;
    made.attach({
      onData: () => {},
      onDrain: () => {},
      onEnd: () => {},
      onClose: () => peer.resets++,
    });
  };
  hub.host("client").connect({ kind: "tcp", host: "m", port: PORT }, connected, assert.fail);
  clock.runUntilIdle();
  return { clock, machine, events, socket: socket!, peer };
}

test("after a pause come timers, then disk and sockets, then what was deferred", () => {
  const { clock, machine, events, socket } = machineWithLog();
  const { clock: own, disk } = machine.running!;
  own.startTimer(10, () => {
    events.push("timer");
    own.defer(() => events.push("deferred"));
  });
  disk.submit([], () => events.push("disk"));
  machine.stall();
  socket.write(new TextEncoder().encode("x"));
  clock.runFor(100);
  assert.deepEqual(events, []);
  machine.resume();
  clock.runUntilIdle();
  assert.deepEqual(events, ["timer", "disk", "data x", "deferred"]);
});

test("a timer that was due during the pause can still be cancelled", () => {
  const { clock, machine, events } = machineWithLog();
  const { clock: own } = machine.running!;
  const second = own.startTimer(11, () => events.push("second"));
  own.startTimer(10, () => own.cancelTimer(second));
  machine.stall();
  clock.runFor(100);
  machine.resume();
  clock.runUntilIdle();
  assert.deepEqual(events, []);
});

test("a crash in a pause ends the process and all that waited for it", () => {
  const { clock, machine, events, socket } = machineWithLog();
  machine.running!.clock.startTimer(10, () => events.push("timer"));
  machine.stall();
  socket.write(new TextEncoder().encode("x"));
  clock.runFor(100);
  machine.crash("kill");
  machine.start();
  clock.runUntilIdle();
  assert.deepEqual(events, []);
  assert.equal(machine.isStalled, false);
});

test("a fast clock is ahead and its timers are early", () => {
  const { clock, machine } = machineWithLog();
  const { clock: own } = machine.running!;
  machine.setRate(2);
  const ownMs = own.monotonicMs();
  const worldMs = clock.monotonicMs();
  let firedMs = 0;
  own.startTimer(100, () => (firedMs = clock.monotonicMs()));
  clock.runUntilIdle();
  assert.equal(firedMs - worldMs, 50);
  assert.equal(own.monotonicMs() - ownMs, 100);
});

test("the peer of an unplugged machine gets a reset only when the machine starts again", () => {
  const { clock, machine, events, socket, peer } = machineWithLog();
  machine.unplug();
  socket.write(Uint8Array.of(65));
  clock.runUntilIdle();
  assert.deepEqual(events, []);
  assert.equal(peer.resets, 0);
  machine.start();
  clock.runUntilIdle();
  assert.equal(peer.resets, 1);
});
