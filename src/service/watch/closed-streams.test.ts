import assert from "node:assert/strict";
import { test } from "node:test";
import { WatchHub } from "../../state/mvcc/watch/hub.ts";
import { ReplyBuffers } from "../reply-buffers.ts";
import { newSpan } from "../../base/span.ts";
import { openStore } from "../../state/mvcc/store/kv-store.ts";
import type { Random } from "../../platform/random.ts";
import { MemoryBudget } from "../../platform/sched/memory-budget.ts";
import { Scheduler, type Task } from "../../platform/sched/scheduler.ts";
import {
  createWatchCreateRequest,
  encodeWatchRequestToBytes,
  type WatchRequest,
} from "../../proto/gen/etcdserverpb.ts";
import { BusyClock } from "../../sim/world/busy-clock.ts";
import { openMemoryBackend } from "../../storage/testing/memory/memory-backend.ts";
import { HeaderWriter } from "../header.ts";
import { CallTable } from "../../rpc/call-table.ts";
import { SILENT_SINK } from "../../rpc/testing/silent-sink.ts";
import { WatchService } from "./watch-service.ts";
import { OPEN_ACCESS } from "../testing/open-access.ts";

const CALL_ID = 1;
const WATCH_ID = 7n;

/** Tasks that never run, as if thousands of others were queued before them. */
class StalledScheduler extends Scheduler {
  readonly waiting = new Set<Task>();

  /** The hub's tasks, which are the first two, do run. */
  readonly #hubTasks = new Set<Task>();

  override add(task: Task): void {
    if (this.#hubTasks.size < 2) this.#hubTasks.add(task);
    if (this.#hubTasks.has(task)) super.add(task);
    else this.waiting.add(task);
  }

  override drop(task: Task): void {
    this.waiting.delete(task);
  }
}

/** A stream whose watcher is to get a revision of 2 MB in fragments. */
function newRig() {
  const store = openStore({ backend: openMemoryBackend(), hashSeed: 7 });
  const clock = new BusyClock(0);
  const scheduler = new StalledScheduler(clock);
  const sink = SILENT_SINK;
  const watch = new WatchService({
    newHub: (options) => new WatchHub(options),
    access: OPEN_ACCESS,
    calls: new CallTable(clock),
    clock,
    store,
    scheduler,
    sink,
    maxRequestBytes: 1024,
    progressIntervalMs: 1000,
    memory: new MemoryBudget().account("watchers"),
    buffers: new ReplyBuffers(scheduler, new MemoryBudget(), store.reads),
    random: { uint32: () => 1 } as Random,
    header: new HeaderWriter({ clusterId: 1n, memberId: 2n, term: () => 2 }),
  });
  const sendRequest = (requestUnion: WatchRequest["requestUnion"]): void => {
    const bytes = encodeWatchRequestToBytes({ requestUnion });
    watch.message(CALL_ID, bytes, 0, bytes.length);
  };
  const range = { key: Buffer.from("k"), rangeEnd: Buffer.from("l") };
  const value = { ...createWatchCreateRequest(), ...range, fragment: true, watchId: WATCH_ID };
  watch.open(CALL_ID);
  sendRequest({ case: "createRequest", value });
  store.begin();
  for (let i = 0; i < 20; i += 1) {
    store.put(newSpan(Buffer.from(`k${i}`)), newSpan(new Uint8Array(100_000)), 0n);
  }
  store.end();
  watch.published();
  while (clock.runIteration());
  assert.equal(scheduler.waiting.size, 1, "the fragments wait for a time slice");
  return { watch, scheduler, sendRequest };
}

test("a stream that is closed leaves no task behind", () => {
  const { watch, scheduler } = newRig();
  watch.cancel(CALL_ID);
  assert.equal(scheduler.waiting.size, 0);
});

test("a cancelled watcher leaves no task behind", () => {
  const { scheduler, sendRequest } = newRig();
  sendRequest({ case: "cancelRequest", value: { watchId: WATCH_ID } });
  assert.equal(scheduler.waiting.size, 0);
});

test("responses over the memory limit create one task, however many there are", () => {
  const { watch, scheduler, sendRequest } = newRig();
  watch.memory.set(watch.memory.capBytes);
  for (let i = 0; i < 10; i += 1)
    sendRequest({ case: "createRequest", value: createWatchCreateRequest() });
  assert.equal(scheduler.waiting.size, 2);
  watch.cancel(CALL_ID);
  assert.equal(scheduler.waiting.size, 0);
});
