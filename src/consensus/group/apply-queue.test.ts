import assert from "node:assert/strict";
import { test } from "node:test";
import { DiskWait } from "../../platform/disk-reads.ts";
import { Message, MessageType } from "../../raft/message.ts";
import { EntryType, NO_DATA } from "../../raft/types.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { ApplyQueue } from "./apply-queue.ts";
import { Scheduler } from "../../platform/sched/scheduler.ts";

test("a slow entry counts once, and time without entries not at all", () => {
  const clock = new VirtualClock();
  let doneMs = 0;
  const queue: ApplyQueue = new ApplyQueue({
    mayApply: () => true,
    clock,
    scheduler: new Scheduler(clock),
    stateMachine: { isBlocked: true, apply: () => (clock.monotonicMs() < doneMs ? 0 : 1) },
    applied: { index: 0, term: 1 },
    onApplied: () => {},
    onMore: () => queue.run(),
  });
  const counts = [0, 90, 350, 0, 110].map((takesMs, at) => {
    const work = new Message(MessageType.storageApply, 1n);
    work.entries = [{ type: EntryType.normal, term: 1, index: at + 1, data: NO_DATA }];
    doneMs = clock.monotonicMs() + takesMs;
    queue.add(work);
    queue.run();
    clock.runFor(1000);
    return queue.slowApplies;
  });
  assert.deepEqual(counts, [0, 0, 1, 1, 2]);
});

test("apply sleeps while the state machine waits for a read, and continues right after it", () => {
  const clock = new VirtualClock();
  const wait = new DiskWait();
  let calls = 0;
  const queue: ApplyQueue = new ApplyQueue({
    mayApply: () => true,
    clock,
    scheduler: new Scheduler(clock),
    stateMachine: { isBlocked: false, wait, apply: () => calls++ },
    applied: { index: 0, term: 1 },
    onApplied: () => {},
    onMore: () => queue.run(),
  });
  const work = new Message(MessageType.storageApply, 1n);
  work.entries = [{ type: EntryType.normal, term: 1, index: 1, data: NO_DATA }];
  queue.add(work);
  queue.run();
  clock.runFor(1000);
  queue.run();
  assert.equal(queue.index, 0);
  wait.end();
  clock.runFor(0);
  assert.equal(queue.index, 1);
});
