import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualClock } from "../../sim/world/clock.ts";
import type { KeyConsensus } from "../consensus.ts";
import type { PendingReads } from "../reads.ts";
import type { CallId } from "../../rpc/rpc.ts";
import { WaitingRanges, type WaitingRangesOptions } from "./waiting-ranges.ts";
import { Scheduler } from "../../platform/sched/scheduler.ts";
import { MemoryBudget } from "../../platform/sched/memory-budget.ts";

const MIB = 1024 * 1024;

/** Lets a test control ReadIndex rounds and observe the results of ranges. */
interface Surroundings extends Pick<WaitingRangesOptions, "answer" | "fail"> {
  readonly clock: VirtualClock;
  readonly cancelled?: ReadonlySet<CallId>;
  /** The round that a new read joins. */
  readonly readIndex: () => number;
  /** Receives the success and failure callbacks of a round. */
  readonly onRead: (run: () => void, fail: () => void) => void;
}

function newRanges(surroundings: Surroundings): WaitingRanges {
  const { clock, cancelled, readIndex, onRead, answer, fail } = surroundings;
  return new WaitingRanges({
    isLive: (callId) => cancelled?.has(callId) !== true,
    afterAnswers: () => {},
    answer,
    fail,
    memory: new MemoryBudget().account("pendingReads"),
    scheduler: new Scheduler(clock),
    consensus: { readIndex } as unknown as KeyConsensus,
    reads: { add: onRead } as unknown as PendingReads<"keys">,
  });
}

test("the requests of cancelled calls stay within the memory limit", () => {
  const clock = new VirtualClock();
  const answered: CallId[] = [];
  const rounds: (() => void)[] = [];
  const cancelled = new Set<CallId>();
  const waiting = newRanges({
    clock,
    cancelled,
    readIndex: () => rounds.length + 1,
    onRead: (run) => void rounds.push(run),
    answer: (callId) => void answered.push(callId),
    fail: () => assert.fail("no read timed out"),
  });
  const request = new Uint8Array(2 * MIB);
  // As with a time-out of a millisecond while there is no leader.
  const sendRequest = (callId: CallId): boolean => {
    const isTaken = waiting.add(callId, request, 0, request.length);
    cancelled.add(callId);
    return isTaken;
  };
  const taken = Array.from({ length: 60 }, (_, i) => sendRequest(i + 1)).filter(Boolean).length;
  assert.equal(taken, 31, "of 2 MiB each, in 64 MiB");
  for (const run of rounds) run();
  while (clock.step());
  assert.equal(waiting.add(99, request, 0, 10), true, "there is capacity again");
  rounds.at(-1)!();
  assert.deepEqual(answered, [99]);
});

test("without a leader a range does not time out with those that came seconds before it", () => {
  const clock = new VirtualClock();
  const failed: CallId[] = [];
  const timeouts: (() => void)[] = [];
  const waiting = newRanges({
    clock,
    readIndex: () => 1,
    onRead: (_run, fail) => void timeouts.push(fail),
    answer: () => assert.fail("there is no leader"),
    fail: (callId) => void failed.push(callId),
  });
  const request = new Uint8Array(10);
  waiting.add(1, request, 0, request.length);
  waiting.tick();
  waiting.add(2, request, 0, request.length);
  timeouts[0]!();
  assert.deepEqual(failed, [1]);
});

test("a batch that needs several steps is answered completely", () => {
  const clock = new VirtualClock();
  const answered: CallId[] = [];
  const rounds: (() => void)[] = [];
  const waiting = newRanges({
    clock,
    readIndex: () => 1,
    onRead: (run) => void rounds.push(run),
    answer: (callId) => void answered.push(callId),
    fail: () => assert.fail("no read timed out"),
  });
  const callIds = Array.from({ length: 100 }, (_, at) => at + 1);
  for (const callId of callIds) waiting.add(callId, new Uint8Array(10), 0, 10);
  rounds[0]!();
  while (clock.step());
  assert.deepEqual(answered, callIds);
});
