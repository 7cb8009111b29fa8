import assert from "node:assert/strict";
import { test } from "node:test";
import { QueueThreads } from "./queues.ts";

/** Threads whose data queue has run one list for each of `timesMs`. */
function after(timesMs: readonly number[], hasLog = true, runs = true): QueueThreads<string> {
  const threads = new QueueThreads<string>("first", (onRunning) => {
    if (runs) onRunning();
    return "second";
  });
  if (hasLog) threads.begin("log");
  for (const ms of timesMs) {
    threads.begin("data");
    threads.ended("data", ms);
  }
  return threads;
}

test("a fast disk needs one thread, also after a short delay", () => {
  assert.equal(after([1, 1, 10, 1]).begin("data"), "first");
});

test("on a slow disk the data queue gets one further thread, and the log keeps its own", () => {
  const threads = after([40, 40, 40]);
  assert.equal(threads.begin("data"), "second");
  assert.equal(threads.begin("log"), "first");
  assert.equal(threads.threads.length, 2);
});

test("a thread that never runs gets no list, and is not started again", () => {
  const threads = after([40, 40], true, false);
  assert.equal(threads.begin("data"), "first");
  assert.equal(threads.threads.length, 2);
});

test("a program without a WAL needs one thread on any disk", () => {
  assert.equal(after([400], false).begin("data"), "first");
});

test("the data queue stays on its thread while it has a list there", () => {
  const threads = after([]);
  threads.begin("data");
  threads.begin("data");
  threads.ended("data", 400);
  assert.equal(threads.begin("data"), "first");
});
