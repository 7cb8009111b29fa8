import assert from "node:assert/strict";
import { test } from "node:test";
import { copyOfSpan, newSpan } from "../../../base/span.ts";
import { latin1 } from "../../../base/testing/bytes.ts";
import { openMemoryBackend } from "../../../storage/testing/memory/memory-backend.ts";
import { openStore } from "./kv-store.ts";
import { END_BYTES_MAX, PAGE_COUNTS_MAX, PageCounts } from "./page-counts.ts";
import type { KvStore } from "./store.ts";

const KEYS = 3000;
const span = (text: string) => newSpan(latin1(text));
const keyOf = (n: number): string => `k${String(n).padStart(4, "0")}`;
const ALL = Array.from({ length: KEYS }, (_, n) => keyOf(n));

function write(store: KvStore, puts: readonly string[], deletes: readonly string[] = []): number {
  store.begin();
  for (const key of puts) store.put(span(key), span("v"), 0n);
  for (const key of deletes) store.delete(span(key));
  return store.end();
}

function newStore(keys = ALL): KvStore {
  const store = openStore({ backend: openMemoryBackend(), hashSeed: 7 });
  write(store, keys);
  return store;
}

/** Measures one page. Each step visits one key or one leaf. */
function page(store: KvStore, [from, end]: [string, string], revision: number, limit: number) {
  const measure = store.newMeasure();
  measure.open({ key: span(from), end: span(end) }, revision, limit);
  let steps = 1;
  while (!measure.step(1)) steps += 1;
  return { count: measure.count, kvs: measure.kvs, steps };
}

for (const limit of [1, 64, 100, 128]) {
  test(`lists in pages of ${limit} are exact and linear while all of their keys change`, () => {
    const store = newStore();
    const some = ALL.filter((_, n) => n % 7 !== 0 && (n < 500 || n > 900));
    const others = ALL.filter((key) => !some.includes(key));
    const lists = [
      { keys: ALL, revision: store.currentRevision },
      { keys: some, revision: write(store, [], others) },
    ];
    let steps = 0;
    for (let at = 0; at < KEYS; at += limit) {
      if (at === 5 * limit) write(store, ALL);
      for (const { keys, revision } of lists.filter((list) => at < list.keys.length)) {
        const found = page(store, [`${keys[at - 1] ?? "k"}\0`, "l"], revision, limit);
        const left = keys.length - at;
        assert.equal(found.count, left);
        assert.equal(found.kvs, Math.min(left, limit));
        steps += found.steps;
      }
    }
    assert.ok(steps < 6 * KEYS, `${steps} steps`);
  });
}

test("a page with another end has its own count", () => {
  const store = newStore();
  page(store, ["k", "l"], 2, 10);
  assert.equal(page(store, [keyOf(10), keyOf(500)], 2, 10).count, 490);
});

test("a count inside an open write is not remembered", () => {
  const store = newStore();
  const revision = store.begin();
  page(store, ["k", "l"], revision, 10);
  store.delete(span(keyOf(2000)));
  store.end();
  assert.equal(page(store, [keyOf(10), "l"], revision, 10).count, KEYS - 11);
});

test("a change that is imported into a counted revision is counted", () => {
  const store = newStore();
  const stored = newSpan();
  newStore(["kz"]).readChange(2, 0, stored);
  page(store, ["k", "l"], 2, 10);
  store.importChange({ main: 2, sub: KEYS, isTombstone: false }, copyOfSpan(stored));
  assert.equal(page(store, [keyOf(10), "l"], 2, 10).count, KEYS - 9);
});

test("the counts are bounded in number and size", () => {
  const counts = new PageCounts();
  const end = span("e".repeat(END_BYTES_MAX));
  const longer = span("e".repeat(END_BYTES_MAX + 1));
  for (let record = 0; record <= PAGE_COUNTS_MAX; record += 1) counts.set(2, record, end, 5);
  counts.set(3, 1, longer, 5);
  const found = [counts.get(2, 0, end), counts.get(2, 1, end), counts.get(3, 1, longer)];
  assert.deepEqual(found, [0, 5, 0]);
});
