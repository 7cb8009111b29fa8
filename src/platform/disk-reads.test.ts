import assert from "node:assert/strict";
import { test } from "node:test";
import { inOneGo, type Sliced } from "../base/sliced.ts";
import * as limits from "./disk-reads.ts";
import {
  type Block,
  DiskReads,
  DiskWait,
  type ReadDevice,
  readingAhead,
  retrying,
} from "./disk-reads.ts";

/** A device with blocks of 10 bytes, whose batches end when the test says so. */
class Device implements ReadDevice {
  readonly blockBytes = 10;
  readonly reads: DiskReads = new DiskReads(this);
  readonly cached = new Set<number>();
  readonly batches: { offsets: number[]; done: () => void }[] = [];
  nowMs = 50;
  fetchAtOnce = (): boolean => false;

  monotonicMs(): number {
    return this.nowMs;
  }

  isCached(_file: number, offset: number, bytes: number): boolean {
    return Array.from({ length: bytes }, (_, at) => offset + at).every((at) => this.cached.has(at));
  }

  fetch(blocks: readonly Block[], done: () => void): void {
    this.batches.push({ offsets: blocks.map(({ offset }) => offset), done });
  }

  cache(offset: number, bytes = 10): void {
    for (let at = offset; at < offset + bytes; at += 1) this.cached.add(at);
  }

  /** Ends the oldest batch, and returns its offsets. */
  finish(isCachedNow = true): number[] {
    const { offsets, done } = this.batches.shift()!;
    if (isCachedNow) for (const offset of offsets) this.cache(offset);
    done();
    return offsets;
  }

  /** Returns null if the read may go ahead. */
  read(offset: number, bytes = 1, owner = "", file = 1): DiskWait | null {
    const outcome = this.reads.attempt(() => this.reads.admit(file, offset, bytes), owner);
    return outcome instanceof DiskWait ? outcome : null;
  }
}

test("a read gives up only inside an attempt, and fetches only the blocks that it lacks", () => {
  const device = new Device();
  device.cache(15, 5);
  device.cache(30);
  device.cache(50, 2);
  assert.equal(device.read(15, 5), null);
  const wait = device.read(15, 37)!;
  device.reads.admit(1, 100, 1);
  assert.equal(device.read(40, 10), wait);
  assert.notEqual(device.read(40, 10, "", 2), wait);
  assert.equal(wait.isOver, false);
  assert.deepEqual(device.finish(), [20, 40]);
  assert.equal(wait.isOver, true);
  assert.equal(device.read(15, 37), null);
  assert.throws(() => device.reads.attempt(() => assert.fail("other")), /other/u);
  assert.throws(() => readingAhead(() => assert.fail("other")), /other/u);
  device.reads.admit(1, 100, 1);
});

test("a wait calls the listeners that were not cancelled", () => {
  const wait = new DiskWait();
  const calls: number[] = [];
  const listeners = [1, 2].map((id) => () => void calls.push(id));
  for (const listener of listeners) wait.listen(listener);
  wait.forget(listeners[0]!);
  wait.end();
  assert.deepEqual(calls, [2]);
  assert.throws(() => wait.listen(() => {}));
});

test("a fetched block is assumed to be cached for a while, unless the device can tell", () => {
  const device = new Device();
  device.read(0);
  device.finish();
  device.cached.clear();
  assert.notEqual(device.read(0), null);
  device.finish(false);
  device.fetchAtOnce = () => true;
  assert.equal(device.read(10), null);
  device.fetchAtOnce = () => false;
  device.nowMs += limits.ASSUMED_MS - 1;
  assert.equal(device.read(0, 20), null);
  device.nowMs += 1;
  device.read(0, 20);
  assert.deepEqual(device.finish(), [0, 10]);
});

test("under load, only some of the assumed blocks are fetched again in each second", () => {
  const device = new Device();
  const { REFETCHES_PER_SECOND: some, ASSUMED_UNDER_LOAD_MS } = limits;
  const counts = [0, 1000, 2000, 2999, ASSUMED_UNDER_LOAD_MS].map((nowMs) => {
    let count = 0;
    device.nowMs = nowMs;
    device.fetchAtOnce = () => ++count > 0;
    assert.equal(device.read(0, 10 * (some + 7)), null);
    return count;
  });
  assert.deepEqual(counts, [some + 7, some, some, 0, some + 7]);
});

test("owners take turns, and a read that finds the queue full tries again after a batch", () => {
  const device = new Device();
  device.read(0);
  const overflow = device.read(100, 10 * (limits.OWNER_BLOCKS_MAX + 1), "heavy")!;
  device.read(10, 1, "light");
  assert.equal(device.reads.pendingBlocks, limits.OWNER_BLOCKS_MAX + 2);
  device.finish();
  assert.ok(overflow.isOver);
  const { offsets } = device.batches[0]!;
  assert.equal(offsets.length, limits.BATCH_BLOCKS);
  assert.deepEqual(offsets.slice(0, 3), [100, 10, 110]);
  for (let file = 2; file < 20; file += 1) {
    assert.equal(device.read(100, 10_000, `${file}`, file)?.isOver, false);
  }
  assert.equal(device.reads.pendingBlocks, limits.QUEUED_BLOCKS_MAX + limits.BATCH_BLOCKS);
});

test("reads get past a few slow batches, and the oldest batch gives the age", () => {
  const device = new Device();
  assert.equal(device.reads.ageMs, 0);
  device.read(0);
  for (let running = 1; running <= limits.BATCHES_MAX; running += 1) {
    device.nowMs += limits.BATCH_SLOW_MS - 1;
    device.read(10 * running);
    assert.equal(device.batches.length, running);
    device.nowMs += 1;
    device.reads.dispatch();
    assert.equal(device.batches.length, Math.min(running + 1, limits.BATCHES_MAX));
    assert.equal(device.reads.ageMs, running * limits.BATCH_SLOW_MS);
  }
});

test("a generator pauses for a read, and takes no step until the wait is over", () => {
  const device = new Device();
  const { reads } = device;
  function* work(offset: number): Sliced<string> {
    yield* retrying(() => reads.admit(1, offset, 1));
    yield;
    return "read";
  }
  const steps = work(0);
  const wait = reads.step(steps);
  assert.ok(wait instanceof DiskWait && reads.step(steps) === wait);
  device.finish();
  assert.deepEqual(reads.step(steps), { done: false, value: undefined });
  assert.deepEqual(reads.step(steps), { done: true, value: "read" });
  assert.ok(reads.attempt(() => inOneGo(work(10))) instanceof DiskWait);
  assert.throws(() => retrying(() => assert.fail("other")).next(), /other/u);
  function* careless(): Sliced<void> {
    reads.admit(1, 20, 1);
    yield;
  }
  assert.throws(() => reads.step(careless()), /outside `retrying`/u);
});
