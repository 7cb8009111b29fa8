import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../base/prng.ts";
import { diagnose } from "../diagnosis.ts";
import { factsOf } from "../testing/facts.ts";
import { ModelStore } from "../testing/model-store.ts";
import { sampledPages } from "./sampled-values.ts";
import { ALL_KEYS, bytesOf, type Source, type Version } from "./source.ts";
import { EXACT_KEYS_MAX, surveySpace } from "./survey.ts";

const MIB = 2 ** 20;

function pod(at: number): string {
  return `/registry/pods/ns-${at % 7}/web-${String(at).padStart(6, "0")}`;
}

function pods(count: number, bytesAt: (at: number) => number): ModelStore {
  const store = new ModelStore();
  for (let at = 0; at < count; at++) store.put(pod(at), bytesAt(at));
  return store;
}

async function sampled(source: Source): Promise<Version[]> {
  const versions: Version[] = [];
  for await (const page of sampledPages(source, ALL_KEYS, 0)) versions.push(...page);
  return versions;
}

function survey({ source }: ModelStore, maySample: boolean) {
  const options = { ranges: [ALL_KEYS], inUseBytes: Infinity, maySample, onProgress: () => {} };
  return surveySpace(source, options);
}

test("every key is listed, and every size is either right or marked", async () => {
  for (let seed = 0; seed < 5; seed++) {
    const prng = new Prng(seed);
    const store = pods(6000, () => (prng.chance(0.002) ? MIB : prng.pick([900, 2000, 9000])));
    const truth = store.truth();
    const versions = await sampled(store.source);
    assert.deepEqual(
      versions.map(({ key }) => key),
      truth.map(([key]) => key),
    );
    versions.forEach(({ key, bytes, isEstimated }, at) => {
      if (isEstimated) assert.ok(bytes <= 9000, `a large sample stands for ${key}, seed ${seed}`);
      else assert.equal(bytes, truth[at]![1].liveBytes, `${key}, seed ${seed}`);
    });
  }
});

test("a pattern in the names does not bias the estimate", async () => {
  const store = new ModelStore();
  for (let at = 0; at < 20_000; at++) store.put(`/a/b/${10_000 + at}`, at % 8 < 2 ? 8000 : 100);
  const ratio = bytesOf(await sampled(store.source)) / (5000 * 8000 + 15_000 * 100);
  assert.ok(ratio > 0.9 && ratio < 1.1, String(ratio));
});

test("small resources, runs of large values and busy keys are read", async () => {
  const store = pods(9000, () => 500);
  const wanted = [
    ...Array.from({ length: 900 }, (_, at) => `/registry/roles/ns/r${at}`),
    ...Array.from({ length: 64 }, (_, at) => `/registry/pods/ns-5/release-${10 + at}`),
  ];
  for (const key of wanted) store.put(key, key.includes("release") ? 100_000 : 77);
  store.put(pod(8000), 600, 20);
  const read = (await sampled(store.source)).filter(({ isEstimated }) => !isEstimated);
  const keys = new Set(read.map(({ key }) => key));
  const missed = wanted.filter((key) => !keys.has(key));
  assert.deepEqual(
    missed.filter((key) => key.includes("roles")),
    [],
  );
  assert.ok(missed.length <= 32, "at most the ends of the run are missed");
  assert.ok(keys.has(pod(8000)));
});

test("a refused transaction leads to a complete read, and a timeout to none", async () => {
  const { source } = pods(3000, () => 500);
  const failing = (text: string): Source => ({
    ...source,
    get: () => Promise.reject(new Error(text)),
  });
  const versions = await sampled(failing("etcdserver: too many operations in txn request"));
  assert.equal(bytesOf(versions), 3000 * 500);
  assert.ok(versions.every(({ isEstimated }) => !isEstimated));
  await assert.rejects(sampled(failing("context deadline exceeded")), /deadline/);
});

test("lists stay short among large values, which etcd loads for them", async () => {
  const store = pods(3000, () => 500);
  for (let at = 0; at < 300; at++) store.put(`/registry/secrets/ns/s${at}`, MIB);
  await sampled(store.source);
  assert.ok(store.cost.pageBytesMax <= 16 * MIB, String(store.cost.pageBytesMax));
});

test("many keys cost a fraction of their bytes, and a missed large value is admitted", async () => {
  const count = EXACT_KEYS_MAX + 1;
  const store = pods(count, (at) => (at === 30_007 ? MIB : 2000)).compact();
  const space = await survey(store, true);
  const { requests, sentBytes } = store.cost;
  assert.equal(space.total.keys, count);
  assert.ok(sentBytes < (count * 2000) / 10, `${sentBytes} bytes`);
  assert.ok(requests < count / 150, `${requests} requests`);
  assert.notEqual(space.keys[0]!.name, pod(30_007), "the test needs a value that is missed");
  assert.ok(space.resources[0]!.unreadValues! > 0.9 * count);
  assert.equal(space.coverage.isExact, false);
  assert.deepEqual(
    diagnose(factsOf(), space).unchecked.map(({ id }) => id),
    ["values"],
  );
  const exact = await survey(store, false);
  assert.equal(exact.keys[0]!.name, pod(30_007));
  assert.equal(exact.total.unreadValues, undefined);
});
