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
  const request = { isUnderWay: true };
  const pace = new TransferPace(clock, () => request.isUnderWay);
  const turnsMs: number[] = [];
  pace.began();
  pace.next(() => turnsMs.push(clock.monotonicMs()));
  return { clock, pace, request, turnsMs };
}

test("a turn waits for a request that is under way, and follows its reply at once", () => {
  const { clock, pace, request, turnsMs } = besideRequest();
  clock.runFor(1.5);
  request.isUnderWay = false;
  pace.idle();
  pace.idle();
  assert.equal(turnsMs.length, 0);
  clock.runUntilIdle();
  assert.deepEqual(turnsMs, [1.5]);
});

test("requests that never end, as without a quorum, do not stop a transfer", () => {
  const { clock, turnsMs } = besideRequest();
  clock.runUntilIdle();
  assert.deepEqual(turnsMs, [2]);
});

test("quick writes do not lift the limit, and no long rest makes up for them afterwards", () => {
  const clock = new BusyClock();
  const isWriting = (): boolean => clock.monotonicMs() < 1000;
  let isUnderWay = true;
  const pace = new TransferPace(clock, () => isUnderWay);
  const turnsMs: number[] = [];
  const turn = (): void => {
    pace.began();
    turnsMs.push(clock.monotonicMs());
    clock.defer(() => (clock.spentMs += 0.1));
    pace.next(turn);
  };
  const written = (): void => {
    isUnderWay = false;
    pace.idle();
    if (!isWriting()) return;
    clock.startTimer(0.1, () => (isUnderWay = true));
    clock.startTimer(0.4, written);
  };
  turn();
  written();
  clock.runUntil(() => clock.monotonicMs() >= 3000);
  const rate = (turnsMs.filter((ms) => ms < 1000).length * TURN_BYTES) / MIB;
  const restMs = Math.max(...turnsMs.slice(1).map((ms, at) => ms - turnsMs[at]!));
  assert.ok(rate > 240 && rate < 257 && restMs < 4, `${rate} MiB/s, a rest of ${restMs} ms`);
});

/** When turns of a quarter millisecond begin, up to 300 ms, while `isBusyAt` tells of requests. */
function turnsBeside(isBusyAt: (ms: number) => boolean): readonly number[] {
  const clock = new VirtualClock();
  const pace = new TransferPace(clock, () => isBusyAt(clock.monotonicMs()));
  const turnsMs: number[] = [];
  const turn = (): void => {
    pace.began();
    turnsMs.push(clock.monotonicMs());
    clock.startTimer(0.25, () => pace.next(turn));
  };
  for (let ms = 0; ms < 300; ms += 1) if (!isBusyAt(ms)) clock.startTimer(ms, () => pace.idle());
  turn();
  clock.runFor(300);
  return turnsMs;
}

test("a transfer that was quick waits longer for requests that pile up, but only once", () => {
  const turnsMs = turnsBeside((ms) => ms >= 100);
  const at = turnsMs.findIndex((ms) => ms >= 100);
  assert.deepEqual([turnsMs[at] - turnsMs[at - 1], turnsMs[at + 1] - turnsMs[at]], [50.25, 2.25]);
});

test("the gaps between requests are not filled to the brim", () => {
  const { length } = turnsBeside((ms) => ms % 4 < 1);
  assert.ok(length > 200 && length <= 302, `${length} turns`);
});

/** What happens up to the second turn, when a client on the same core has a request to send. */
function onSharedCore(isServing: boolean): readonly string[] {
  const clock = new VirtualClock();
  const events: string[] = [];
  let isUnderWay = false;
  const stepAside = (): void => {
    if (events.length > 0) return;
    events.push("request");
    clock.defer(() => (isUnderWay = true));
  };
  const pace = new TransferPace(Object.assign(clock, { stepAside }), () => isUnderWay);
  if (isServing) pace.idle();
  pace.began();
  clock.runFor(1);
  pace.next(() => events.push(`turn at ${clock.monotonicMs()}`));
  clock.runUntilIdle();
  return events;
}

test("others on the core run between two turns, and a request that they send goes first", () => {
  assert.deepEqual(onSharedCore(true), ["request", "turn at 3"]);
  assert.deepEqual(onSharedCore(false), ["turn at 1"]);
});
