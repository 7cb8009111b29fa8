import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../base/prng.ts";
import { ModelStore } from "../testing/model-store.ts";
import { pagesOf } from "./pages.ts";
import { readRecent, WATCH_BYTES_MAX } from "./recent.ts";
import { ALL_KEYS, disjoint, paced, type Source } from "./source.ts";
import { BUDGET_BYTES, surveyKeys } from "./survey.ts";
import { gapsOf, type Usage, usageOf } from "./usage.ts";

const MIB = 2 ** 20;

async function survey({ source }: { source: Source }, inUseBytes = Infinity, ranges = [ALL_KEYS]) {
  const keys: [string, Usage][] = [];
  const options = { ranges, inUseBytes, onProgress: () => {} };
  const { coverage, writers } = await surveyKeys(source, options, (...key) => keys.push(key));
  return { keys, writes: writers.writes, ...coverage };
}

function filled(
  count: number,
  keyOf: (at: number) => string,
  bytes = 10,
  store = new ModelStore(),
) {
  for (let at = 0; at < count; at++) store.put(keyOf(at), bytes);
  return store;
}

async function keysOf(source: Pick<Source, "range">): Promise<string[]> {
  const keys: string[] = [];
  for await (const page of pagesOf(source, ALL_KEYS, 0)) keys.push(...page.map(({ key }) => key));
  return keys;
}

test("a small store is measured exactly, whatever its history", async () => {
  for (let seed = 0; seed < 30; seed++) {
    const prng = new Prng(seed);
    const store = new ModelStore();
    const [steps, length] = seed === 29 ? [2500, 8] : [seed * 8, 3];
    for (let step = 0; step < steps; step++) {
      const parts = Array.from({ length }, () => prng.pick(["", "a", "/", "\0", "\xff"]));
      const key = `/${parts.join("")}`;
      if (prng.chance(0.3)) store.delete(key);
      else store.put(key, prng.pick([5, 70, 900]));
      if (prng.chance(1 / steps)) store.compact();
    }
    const { keys, isExact, oldestRevision, writes } = await survey(store, WATCH_BYTES_MAX);
    const oldest = Math.max(1, store.compacted);
    assert.deepEqual(keys, store.truth(), `seed ${seed}`);
    assert.equal(isExact, true, `seed ${seed}`);
    assert.equal(oldestRevision, oldest, `seed ${seed}`);
    assert.equal(writes, Math.min(1000, store.revision - oldest), `seed ${seed}`);
    assert.ok(store.cost.watches <= 1);
  }
});

test("a key with much history is found behind any number of later writes", async () => {
  const histories: Record<string, (store: ModelStore) => unknown> = {
    rewritten: (store) => store.put("big", MIB, 400),
    "partly compacted": (store) => store.put("big", MIB, 900).compact().put("big", MIB, 400),
    shrunk: (store) => store.put("big", MIB, 400).put("big", 5),
    grown: (store) => store.put("big", 5, 400).put("big", MIB, 400),
    deleted: (store) => store.put("big", MIB, 400).put("noise", 5, 300).delete("big"),
    "created again": (store) =>
      store.put("big", MIB, 400).put("noise", 5, 300).delete("big").put("big", 5),
  };
  for (const [name, write] of Object.entries(histories)) {
    const store = new ModelStore();
    write(store);
    const { keys, isExact, readRevisions } = await survey(store.put("noise", 5, 2000));
    const ratio = keys[0]![1].historyBytes / store.truth()[0]![1].historyBytes;
    assert.ok(ratio > 0.75 && ratio < 1.25, `${name}: ${ratio}`);
    assert.equal(isExact, false);
    assert.equal(readRevisions, 640);
    assert.deepEqual(keys[1], store.truth()[1]);
  }
});

test("no watch is costly, also if large values lie behind small ones", async () => {
  for (const later of [0, 31, 32, 300]) {
    for (const range of [ALL_KEYS, { start: "n", end: "" }]) {
      const store = new ModelStore().put("big", MIB, 500).put("noise", 5, later);
      const { hasAllKeys } = await survey(store, WATCH_BYTES_MAX + 1, [range]);
      assert.ok(store.cost.watchBytesMax <= WATCH_BYTES_MAX + 32 * MIB);
      assert.equal(hasAllKeys, range === ALL_KEYS);
    }
  }
});

test("a mass deletion is not watched", async () => {
  const { source } = new ModelStore().put("a", 5, 9);
  const extent = { ranges: [ALL_KEYS], revision: 10, oldestRevision: 2, keys: 1, inUseBytes: 0 };
  for (const [count, afterRevision] of [
    [50_001, 2],
    [50_002, 10],
  ] as const) {
    const range = async () => ({ versions: [], count, revision: 10 });
    assert.equal((await readRecent({ ...source, range }, extent)).afterRevision, afterRevision);
  }
});

test("a mass deletion of new keys is watched only once", async () => {
  const { source } = new ModelStore().put("a", 5, 700);
  const deletion = { key: "k", bytes: 30, createRevision: 0, modRevision: 701, version: 0 };
  const changes = Array.from({ length: 60_000 }, () => ({ ...deletion, value: () => "" }));
  let watches = 0;
  const watch: Source["watch"] = async (_keys, _from, _signal, onChanges) => {
    watches += 1;
    onChanges(changes, 701);
  };
  const extent = { ranges: [ALL_KEYS], revision: 701, oldestRevision: 1, keys: 1 };
  await readRecent({ ...source, watch }, { ...extent, inUseBytes: Infinity });
  assert.equal(watches, 1);
});

test("the budget bounds the history that is read, and the last key is still measured", async () => {
  const store = filled(2500, String, 300_000).put("z", MIB, 50).compact();
  filled(2500, String, 300_000, store.put("z", MIB, 70));
  const { keys, readHistoryBytes } = await survey(store);
  assert.deepEqual(keys, store.truth());
  assert.ok(readHistoryBytes > BUDGET_BYTES && readHistoryBytes < BUDGET_BYTES + 32 * MIB);
});

test("keys that have not changed are read once", async () => {
  const store = filled(3000, String).compact().put("z", 10, 700);
  assert.ok((await survey(store)).readHistoryBytes < 17 * 1000 * 10);
});

test("a failed watch or a compaction makes an estimate, and other errors fail", async () => {
  const store = new ModelStore().put("a", 5, 9).compact().put("a", 5, 9);
  const fail = () => Promise.reject(new Error("no"));
  const unwatched = await survey({ source: { ...store.source, watch: fail } }, 0);
  assert.deepEqual(unwatched.keys, store.truth());
  assert.equal(unwatched.isExact, false);
  assert.equal(unwatched.readRevisions, 0);
  const partial: Source["watch"] = async (_keys, _from, _signal, onChanges) =>
    onChanges([], store.revision - 1);
  assert.equal((await survey({ source: { ...store.source, watch: partial } }, 0)).readRevisions, 0);
  const watch: Source["watch"] = (...request) => store.compact().source.watch(...request);
  assert.equal((await survey({ source: { ...store.source, watch } }, 0)).isExact, false);
  const range: Source["range"] = (keys, at, limit) =>
    at > 0 ? fail() : store.source.range(keys, at, limit);
  await assert.rejects(survey({ source: { ...store.source, range } }), /no/);
});

test("versions from before a compaction are not taken for history", () => {
  const live = { key: "a", bytes: 1, createRevision: 10, modRevision: 90, version: 50 };
  const counts = [10, 11, 89, 90].map(
    (oldest) => usageOf(gapsOf([live], oldest), live).oldVersions,
  );
  assert.deepEqual(counts, [49, 1, 1, 0]);
});

test("pages have every key once, and make the member count few keys", async () => {
  const shapes = [
    (at: number) => `/registry/pods/ns-${at % 7}/pod-${at}`,
    (at: number) => String.fromCharCode(255, at & 255, at >> 8),
  ];
  for (const shape of shapes) {
    const { source, cost } = filled(50_000, shape);
    assert.deepEqual(
      await keysOf(source),
      Array.from({ length: 50_000 }, (_, at) => shape(at)).sort(),
    );
    // With requests that reach to the end of the range, the member would count 5 million keys.
    assert.ok(cost.counted < 2_500_000 && cost.requests < 600, JSON.stringify(cost));
  }
});

test("pages start small in each directory, and shrink after a refusal", async () => {
  const store = filled(
    300,
    (at) => `/r/secrets/${at}`,
    MIB,
    filled(700, (at) => `/r/pods/${at}`),
  );
  assert.equal((await keysOf(store.source)).length, 1000);
  assert.equal(store.cost.pageBytesMax, 16 * MIB);
  const refusing = (max: number): Pick<Source, "range"> => ({
    range: (keys, at, limit) =>
      limit > max
        ? Promise.reject(new Error("larger than max"))
        : store.source.range(keys, at, limit),
  });
  assert.equal((await keysOf(refusing(1))).length, 1000);
  await assert.rejects(keysOf(refusing(0)), /larger/);
});

test("the member rests half as long as it has worked", async () => {
  const rests: number[] = [];
  let nowMs = 0;
  const sleep = async (delayMs: number) => void rests.push(delayMs);
  const range = async () => ({ versions: [], count: 0, revision: (nowMs += 10) });
  const source = paced({ ...new ModelStore().source, range, nowMs: () => nowMs, sleep });
  for (const ownWorkMs of [0, 0, 0, 99, 0, 1, 0]) {
    nowMs += ownWorkMs;
    await source.range(ALL_KEYS, 0, 0);
  }
  assert.deepEqual(rests, [10, 14]);
});

test("permissions that overlap or touch count no key twice", () => {
  const ranges = ["xy", "ad", "bc", "de", "fg", "u", "tv"].map(([start = "", end = ""]) => ({
    start,
    end,
  }));
  assert.equal(
    disjoint(ranges)
      .map(({ start, end }) => start + end)
      .join(),
    "ae,fg,t",
  );
});

test("a bug in a watch fails the survey, and makes no estimate", async () => {
  const { source } = new ModelStore().put("a", 5, 9);
  const watch = () => Promise.reject(new TypeError("bug"));
  await assert.rejects(survey({ source: { ...source, watch } }, 0), TypeError);
});
