import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../base/prng.ts";
import { compareSpans, newSpan } from "../../../base/span.ts";
import { FULL_TIER } from "../../../base/testing/tier.ts";
import { hashKey } from "../index/key-hash.ts";
import { Subscriptions } from "./subscriptions.ts";
import { StartHeap } from "./start-heap.ts";
import { type Subscription, NO_END, Watcher, type WatchOwner, type WatchSpec } from "./watcher.ts";

const SEED = Number(process.env["SEED"] ?? 20_261_122);
const NOBODY: WatchOwner = { liveWatchers: 0, deliver: () => true, compacted: () => {} };

function randomKey(prng: Prng): Uint8Array {
  const key = new Uint8Array(prng.between(1, 3));
  for (let i = 0; i < key.length; i += 1) key[i] = prng.chance(0.1) ? 255 : prng.below(4);
  return key;
}

function randomSpec(prng: Prng): WatchSpec {
  const key = randomKey(prng);
  const flags = prng.below(8);
  const kind = prng.below(5);
  if (kind === 0) return { key, end: NO_END, flags };
  const end = randomKey(prng);
  const isRange = kind < 3 && compareSpans(newSpan(key), newSpan(end)) < 0;
  return { key, end: isRange ? end : null, flags };
}

function holds({ key, end }: WatchSpec, at: Uint8Array): boolean {
  const order = compareSpans(newSpan(at), newSpan(key));
  if (end === null) return order === 0;
  return order >= 0 && (end === NO_END || compareSpans(newSpan(at), newSpan(end)) < 0);
}

test("matching agrees with a linear scan of all watchers", () => {
  const prng = new Prng(SEED);
  const subscriptions = new Subscriptions(SEED);
  const all = new Set<Watcher>();
  const found: Subscription[] = [];
  for (let step = 0; step < 20_000; step += 1) {
    // It grows, shrinks to nothing, and grows again.
    const isGrowing = step % 8000 < 4000;
    const joins = prng.chance(isGrowing ? 0.7 : 0.3);
    if (joins) {
      const watcher = new Watcher(NOBODY, randomSpec(prng));
      subscriptions.join(watcher);
      all.add(watcher);
    } else if (all.size > 0) {
      const [watcher] = prng.chance(0.5) ? all : [...all].slice(-1);
      subscriptions.leave(watcher!);
      all.delete(watcher!);
    }
    assert.equal(subscriptions.watchers, all.size);
    if (step % 20 > 0) continue;
    const key = randomKey(prng);
    subscriptions.match(newSpan(key), found);
    const reported = new Set(found.flatMap(({ watchers }) => watchers));
    const wanted = [...all].filter(({ spec }) => holds(spec, key));
    assert.equal(reported.size, wanted.length, `seed ${SEED}, step ${step}`);
    for (const watcher of wanted) assert.ok(reported.has(watcher), `seed ${SEED}, step ${step}`);
    assert.equal(new Set(found).size, found.length, "a subscription is found once");
  }
  for (const watcher of all) subscriptions.leave(watcher);
  assert.equal(subscriptions.first, null);
});

test("keys of the same hash are told apart", () => {
  const byHash = new Map<number, Uint8Array>();
  const pairs: [Uint8Array, Uint8Array][] = [];
  const prng = new Prng(SEED);
  while (pairs.length < 3) {
    const key = new Uint8Array(5);
    prng.fill(key);
    const hash = hashKey(newSpan(key), SEED);
    const other = byHash.get(hash);
    if (other === undefined) byHash.set(hash, key);
    else if (!Buffer.from(other).equals(key)) pairs.push([other, key]);
  }
  const subscriptions = new Subscriptions(SEED);
  const found: Subscription[] = [];
  for (const pair of pairs) {
    const watchers = pair.map((key) => new Watcher(NOBODY, { key, end: null, flags: 0 }));
    for (const watcher of watchers) subscriptions.join(watcher);
    for (const [at, key] of pair.entries()) {
      subscriptions.match(newSpan(key), found);
      assert.deepEqual(
        found.map(({ watchers: [one] }) => one),
        [watchers[at]],
      );
    }
    subscriptions.leave(watchers[0]!);
    subscriptions.match(newSpan(pair[1]), found);
    assert.equal(found.length, 1);
    subscriptions.match(newSpan(pair[0]), found);
    assert.equal(found.length, 0);
  }
});

test("watchers with the same spec share one subscription", () => {
  const subscriptions = new Subscriptions(1);
  const spec = (flags: number): WatchSpec => ({ key: Uint8Array.of(1), end: null, flags });
  for (const flags of [0, 0, 4, 4]) subscriptions.join(new Watcher(NOBODY, spec(flags)));
  const found: Subscription[] = [];
  subscriptions.match(newSpan(Uint8Array.of(1)), found);
  const sizes = found.map(({ watchers }) => watchers.length);
  assert.deepEqual(sizes, [2, 2]);
});

test(
  "100,000 watchers of single keys and prefixes: a change looks at few of them",
  FULL_TIER,
  () => {
    const subscriptions = new Subscriptions(SEED);
    let looks = 0;
    /** Bytes that count reads of their length, which every comparison makes. */
    const counted = (text: string): Uint8Array => {
      const bytes = Buffer.from(text);
      const { length } = bytes;
      const get = (): number => {
        looks += 1;
        return length;
      };
      return Object.defineProperty(bytes, "length", { get });
    };
    for (let i = 0; i < 50_000; i += 1) {
      const key = counted(`/registry/pods/${i}/`);
      const end = counted(`/registry/pods/${i}0`);
      subscriptions.join(new Watcher(NOBODY, { key, end: null, flags: 0 }));
      subscriptions.join(new Watcher(NOBODY, { key, end, flags: 0 }));
    }
    const found: Subscription[] = [];
    looks = 0;
    subscriptions.match(newSpan(Buffer.from("/registry/pods/777/x")), found);
    assert.equal(found.length, 1);
    // A balanced tree of 50,000 ranges is at most 23 high; each node costs three looks.
    assert.ok(looks > 0 && looks < 100, `${looks} looks`);
  },
);

test("the heap yields the lowest first, after any removal", () => {
  const prng = new Prng(SEED);
  const heap = new StartHeap<Watcher>();
  const all = new Set<Watcher>();
  for (let step = 0; step < 5000; step += 1) {
    if (prng.chance(0.55) || all.size === 0) {
      const watcher = new Watcher(NOBODY, { key: Uint8Array.of(1), end: null, flags: 0 });
      watcher.from = prng.below(100);
      heap.push(watcher);
      all.add(watcher);
    } else {
      const items = [...all];
      const watcher = prng.chance(0.5) ? heap.peek()! : items[prng.below(items.length)]!;
      heap.remove(watcher);
      assert.ok(all.delete(watcher));
    }
    assert.equal(heap.size, all.size);
    const lowest = Math.min(...[...all].map(({ from }) => from));
    if (all.size > 0) assert.equal(heap.peek()!.from, lowest, `seed ${SEED}, step ${step}`);
  }
});
