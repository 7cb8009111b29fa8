// A large revision must cost work in line with its events, however its watchers meet it. The tests
// count the stored changes that are read, for every combination of a history and a kind of watcher.
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8, utf8Text } from "../../../src/base/testing/bytes.ts";
import type { WatchCreateRequest } from "../../../src/proto/gen/etcdserverpb.ts";
import { WatchWorld } from "./world.ts";

const WATCHERS = 40;
const KEYS_EACH = 100;
/** A change is read in up to two catch-ups, and to send it. A scan also reads a few others. */
const READS_PER_CHANGE_MAX = 4;
/** The client reads this much at a time, and the member does all that it can in between. */
const READ_BYTES = 64 * 1024;
const NO_PUT = 0;

const prefixOf = (watcher: number): string => `w${String(watcher).padStart(2, "0")}/`;
const keysOf = (watcher: number, count = KEYS_EACH): string[] =>
  Array.from({ length: count }, (_, at) => `${prefixOf(watcher)}${String(at).padStart(3, "0")}`);
const EACH = Array.from({ length: WATCHERS }, (_, watcher) => watcher);
const ALL_KEYS = EACH.flatMap((watcher) => keysOf(watcher));
const FIRST_KEYS = EACH.flatMap((watcher) => keysOf(watcher, 1));

interface Shape {
  readonly request: Partial<WatchCreateRequest>;
  readonly valueBytes: number;
  /** Watchers are created before the revisions, after them, or after a compaction at the first. */
  readonly start?: "history" | "compaction";
  /** Each watcher has a stream of its own, which is full when the revisions are written. */
  readonly hasOwnStream?: true;
}

const SHAPES: Readonly<Record<string, Shape>> = {
  "with prev_kv": { request: { prevKv: true }, valueBytes: 300 },
  "from history": { request: { prevKv: true }, valueBytes: 300, start: "history" },
  "from the compacted revision": {
    request: { prevKv: true },
    valueBytes: 300,
    start: "compaction",
  },
  "with a filter": { request: { prevKv: true, filters: [NO_PUT] }, valueBytes: 300 },
  "without prev_kv": { request: {}, valueBytes: 300 },
  "with streamed responses": { request: { prevKv: true }, valueBytes: 1500 },
  "that accept fragments": { request: { prevKv: true, fragment: true }, valueBytes: 1500 },
  "on full streams": { request: { prevKv: true }, valueBytes: 300, hasOwnStream: true },
};

/** A revision puts these keys in this order, or deletes all keys. */
type Revision = readonly string[] | "delete";

const HISTORIES: Readonly<Record<string, readonly Revision[]>> = {
  "a deletion": ["delete"],
  "a small revision, and then a deletion": [FIRST_KEYS, "delete"],
  "large revisions in a row": [ALL_KEYS, ALL_KEYS, "delete"],
  "a revision with events at both of its ends": [
    [...FIRST_KEYS, ...ALL_KEYS.filter((key) => !key.endsWith("000"))],
  ],
};

/** Counts the changes that are read from now on, except in the one scan for live watchers. */
function countReads({ member }: WatchWorld): { count: number } {
  const { store } = member.replica;
  const reads = { count: 0 };
  const newCursor = store.newChangeCursor.bind(store);
  store.newChangeCursor = () => {
    const cursor = newCursor();
    const next = cursor.next.bind(cursor);
    cursor.next = (unreadBytesMin) => {
      reads.count += 1;
      return next(unreadBytesMin);
    };
    return cursor;
  };
  return reads;
}

/** The events that a watcher must get, each as its revision, its key and whether it has prev_kv. */
function expectedEvents(watcher: number, shape: Shape, history: readonly Revision[]): string[] {
  return history.flatMap((revision, at) => {
    if (revision !== "delete" && shape.request.filters !== undefined) return [];
    const hasPrev = shape.request.prevKv === true && (shape.start !== "compaction" || at > 0);
    const keys = (revision === "delete" ? ALL_KEYS : revision).filter((key) =>
      key.startsWith(prefixOf(watcher)),
    );
    return keys.map((key) => `${at} ${key} ${hasPrev}`);
  });
}

/** Returns the number of changes that were read. It fails unless each watcher got its events. */
function play(shape: Shape, history: readonly Revision[]): number {
  const world = new WatchWorld({ seed: 1, config: { maxTxnOps: ALL_KEYS.length } });
  for (const watcher of EACH) world.putAll(keysOf(watcher), "v".repeat(shape.valueBytes));
  const reads = countReads(world);
  const streams = shape.hasOwnStream ? EACH.map(() => world.open()) : [world.open()];
  const streamOf = (watcher: number): number => streams[watcher % streams.length]!;
  const watch = (startRevision: number): void => {
    for (const watcher of EACH) {
      const range = { rangeEnd: utf8(`${prefixOf(watcher)}~`), watchId: BigInt(watcher + 1) };
      world.watch(streamOf(watcher), prefixOf(watcher), {
        ...shape.request,
        ...range,
        startRevision,
      });
    }
  };
  if (shape.start === undefined) watch(0);
  if (shape.hasOwnStream) {
    for (const watcher of EACH) world.put(`${prefixOf(watcher)}full`, new Uint8Array(70_000));
  }
  const first = world.revision + 1;
  for (const revision of history) {
    if (revision === "delete") world.delete("w", "x");
    else world.putAll(revision, "v".repeat(300));
  }
  if (shape.start === "compaction") world.compact(first);
  if (shape.start !== undefined) watch(first);
  for (const stream of streams) {
    do world.clock.runFor(20);
    while (world.sink.take(stream, READ_BYTES) > 0);
  }
  world.drain(...streams);
  const responses = streams.flatMap((stream) => world.responses(stream));
  for (const watcher of EACH) {
    const events = responses
      .filter(({ watchId }) => watchId === BigInt(watcher + 1))
      .flatMap((response) => response.events)
      .map(
        ({ kv, prevKv }) =>
          `${kv!.modRevision - first} ${utf8Text(kv!.key)} ${prevKv !== undefined}`,
      )
      .filter((event) => !event.includes("full"));
    assert.deepEqual(events, expectedEvents(watcher, shape, history));
  }
  return reads.count;
}

for (const [shapeName, shape] of Object.entries(SHAPES)) {
  for (const [historyName, history] of Object.entries(HISTORIES)) {
    const changes = history.flatMap((revision) => (revision === "delete" ? ALL_KEYS : revision));
    // A watcher that is behind on a stream of its own reads the later revisions for itself.
    if (shape.hasOwnStream && history.length > 1) continue;
    test(`watchers ${shapeName} read little more than ${historyName}`, () => {
      const factor = play(shape, history) / changes.length;
      assert.ok(factor <= READS_PER_CHANGE_MAX, `each change was read ${factor} times`);
    });
  }
}

test("fragments have all events of a revision, also if they lie in very many places", () => {
  const world = new WatchWorld({ seed: 1, config: { maxTxnOps: 2 * ALL_KEYS.length } });
  const watched = EACH.map((at) => `a${at}`);
  for (const key of watched) world.put(key, new Uint8Array(100_000));
  const stream = world.open();
  world.watch(stream, "a", { rangeEnd: utf8("b"), prevKv: true, fragment: true });
  world.putAll(
    EACH.flatMap((at) => [watched[at]!, ...keysOf(at)]),
    "v",
  );
  world.drain(stream);
  const [, ...fragments] = world.responses(stream);
  assert.equal(fragments.length, 2);
  const keys = fragments.flatMap(({ events }) => events.map(({ kv }) => utf8Text(kv!.key)));
  assert.deepEqual(keys, watched);
});
