import assert from "node:assert/strict";
import { test } from "node:test";
import { newSpan } from "../../base/span.ts";
import { openMemoryBackend } from "../../storage/testing/memory/memory-backend.ts";
import { Committer } from "./committer.ts";

function newWorld(intervalMs = 500, earlyCommits = 0) {
  const backend = openMemoryBackend();
  const before = { index: 0, term: 0 };
  const committer = new Committer(backend, before, { intervalMs, ops: 20, earlyCommits });
  const write = (main: number): void => {
    const change = { main, sub: 0, isTombstone: false };
    backend.appendChange(change, 10, newSpan());
    committer.advance(main, 1);
  };
  return { backend, committer, write };
}

test("a batch is closed when its oldest change is as old as configured", () => {
  const { backend, committer, write } = newWorld();
  committer.tick(1000);
  write(1);
  for (const nowMs of [1100, 1300, 1499]) committer.tick(nowMs);
  assert.equal(backend.durableBatch, 0);
  committer.tick(1500);
  assert.equal(backend.durableBatch, 1);
  assert.deepEqual(committer.durable, { index: 1, term: 1 });
});

test("under steady writes, batches are an interval apart, except for the early ones", () => {
  for (const [intervalMs, batches, earlyCommits] of [
    [100, 30],
    [500, 6],
    [0, 3],
    [0, 12, 10],
    [500, 6, 10],
  ]) {
    const { backend, committer, write } = newWorld(intervalMs, earlyCommits);
    for (let tick = 1; tick <= 30; tick += 1) {
      write(tick);
      committer.tick(100 * tick);
    }
    assert.equal(backend.durableBatch, batches);
  }
});

test("by default, a batch is closed as soon as writes pause", () => {
  const { committer, write } = newWorld(0);
  for (const index of [1, 2]) {
    write(index);
    committer.tick(200 * index);
    assert.equal(committer.durable.index, index - 1);
    committer.tick(200 * index + 100);
    assert.equal(committer.durable.index, index);
  }
});

test("a batch is closed with as many operations as configured", () => {
  const { backend, write } = newWorld();
  for (let main = 1; main < 20; main += 1) write(main);
  assert.equal(backend.durableBatch, 0);
  write(20);
  assert.equal(backend.durableBatch, 1);
  assert.equal(backend.pendingOps, 0);
});

test("entries without effect are covered, too, once there are as many", () => {
  const { backend, committer } = newWorld();
  committer.tick(1000);
  committer.advance(19, 1);
  committer.tick(2000);
  assert.equal(backend.durableBatch, 0);
  committer.advance(20, 1);
  committer.tick(2500);
  assert.equal(backend.durableBatch, 1);
  assert.deepEqual(committer.durable, { index: 20, term: 1 });
  committer.tick(9000);
  assert.equal(backend.durableBatch, 1);
});

test("a full batch waits for its pages, then holds up apply, and blocks at twice the limit", () => {
  for (const waitsForPages of [true, false]) {
    const cold = { awaitsPages: true, prepareCommit: () => false };
    const backend = Object.assign(openMemoryBackend(), cold);
    const limits = { intervalMs: 0, ops: 1, openBytesMax: 2000, waitsForPages };
    const committer = new Committer(backend, { index: 0, term: 0 }, limits);
    const states = [1, 2, 3, 4].map((main) => {
      backend.appendChange({ main, sub: 0, isTombstone: false }, 1000, newSpan());
      committer.advance(main, 1);
      return committer.isBehind ? "behind" : committer.durable.index;
    });
    assert.deepEqual(states, waitsForPages ? [0, "behind", "behind", 4] : [1, 2, 3, 4]);
  }
});

test("with slow syncs, a gap between two writes starts no commit, and commits are rarer", () => {
  const { backend, committer, write } = newWorld(0);
  Object.assign(backend, { syncMs: 100 });
  for (let tick = 1; tick <= 30; tick += 1) {
    assert.equal(backend.durableBatch, 0);
    if (tick % 3 === 1) write(tick);
    committer.tick(100 * tick);
  }
  assert.equal(backend.durableBatch, 1);
  write(31);
  committer.tick(3100);
  committer.tick(3500);
  assert.equal(backend.durableBatch, 2, "the writes have paused for four syncs");
});

test("the commits of maintenance grow with the cost of a sync, as far as memory allows", () => {
  const scaleOf = (syncMs: number, megabytes: number): number => {
    const limits = { intervalMs: 0, ops: 20, openBytesMax: megabytes * 2 ** 20 };
    const backend = Object.assign(openMemoryBackend(), { syncMs });
    return new Committer(backend, { index: 0, term: 0 }, limits).backgroundScale;
  };
  assert.equal(scaleOf(0.2, 64), 1);
  assert.equal(scaleOf(4, 64), 2);
  assert.equal(scaleOf(100, 640), 4);
  assert.equal(scaleOf(100, 8), 1);
});
