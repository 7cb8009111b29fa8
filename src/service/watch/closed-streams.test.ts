import assert from "node:assert/strict";
import { test } from "node:test";
import { newSpan } from "../../base/span.ts";
import { openStore } from "../../state/mvcc/store/kv-store.ts";
import type { Random } from "../../platform/random.ts";
import {
  createWatchCreateRequest,
  encodeWatchRequestToBytes,
  type WatchRequest,
} from "../../proto/gen/etcdserverpb.ts";
import { BusyClock } from "../../sim/world/busy-clock.ts";
import { openMemoryBackend } from "../../storage/testing/memory/memory-backend.ts";
import { HeaderWriter } from "../header.ts";
import { type Job, JobRunner } from "../jobs.ts";
import type { ReplySink } from "../../rpc/rpc.ts";
import { SILENT_SINK } from "../../rpc/testing/silent-sink.ts";
import { WATCHER_MEMORY_MAX_BYTES, WatchService } from "./watch-service.ts";

const CALL_ID = 1;
const WATCH_ID = 7n;

/** Jobs whose turn never comes, as if thousands of others were before them. */
class WaitingJobs extends JobRunner {
  readonly waiting = new Set<Job>();

  override add(job: Job): void {
    this.waiting.add(job);
  }

  override drop(job: Job): void {
    this.waiting.delete(job);
  }
}

/** A stream whose watcher is to get a revision of 2 MB in fragments. */
function newRig() {
  const store = openStore({ backend: openMemoryBackend(), hashSeed: 7 });
  const clock = new BusyClock(0);
  const jobs = new WaitingJobs(clock);
  const quiet: Partial<ReplySink> = { send: () => true, caller: SILENT_SINK.caller };
  const sink = quiet as ReplySink;
  const watch = new WatchService({
    ...{ clock, store, jobs, sink, maxRequestBytes: 1024, progressIntervalMs: 1000 },
    random: { uint32: () => 1 } as Random,
    header: new HeaderWriter({ clusterId: 1n, memberId: 2n, term: () => 2 }),
  });
  const ask = (requestUnion: WatchRequest["requestUnion"]): void => {
    const bytes = encodeWatchRequestToBytes({ requestUnion });
    watch.message(CALL_ID, bytes, 0, bytes.length);
  };
  const range = { key: Buffer.from("k"), rangeEnd: Buffer.from("l") };
  const value = { ...createWatchCreateRequest(), ...range, fragment: true, watchId: WATCH_ID };
  watch.open(CALL_ID);
  ask({ case: "createRequest", value });
  store.begin();
  for (let i = 0; i < 20; i += 1) {
    store.put(newSpan(Buffer.from(`k${i}`)), newSpan(new Uint8Array(100_000)), 0n);
  }
  store.end();
  watch.published();
  while (clock.turn());
  assert.equal(jobs.waiting.size, 1, "the fragments wait for their turn");
  return { watch, jobs, ask };
}

test("a stream that is closed leaves no job behind", () => {
  const { watch, jobs } = newRig();
  watch.cancel(CALL_ID);
  assert.equal(jobs.waiting.size, 0);
});

test("nor does a watcher that is cancelled", () => {
  const { jobs, ask } = newRig();
  ask({ case: "cancelRequest", value: { watchId: WATCH_ID } });
  assert.equal(jobs.waiting.size, 0);
});

test("answers for which there is no room make one job, however many they are", () => {
  const { watch, jobs, ask } = newRig();
  watch.memoryBytes = WATCHER_MEMORY_MAX_BYTES;
  for (let i = 0; i < 10; i += 1) ask({ case: "createRequest", value: createWatchCreateRequest() });
  assert.equal(jobs.waiting.size, 2);
  watch.cancel(CALL_ID);
  assert.equal(jobs.waiting.size, 0);
});
