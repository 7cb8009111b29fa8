import assert from "node:assert/strict";
import { test } from "node:test";
import { newSpan } from "../../base/span.ts";
import { utf8 } from "../../base/testing/bytes.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Scheduler } from "../../platform/sched/scheduler.ts";
import { Committer } from "../../state/apply/committer.ts";
import { openStore } from "../../state/mvcc/store/kv-store.ts";
import { openMemoryBackend } from "../../storage/testing/memory/memory-backend.ts";
import { CompactionDriver, type CompactionObserver } from "./compaction-driver.ts";

const HISTORY = 3000;

/**
 * Compacts HISTORY changes, with `writes` puts in each event-loop iteration. The compaction's slice
 * is always used up, and each reading of the clock takes 0.25 ms.
 */
function compactBeside(writes: number, valueBytes: number) {
  const backend = openMemoryBackend();
  const store = openStore({ backend, hashSeed: 1 });
  const value = newSpan(new Uint8Array(valueBytes));
  const write = (count: number): void => {
    for (let at = 0; at < count; at += 1) {
      store.begin();
      store.put(newSpan(utf8(`k${at % 100}`)), value, 0n);
      store.end();
      store.counts.puts += 1;
      store.counts.putBytes += valueBytes;
    }
  };
  const seen = { written: 0, pauses: 0, longestMs: 0 };
  let nowMs = 0;
  const clock: Partial<Clock> = {
    monotonicMs: () => (nowMs += 0.25),
    startTimer: () => ++seen.pauses,
  };
  const scheduler: Partial<Scheduler> = { add: () => {} };
  const slices = { observe: () => {} } as unknown as CompactionObserver["indexSlices"];
  const driver = new CompactionDriver({
    clock: clock as Clock,
    scheduler: scheduler as Scheduler,
    store,
    committer: new Committer(backend),
    backend,
    batchRevisions: 256,
    sleepMs: 10,
    onFinished: () => {},
    observer: { indexSlices: slices, databaseSlices: slices, finished: () => {} },
  });
  write(HISTORY);
  store.compact(store.currentRevision);
  for (driver.wake(); driver.isWorking; seen.written += writes) {
    write(writes);
    const startMs = nowMs;
    driver.step(startMs);
    if (driver.isWorking) seen.longestMs = Math.max(seen.longestMs, nowMs - startMs);
  }
  return seen;
}

test("a compaction removes history twice as fast as saturating writes add to it", () => {
  for (const [writes, valueBytes] of [
    [200, 10],
    [40, 4096],
  ] as const) {
    const { written } = compactBeside(writes, valueBytes);
    assert.ok(written > 0.4 * HISTORY && written < 0.6 * HISTORY, `${written} of ${valueBytes} B`);
  }
});

test("a compaction that is ahead keeps to its slice, and pauses after each batch", () => {
  const { pauses, longestMs } = compactBeside(1, 10);
  assert.equal(pauses, Math.floor(HISTORY / 256));
  assert.equal(longestMs, 0.5);
});

test("a compaction that is behind does not pause, but its overrun is bounded", () => {
  const { pauses, longestMs } = compactBeside(2000, 10);
  assert.equal(pauses, 0);
  assert.equal(longestMs, 5);
});
