import assert from "node:assert/strict";
import { test } from "node:test";
import { MetricsRegistry } from "../../../src/base/metrics/registry.ts";
import { RateLimiter } from "../../../src/rpc/rate-limiter.ts";
import { MemoryBudget } from "../../../src/platform/sched/memory-budget.ts";
import type { WatchResponse } from "../../../src/proto/gen/etcdserverpb.ts";
import type { CallId } from "../../../src/rpc/rpc.ts";
import { WatchStream } from "../../../src/service/watch/watch-stream.ts";
import { WatchWorld } from "./world.ts";

const SEED = Number(process.env["SEED"] ?? 20_261_122);
const ALL = { rangeEnd: Uint8Array.of(0) };
/**
 * Size of a value, in bytes. Events of this size are not held in memory but read while the client
 * takes them.
 */
const LARGE = 200_000;

/**
 * Creates a watcher of `k` with `prevKv` and sends it an event with two large values. Returns while
 * that is in flight.
 */
function inFlight(world: WatchWorld): CallId {
  const callId = world.open();
  world.put("k", "a".repeat(LARGE));
  world.watch(callId, "k", { prevKv: true });
  world.drain(callId);
  world.put("k", "b".repeat(LARGE));
  world.clock.runFor(50);
  return callId;
}

/**
 * Deletes keys with 6 MB of values, whose events go in fragments to the watchers 5 and 6. Returns
 * while that is in flight.
 */
function fragmentsInFlight(world: WatchWorld): CallId {
  const callId = world.open();
  for (let at = 0; at < 6000; at += 100) {
    const keys = Array.from({ length: 100 }, (_, i) => `k${at + i}`);
    world.putAll(keys, "v".repeat(1000));
  }
  for (const watchId of [5n, 6n]) {
    world.watch(callId, "k", { ...ALL, prevKv: true, fragment: true, watchId });
  }
  world.drain(callId);
  world.delete("k", "l");
  world.clock.runFor(500);
  return callId;
}

const kindOf = ({ watchId, created, canceled, fragment, events }: WatchResponse): string => {
  const kind = created ? "created" : canceled ? "canceled" : fragment ? "fragment" : "whole";
  return `${watchId} ${kind}${events.length > 0 ? " events" : ""}`;
};

/** Like `fragmentsInFlight`, with changes between the events that a scan jumps over. */
function scatteredInFlight(world: WatchWorld): CallId {
  const callId = world.open();
  const isWatched = (at: number): boolean => at < 3500 || at % 300 >= 100;
  const keys = Array.from({ length: 4500 }, (_, at) => `${isWatched(at) ? "k" : "a"}${at}`);
  for (let at = 0; at < keys.length; at += 500)
    world.putAll(keys.slice(at, at + 500), "v".repeat(1000));
  world.watch(callId, "k", { ...ALL, prevKv: true, fragment: true });
  world.drain(callId);
  world.putAll(keys, "");
  world.clock.runFor(500);
  return callId;
}

test("a message that is read twice is the same twice, whenever a compaction comes", () => {
  const config = { maxTxnOps: 5000 };
  for (const start of [inFlight, fragmentsInFlight, scatteredInFlight]) {
    const messagesOf = (readsTwice: boolean, takenBefore: number): Uint8Array[] => {
      const world = new WatchWorld({ seed: SEED, msPerRead: 0.01, config });
      world.sink.readsTwice = readsTwice;
      const callId = start(world);
      world.sink.take(callId, takenBefore);
      if (start === inFlight) world.compact(world.revision);
      world.clock.runFor(5000);
      world.drain(callId);
      assert.equal(world.reader(callId).end, null);
      return world.reader(callId).messages.filter(({ length }) => length > 1000);
    };
    const expected = messagesOf(false, 0).flatMap((message) => [message, message]);
    assert.ok(expected.length > 0);
    for (const takenBefore of start === inFlight ? [0, 10, 300_000, 400_100, 700_000] : [0])
      assert.deepEqual(messagesOf(true, takenBefore), expected, `after ${takenBefore} bytes`);
  }
});

test("while memory is short, events of a medium size are read from the store, not queued", () => {
  const world = new WatchWorld({ seed: SEED, msPerRead: 0.01 });
  const callId = world.open();
  for (const watchId of [5n, 6n]) world.watch(callId, "k", { prevKv: true, watchId });
  world.drain(callId);
  world.sink.isMemoryShort = true;
  const values = ["a", "b", "c"].map((letter) => letter.repeat(50_000));
  for (const value of values) world.put("k", value);
  world.drain(callId);
  assert.ok(world.reader(callId).queuedBytesMost < 1000);
  for (const id of [5n, 6n]) {
    const own = world.responses(callId).filter(({ watchId }) => watchId === id);
    const events = own.flatMap((response) => response.events);
    assert.deepEqual(
      events.map(({ kv }) => Buffer.from(kv!.value).toString()),
      values,
    );
    assert.deepEqual(
      events.map(({ prevKv }) => prevKv?.value.length),
      [undefined, 50_000, 50_000],
    );
  }
});

test("what was before an event is kept while its reader goes on, whatever is compacted", () => {
  for (const takenBefore of [0, 10, 300_000]) {
    const world = new WatchWorld({ seed: SEED, msPerRead: 0.01 });
    const callId = inFlight(world);
    world.sink.take(callId, takenBefore);
    world.compact(world.revision);
    world.clock.runFor(5000);
    assert.equal(world.member.replica.store.finishedCompactRevision, world.revision);
    world.drain(callId);
    assert.equal(world.reader(callId).end, null);
    const [event] = world.responses(callId).at(-1)!.events;
    assert.equal(event!.kv!.value.length, LARGE);
    assert.equal(event!.prevKv!.value.length, LARGE, `after ${takenBefore} bytes`);
  }
});

test("without memory to buffer its event, a stalled watcher loses what was compacted", () => {
  for (const takenBefore of [0, 10, 300_000]) {
    const memory = new MemoryBudget(Infinity, { replyBuffers: 0 });
    const world = new WatchWorld({ seed: SEED, memory });
    const callId = inFlight(world);
    world.sink.take(callId, takenBefore);
    world.clock.runFor(40_000);
    const { revision } = world;
    world.compact(revision);
    world.clock.runFor(5000);
    const { store } = world.member.replica;
    assert.equal(store.finishedCompactRevision, revision, "compaction does not wait");
    world.sink.take(callId, 1e9);
    assert.match(world.reader(callId).end ?? "", /compacted/, `after ${takenBefore} bytes`);
  }
});

test("fragments that keep a compaction waiting can be cancelled for their space", () => {
  const world = new WatchWorld({ seed: SEED });
  fragmentsInFlight(world);
  const { store } = world.member.replica;
  world.put("other", "v");
  world.compact(world.revision);
  world.clock.runFor(1000);
  assert.equal(store.cancelBlockingViews(), 1);
  world.clock.runFor(5000);
  assert.equal(store.finishedCompactRevision, world.revision);
});

test("a stalled watcher continues when nothing was compacted", () => {
  const world = new WatchWorld({ seed: SEED, msPerRead: 0.01 });
  const callId = inFlight(world);
  world.sink.take(callId, 300_000);
  world.clock.runFor(90_000);
  world.drain(callId);
  assert.equal(world.responses(callId).at(-1)!.events[0]!.prevKv!.value.length, LARGE);
});

test("a call that ends lets go of the history of its large delivery", () => {
  const world = new WatchWorld({ seed: SEED, msPerRead: 0.01 });
  const callId = inFlight(world);
  world.sink.take(callId, 10);
  const { source } = world.reader(callId).queue[0]!;
  world.member.dispatcher.cancel(callId);
  assert.equal(source!.read(new Uint8Array(100), 0, 100), -1, "nothing is read any more");
  const { revision } = world;
  world.compact(revision);
  world.clock.runFor(5000);
  assert.equal(world.member.replica.store.finishedCompactRevision, revision);
});

test("answers that wait for the end of a large delivery take what watchers may take", () => {
  for (const isRead of [true, false]) {
    const world = new WatchWorld({ seed: SEED, msPerRead: 0.01 });
    const callId = inFlight(world);
    const { watch } = world.member.replica.service;
    const before = watch.memory.usedBytes;
    const freeBytes = 100_000;
    const taken = watch.memory.capBytes - freeBytes - before;
    watch.memory.take(taken);
    // Refused, and so no watchers.
    for (let i = 0; i < (isRead ? 150 : 1000); i += 1) {
      world.watch(callId, "k", { startRevision: -1 });
    }
    assert.ok(watch.memory.usedBytes > before + taken + freeBytes / 2);
    if (isRead) world.drain(callId);
    world.clock.runFor(100);
    const { end } = world.reader(callId);
    if (isRead) assert.equal(end, null);
    else assert.match(end ?? "", /too many answers/);
    assert.equal(
      world.responses(callId).filter(({ canceled }) => canceled).length,
      isRead ? 150 : 0,
    );
    assert.equal(watch.memory.usedBytes, isRead ? before + taken : taken);
  }
});

test("no event follows the answer to a cancellation, and none is told as another watcher's", () => {
  for (const isTaking of [true, false]) {
    const world = new WatchWorld({ seed: SEED, msPerRead: 0.01 });
    const callId = fragmentsInFlight(world);
    if (isTaking) world.sink.take(callId, 1000);
    const before = world.responses(callId).length;
    world.say(callId, { case: "cancelRequest", value: { watchId: 5n } });
    world.watch(callId, "other", { watchId: 5n });
    world.drain(callId);
    const kinds = world.responses(callId).slice(before).map(kindOf);
    const end = kinds.indexOf("5 canceled");
    assert.ok(
      kinds.slice(0, end).every((kind) => kind === "5 fragment events"),
      kinds.join(),
    );
    assert.ok(end <= 1, "no fragment was begun");
    assert.equal(kinds[end + 1], "5 created");
    const others = kinds.slice(end + 2);
    assert.ok(others.length > 2, "the other watcher goes on");
    assert.ok(others.every((kind) => kind.startsWith("6 ") && kind.endsWith(" events")));
    world.put("other", "v");
    world.drain(callId);
    const last = world.responses(callId).slice(-2).map(kindOf).toSorted();
    assert.deepEqual(last, ["5 whole events"].concat(others.at(-1)!).toSorted());
  }
});

test("a cancellation before it is known where the first fragment ends", () => {
  const world = new WatchWorld({ seed: SEED, msPerRead: 0.2 });
  const callId = fragmentsInFlight(world);
  world.drain(callId);
  for (let at = 0; at < 600; at += 20) {
    const keys = Array.from({ length: 20 }, (_, i) => `k${at + i}`);
    world.putAll(keys, "v".repeat(10_000));
  }
  world.drain(callId);
  const before = world.responses(callId).length;
  world.delete("k", "l");
  const reader = world.reader(callId);
  const isMeasured = (): boolean => reader.isInputHeld && reader.queue.length === 0;
  assert.ok(world.clock.runUntil(isMeasured, 10_000), "it is being measured");
  world.say(callId, { case: "cancelRequest", value: { watchId: 5n } });
  world.say(callId, { case: "cancelRequest", value: { watchId: 6n } });
  world.drain(callId);
  assert.ok(!reader.isInputHeld);
  const kinds = world.responses(callId).slice(before).map(kindOf);
  assert.deepEqual(kinds, ["5 canceled", "6 canceled"]);
});

test("nothing comes between fragments: clients put together what follows each other", () => {
  const world = new WatchWorld({ seed: SEED, msPerRead: 0.01 });
  const callId = fragmentsInFlight(world);
  const before = world.responses(callId).length;
  world.sink.take(callId, 1000);
  for (let i = 0; i < 5; i += 1) {
    world.watch(callId, "other");
    world.sink.take(callId, 1_000_000);
    world.clock.runFor(50);
  }
  world.drain(callId);
  const responses = world.responses(callId).slice(before);
  assert.equal(responses.filter(({ created }) => created).length, 5);
  const gaps = responses.filter((one, at) => {
    const previous = responses[at - 1];
    return previous?.fragment === true && previous.watchId !== one.watchId;
  });
  assert.deepEqual(gaps.map(kindOf), []);
  const events = responses.flatMap((one) => one.events);
  assert.equal(events.length, 12_000);
});

test("a client that does not read a large delivery is sent no more", () => {
  const world = new WatchWorld({ seed: SEED, msPerRead: 0.01 });
  const callId = inFlight(world);
  assert.ok(world.reader(callId).isInputHeld);
  world.drain(callId);
  assert.ok(!world.reader(callId).isInputHeld);
});

test("a spurious drain notification starts no second message", () => {
  const world = new WatchWorld({ seed: SEED, msPerRead: 0.01 });
  const callId = fragmentsInFlight(world);
  const { dispatcher } = world.member;
  for (let i = 0; i < 200; i += 1) {
    dispatcher.writable(callId);
    dispatcher.writable(callId);
    world.clock.runFor(1);
    const sources = world.reader(callId).queue.filter(({ source }) => source !== null);
    assert.ok(sources.length <= 1, "one at a time");
    world.sink.take(callId, 200_000);
  }
  world.drain(callId);
  assert.equal(world.responses(callId).flatMap(({ events }) => events).length, 12_000);
});

test("many watchers of large values on one stream: none is looked for again and again", () => {
  for (const [count, bytes] of [
    [300, 10_000],
    [60, LARGE],
  ] as const) {
    const world = new WatchWorld({ seed: SEED, msPerRead: 0.01 });
    const { store } = world.member.replica;
    const callId = world.open();
    const keys = Array.from({ length: count }, (_, at) => `k${1000 + at}`);
    for (const key of keys) {
      world.put(key, key.repeat(bytes / key.length));
      world.watch(callId, key, { prevKv: true });
    }
    world.drain(callId);
    const before = world.responses(callId).length;
    let valuesRead = 0;
    const readKeyValue = store.readKeyValue.bind(store);
    store.readKeyValue = (state, out) => {
      valuesRead += 1;
      return readKeyValue(state, out);
    };
    world.delete("k", "l");
    world.drain(callId);
    const told = world.responses(callId).slice(before);
    const values = told.map(({ events }) => Buffer.from(events[0]!.prevKv!.value).toString());
    const expected = keys.map((key) => key.repeat(bytes / key.length));
    assert.ok(told.every(({ events }) => events.length === 1));
    assert.deepEqual(values.toSorted(), expected, "each is told once of its own key");
    // Large events are read in several pieces, each of which reads the value again.
    const most = keys.length * (bytes === LARGE ? 20 : 4);
    assert.ok(valuesRead <= most, `${valuesRead} values of ${bytes} bytes were read`);
  }
});

test("requests behind a rate limit keep their order, and their memory ends with the call", () => {
  const world = new WatchWorld({ seed: SEED });
  const platform = { clock: world.clock, metrics: new MetricsRegistry() };
  const limits = { rateLimitPerAddress: 1, rateLimitPerUser: 0 };
  world.member.dispatcher.intercept(new RateLimiter(limits, platform));
  const { memory } = world.member.replica.service.watch;
  const idleBytes = memory.usedBytes;
  const callId = world.open();
  for (const watchId of [1n, 2n]) world.watch(callId, "k", { watchId });
  world.say(callId, { case: "cancelRequest", value: { watchId: 2n } });
  for (const watchId of [3n, 4n]) world.watch(callId, "k", { watchId });
  world.say(callId, { case: "progressRequest", value: {} });
  world.clock.runFor(500);
  world.drain(callId);
  const answers = world.responses(callId).map((each) => `${each.watchId} ${each.canceled}`);
  assert.deepEqual(answers, ["1 false", "2 false", "2 true", "3 false"]);
  world.member.cancel(callId);
  world.clock.runFor(2000);
  assert.equal(memory.usedBytes, idleBytes);
});

test("a watcher without memory is cancelled, or ends its stream if its client misses that", () => {
  for (const agent of ["grpc-go/1.70.0", "grpc-python/1.70.0", "grpc-node-js/1", "grpc-gateway"]) {
    const world = new WatchWorld({ seed: SEED });
    const { memory } = world.member.replica.service.watch;
    world.sink.metadata = (_callId?: CallId, key?: string) =>
      key === "user-agent" ? agent : undefined;
    const callId = world.open();
    memory.take(memory.capBytes - 100_000);
    world.watch(callId, "k".repeat(200_000));
    world.drain(callId);
    const { end } = world.reader(callId);
    if (!agent.includes("grpc-go")) {
      assert.match(end ?? "", /too many watchers/);
    } else {
      assert.equal(end, null);
      assert.ok(world.responses(callId)[0]!.canceled);
    }
  }
});

test("memory of watchers is given back as it was taken", () => {
  const world = new WatchWorld({ seed: SEED });
  const { watch } = world.member.replica.service;
  const callId = world.open();
  const ranges = [{}, ALL, { key: new Uint8Array(0), ...ALL }, { rangeEnd: Uint8Array.of(0x6c) }];
  for (const range of ranges) world.watch(callId, "k", { ...range, watchId: 5n });
  for (const range of ranges) {
    world.say(callId, { case: "cancelRequest", value: { watchId: 5n } });
    world.watch(callId, "k", { ...range, watchId: 5n });
  }
  for (const range of ranges) world.watch(callId, "k", range);
  assert.ok(watch.memory.usedBytes > 5 * 700);
  world.member.dispatcher.cancel(callId);
  world.clock.runFor(100);
  assert.equal(watch.memory.usedBytes, 0);
});

test("a response above 2 GiB ends the call with etcd's error, and nothing comes after it", (t) => {
  const world = new WatchWorld({ seed: SEED, msPerRead: 0.01 });
  const callId = world.open();
  world.watch(callId, "k");
  world.drain(callId);
  const deliver = t.mock.method(WatchStream.prototype, "deliver");
  deliver.mock.mockImplementationOnce(function (this: WatchStream, watcher, delivery) {
    const isTaken = this.deliver(watcher, { ...delivery, eventBytes: 2 ** 32 + 10 });
    this.sendProgress(delivery.last, null);
    this.writable();
    assert.ok(!this.hasCapacity);
    return isTaken;
  });
  world.put("k", "a".repeat(LARGE));
  world.put("k", "b");
  world.drain(callId);
  assert.match(world.reader(callId).end ?? "", /trying to send message larger than max/);
  assert.deepEqual(world.responses(callId).map(kindOf), ["0 created"]);
});
