import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../src/base/prng.ts";
import { utf8Text } from "../../../src/base/testing/bytes.ts";
import type { WatchResponse } from "../../../src/proto/gen/etcdserverpb.ts";
import { PROMPT_NOTICES_MAX } from "../../../src/service/watch/compaction-notices.ts";
import { WatchWorld } from "./world.ts";

const SEED = Number(process.env["SEED"] ?? 20_261_122);
const ALL = { rangeEnd: Uint8Array.of(0) };
/**
 * Most bytes that may be queued for a stream: the limit above, and one more delivery
 * (HELD_EVENT_BYTES_MAX).
 */
const QUEUE_BYTES_MAX = (64 + 128) * 1024 + 100;

/** The events as text, in the order in which they came. */
function eventsOf(responses: readonly WatchResponse[]): string[] {
  return responses.flatMap(({ events }) =>
    events.map(({ type, kv }) => `${type} ${utf8Text(kv!.key)} @${kv!.modRevision}`),
  );
}

/** Checks that no revision is split over several responses, and that there are no fragments. */
function checkWhole(responses: readonly WatchResponse[]): void {
  let last = 0;
  for (const { events, fragment } of responses) {
    if (events.length === 0) continue;
    assert.ok(events[0]!.kv!.modRevision > last, `revision ${last} is split`);
    assert.ok(!fragment);
    last = events.at(-1)!.kv!.modRevision;
  }
}

test("stalled and slow readers delay nobody, have a bounded queue, learn of compaction", () => {
  const world = new WatchWorld({ seed: SEED, msPerRead: 0.05 });
  const prng = new Prng(SEED);
  const fast = world.open();
  const slow = world.open();
  const stalled = world.open();
  for (const callId of [fast, slow, stalled]) world.watch(callId, "k", ALL);
  world.drain(fast, slow, stalled);
  const value = "v".repeat(1000);
  const wanted: string[] = [];
  let compactedAt = 0;
  for (let step = 0; step < 600; step += 1) {
    const startMs = world.clock.monotonicMs();
    const names = Array.from({ length: prng.between(1, 3) }, (_, i) => `k${i}.${prng.below(50)}`);
    if (prng.chance(0.3)) world.putAll(names, value);
    else world.put(names[0]!, value);
    assert.ok(world.clock.monotonicMs() - startMs < 100, "a write waits for no reader");
    const { revision } = world;
    world.clock.runFor(5);
    world.sink.take(fast, 1e9);
    const told = world.responses(fast).at(-1)!;
    assert.equal(told.events[0]!.kv!.modRevision, revision, "told at once");
    wanted.push(...eventsOf([told]));
    world.sink.take(slow, 900);
    if (step === 400) {
      compactedAt = revision - 50;
      world.compact(compactedAt);
    }
  }
  for (const callId of [slow, stalled]) {
    assert.ok(world.reader(callId).queuedBytesMost <= QUEUE_BYTES_MAX, "the queue is bounded");
  }
  world.drain(fast, slow, stalled);
  for (const callId of [fast, slow, stalled]) {
    const responses = world.responses(callId);
    const told = eventsOf(responses);
    assert.deepEqual(told, wanted.slice(0, told.length), `seed ${SEED}: what is told`);
    checkWhole(responses);
    const end = responses.at(-1)!;
    if (told.length === wanted.length) continue;
    assert.ok(end.canceled, `seed ${SEED}: the rest was compacted`);
    assert.equal(end.compactRevision, compactedAt);
    assert.equal(end.header!.revision, 0);
    assert.ok(Number(told.at(-1)!.split("@")[1]) + 1 < compactedAt, "not without need");
  }
  assert.equal(eventsOf(world.responses(fast)).length, wanted.length);
  assert.ok(world.responses(stalled).at(-1)!.canceled);
});

test("a reader that stalled for a while gets what it missed, once and in order", () => {
  const world = new WatchWorld({ seed: SEED, msPerRead: 0.05 });
  const prng = new Prng(SEED);
  const callId = world.open();
  world.watch(callId, "k", ALL);
  const wanted: string[] = [];
  for (let step = 0; step < 800; step += 1) {
    const key = `k${prng.below(20)}`;
    world.put(key, "v".repeat(prng.below(2000)));
    wanted.push(`0 ${key} @${world.revision}`);
    if (prng.chance(0.02)) world.drain(callId);
    else if (prng.chance(0.3)) world.sink.take(callId, prng.below(3000));
  }
  world.drain(callId);
  assert.deepEqual(eventsOf(world.responses(callId)), wanted, `seed ${SEED}`);
  checkWhole(world.responses(callId));
});

test("many events of one revision are one message, or fragments below the limit", () => {
  const maxRequestBytes = 40_000;
  const world = new WatchWorld({ seed: SEED, msPerRead: 0.05, config: { maxRequestBytes } });
  const value = "v".repeat(400);
  const names = Array.from({ length: 3000 }, (_, i) => `k${String(i).padStart(60, "0")}`);
  for (let at = 0; at < names.length; at += 50) world.putAll(names.slice(at, at + 50), value);
  const whole = world.open();
  const cut = world.open();
  const late = world.open();
  world.watch(whole, "k", { ...ALL, prevKv: true });
  world.watch(cut, "k", { ...ALL, prevKv: true, fragment: true });
  world.delete("k", "l");
  const { revision } = world;
  world.put("k!", "after");
  world.drain(whole, cut);
  world.watch(late, "k", { ...ALL, prevKv: true, fragment: true, startRevision: revision });
  world.drain(late);
  const wanted = names.map((name) => `1 ${name} @${revision}`);
  const after = `0 k! @${revision + 1}`;
  const one = world.responses(whole).filter(({ events }) => events.length > 0);
  assert.deepEqual(eventsOf(one), [...wanted, after]);
  assert.equal(one.length, 2);
  const limit = maxRequestBytes + 512 * 1024;
  for (const callId of [cut, late]) {
    const sizes = world.reader(callId).messages.map(({ length }) => length);
    const responses = world.responses(callId);
    assert.deepEqual(eventsOf(responses), [...wanted, after], `seed ${SEED}: fragments`);
    const pieces = responses.filter(({ events }) => events.length > 1);
    assert.deepEqual(
      pieces.map(({ fragment }) => fragment),
      [...pieces.slice(1).map(() => true), false],
    );
    assert.ok(pieces.length > 2);
    for (const [at, size] of sizes.entries()) {
      assert.ok(size < limit, `${size} bytes`);
      // Each fragment must contain as many events as fit.
      if (responses[at]!.fragment) assert.ok(size > limit - 1100, `only ${size} bytes`);
    }
    for (const { prevKv } of pieces[0]!.events) assert.equal(utf8Text(prevKv!.value), value);
  }
});

test("progress is told on request when all are caught up, and never before their events", () => {
  const world = new WatchWorld({ seed: SEED, msPerRead: 0.05 });
  const callId = world.open();
  const ask = (): void => world.say(callId, { case: "progressRequest", value: {} });
  ask();
  world.drain(callId);
  assert.equal(world.responses(callId).length, 0, "no watcher, no answer");
  for (let i = 0; i < 300; i += 1) world.put("k", "v".repeat(1000));
  world.watch(callId, "k", { startRevision: 2 });
  ask();
  world.drain(callId);
  // The watcher had not caught up when progress was requested, and the request is not answered
  // later.
  assert.ok(world.responses(callId).every(({ watchId }) => watchId === 0n));
  const history = world.responses(callId).filter(({ created }) => !created);
  assert.equal(history.length, 1);
  const asked: number[] = [];
  for (let i = 0; i < 5; i += 1) {
    world.put("k", "w");
    asked.push(world.revision);
    ask();
  }
  world.drain(callId);
  const responses = world.responses(callId);
  let told = 0;
  for (const { watchId, events, header } of responses) {
    if (events.length > 0) told = events.at(-1)!.kv!.modRevision;
    if (watchId === -1n) assert.equal(header!.revision, told, "neither early nor late");
  }
  const answers = responses.filter(({ watchId }) => watchId === -1n);
  assert.deepEqual(
    answers.map(({ header }) => header!.revision),
    asked,
  );
  world.watch(callId, "k", { startRevision: world.revision + 2 });
  ask();
  world.drain(callId);
  assert.equal(world.responses(callId).length, responses.length + 1, "one is to begin later");
});

test("progress is told from time to time to watchers without events", () => {
  const config = { watchProgressNotifyIntervalMs: 1000 };
  const world = new WatchWorld({ seed: SEED, config });
  const callId = world.open();
  world.watch(callId, "busy", { progressNotify: true });
  world.watch(callId, "quiet", { progressNotify: true });
  world.watch(callId, "mute");
  for (let i = 0; i < 50; i += 1) {
    world.put("busy", "v");
    world.clock.runFor(100);
    world.sink.take(callId, 1e9);
  }
  const reports = world.responses(callId).filter((one) => !one.created && one.events.length === 0);
  assert.ok(reports.length >= 4 && reports.length <= 5, `${reports.length} reports in 5 s`);
  for (const { watchId, header } of reports) {
    assert.equal(watchId, 1n);
    assert.ok(header!.revision > 2);
  }
});

test("a call that ends takes its watchers with it", () => {
  const world = new WatchWorld({ seed: SEED });
  const { watch } = world.member.replica.service;
  const callId = world.open();
  for (let i = 0; i < 500; i += 1) world.watch(callId, `k${i}`, { startRevision: i % 3 });
  world.drain(callId);
  assert.equal(watch.hub.watchers, 500);
  assert.equal(watch.streams, 1);
  world.member.dispatcher.cancel(callId);
  world.clock.runFor(100);
  assert.equal(watch.hub.watchers, 0);
  assert.equal(watch.streams, 0);
  world.put("k1", "v");
});

test("a client that does not read its answers is not answered without end", () => {
  const world = new WatchWorld({ seed: SEED });
  const callId = world.open();
  for (let i = 0; !world.reader(callId).isInputHeld; i += 1) {
    assert.ok(i < 10_000, "asked without end");
    world.watch(callId, "k");
  }
  const { length } = world.reader(callId).queue;
  for (let i = 0; i < 100; i += 1) world.say(callId, { case: "progressRequest", value: {} });
  assert.equal(world.reader(callId).queue.length, length);
  world.drain(callId);
  assert.ok(!world.reader(callId).isInputHeld);
  world.put("k", "v");
  world.drain(callId);
  assert.equal(eventsOf(world.responses(callId)).length, length);
});

test("a client that watches a compacted revision in a loop makes ten rounds a second", () => {
  const world = new WatchWorld({ seed: SEED });
  for (const value of ["1", "2", "3"]) world.put("k", value);
  world.compact(world.revision);
  const watchAgain = () => {
    const callId = world.open();
    world.watch(callId, "k", { startRevision: 1 });
    return callId;
  };
  const isToldWithin = (callId: number, ms: number): boolean => {
    world.clock.runFor(ms);
    world.sink.take(callId, 1e9);
    return world.responses(callId).some(({ compactRevision }) => compactRevision > 0);
  };
  for (let round = 0; round < PROMPT_NOTICES_MAX; round += 1) {
    assert.ok(isToldWithin(watchAgain(), 1), "the first rounds are not delayed");
  }
  for (let round = 0; round < 20; round += 1) {
    const callId = watchAgain();
    assert.ok(!isToldWithin(callId, 90), "the loop is slowed");
    assert.ok(isToldWithin(callId, 20), "each round is answered");
  }
  const cancelled = watchAgain();
  world.clock.runFor(10);
  world.say(cancelled, { case: "cancelRequest", value: { watchId: 0n } });
  assert.ok(!isToldWithin(cancelled, 2000), "a cancelled watcher gets nothing more");
  assert.ok(isToldWithin(watchAgain(), 1), "the delay ends with the loop");
});
