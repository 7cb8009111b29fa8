import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryBudget } from "../../src/platform/sched/memory-budget.ts";
import { Scheduler } from "../../src/platform/sched/scheduler.ts";
import {
  createWatchCreateRequest,
  decodeWatchResponse,
  encodeWatchCreateRequestToBytes,
} from "../../src/proto/gen/etcdserverpb.ts";
import { VirtualClock } from "../../src/sim/world/clock.ts";
import { VirtualDisk } from "../../src/sim/world/disk.ts";
import { putBytes } from "./cluster/world.ts";
import { SimMember } from "./sim-member.ts";

/** Two Raft groups on one scheduler and one budget, which holds a few dozen watchers. */
function twoReplicas() {
  const clock = new VirtualClock();
  const resources = {
    scheduler: new Scheduler(clock),
    memory: new MemoryBudget(Infinity, { watchers: 32 * 1024 }),
  };
  const start = (seed: number): SimMember =>
    new SimMember({ clock, seed, resources, disk: new VirtualDisk({ clock, seed }) });
  const a = start(1);
  const b = start(2);
  const settle = (): void => clock.runFor(2000);
  settle();
  return { ...resources, a, b, settle };
}

/** Requests `count` watchers of "k" from revision 1. */
function watch(member: SimMember, count = 1) {
  const seen = { accepted: 0, values: [] as string[] };
  const callId = member.open("Watch/Watch", (message) => {
    const { created, canceled, events } = decodeWatchResponse(message, 0, message.length);
    if (created && !canceled) seen.accepted += 1;
    for (const { kv } of events) seen.values.push(Buffer.from(kv!.value).toString());
  });
  const create = encodeWatchCreateRequestToBytes({
    ...createWatchCreateRequest(),
    key: Buffer.from("k"),
    startRevision: 1,
  });
  for (let at = 0; at < count; at += 1)
    member.send(callId, Uint8Array.of(0x0a, create.length, ...create));
  return seen;
}

test("two replicas run on one scheduler, and closing one leaves the other running", () => {
  const { a, b, scheduler, settle } = twoReplicas();
  a.call("Put", putBytes("k", "a"), () => {});
  b.call("Put", putBytes("k", "b"), () => {});
  settle();
  const seen = [watch(a), watch(b)];
  settle();
  a.host.close(assert.ifError);
  settle();
  seen.push(watch(b));
  settle();
  // Catching up is a scheduled task, so this watcher shows which scheduler the replica uses.
  scheduler.stop();
  seen.push(watch(b));
  settle();
  assert.deepEqual(
    seen.map(({ values }) => values),
    [["a"], ["b"], ["b"], []],
  );
});

test("two replicas share one memory budget, and a closed replica returns its part", () => {
  const { a, b, memory, settle } = twoReplicas();
  const first = watch(a, 200);
  const second = watch(b, 200);
  settle();
  assert.ok(first.accepted > 1 && first.accepted < 200);
  assert.equal(second.accepted, 0);
  a.host.close(assert.ifError);
  settle();
  const third = watch(b);
  settle();
  assert.equal(third.accepted, 1);
  b.host.close(assert.ifError);
  settle();
  assert.equal(memory.usedBytes, 0);
});
