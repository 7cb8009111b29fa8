import assert from "node:assert/strict";
import { test } from "node:test";
import { BusyClock } from "../../sim/world/busy-clock.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { TransferPace, TURN_BYTES } from "./transfer-pace.ts";

const MIB = 1024 * 1024;

/** MiB in a second when a turn takes `turnMs`, and others work for `othersMs` after each. */
function rateOf(turnMs: number, othersMs: number): number {
  const clock = new BusyClock();
  const pace = new TransferPace(clock, () => false);
  let turns = 0;
  const turn = (): void => {
    pace.began();
    turns += 1;
    clock.spentMs += turnMs;
    clock.defer(() => (clock.spentMs += othersMs));
    pace.next(turn);
  };
  turn();
  clock.runUntil(() => clock.monotonicMs() >= 1000);
  return (turns * TURN_BYTES) / MIB;
}

test("a transfer has all of the time while nobody else has work", () => {
  assert.equal(Math.round(rateOf(0.5, 0)), 500);
});

test("others that have work, however little, find half of the time free", () => {
  const rate = rateOf(0.5, 0.06);
  assert.ok(rate > 240 && rate < 257, `${rate} MiB/s`);
});

test("where a turn takes long it is not put off further", () => {
  assert.equal(Math.round(rateOf(4, 1)), 50);
});

/** A transfer that has just had a turn while a request is under way; when its next turns begin. */
function besideRequest() {
  const clock = new VirtualClock();
  const pace = new TransferPace(clock, () => true);
  const turnsMs: number[] = [];
  pace.began();
  pace.next(() => turnsMs.push(clock.monotonicMs()));
  return { clock, pace, turnsMs };
}

test("a turn waits for a request that is under way, and follows its reply at once", () => {
  const { clock, pace, turnsMs } = besideRequest();
  clock.runFor(1.5);
  pace.idle();
  pace.idle();
  assert.equal(turnsMs.length, 0);
  clock.runUntilIdle();
  assert.deepEqual(turnsMs, [1.5]);
});

test("requests that never end, as without a quorum, do not stop a transfer", () => {
  const { clock, turnsMs } = besideRequest();
  clock.runUntilIdle();
  assert.deepEqual(turnsMs, [3]);
});

test("quick writes do not lift the limit, and no long rest makes up for them afterwards", () => {
  const clock = new BusyClock();
  const isWriting = (): boolean => clock.monotonicMs() < 1000;
  const pace = new TransferPace(clock, isWriting);
  const turnsMs: number[] = [];
  const turn = (): void => {
    pace.began();
    turnsMs.push(clock.monotonicMs());
    clock.defer(() => (clock.spentMs += 0.1));
    pace.next(turn);
  };
  const written = (): void => {
    pace.idle();
    if (isWriting()) clock.startTimer(0.4, written);
  };
  turn();
  written();
  clock.runUntil(() => clock.monotonicMs() >= 3000);
  const rate = (turnsMs.filter((ms) => ms < 1000).length * TURN_BYTES) / MIB;
  const restMs = Math.max(...turnsMs.slice(1).map((ms, at) => ms - turnsMs[at]!));
  assert.ok(rate > 240 && rate < 257 && restMs < 4, `${rate} MiB/s, a rest of ${restMs} ms`);
});
