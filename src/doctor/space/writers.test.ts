import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as settled } from "node:timers/promises";
import { compressed } from "../../kubernetes/testing/frames.ts";
import { LiveWrites } from "./live-writes.ts";
import { ALL_KEYS, type Change, type Source } from "./source.ts";
import { fieldManager, Writers } from "./writers.ts";

function change(key: string, bytes = 2, value = ""): Change {
  return { key, bytes, createRevision: 1, modRevision: 1, version: 1, value: () => value };
}

const field = (tag: string, body: string) => tag + String.fromCharCode(body.length) + body;

/** The same object in both encodings, with the second in which each manager has written. */
function objects(managers: Record<string, number>): string[] {
  const entries = Object.entries(managers);
  const managedFields = entries.map(([manager, second]) => ({
    manager,
    time: new Date(1000 * second),
  }));
  const encoded = entries.map(([name, second]) =>
    field("\x8a\x01", field("\x0a", name) + field("\x22", String.fromCharCode(8, second))),
  );
  return [
    JSON.stringify({ apiVersion: "v1", kind: "Pod", metadata: { managedFields } }),
    `k8s\0${field("\x0a", field("\x12", "Pod"))}${field("\x12", field("\x0a", encoded.join("")))}`,
  ];
}

test("the field manager is the one with the latest time", () => {
  assert.deepEqual(objects({ a: 1, b: 30, c: 4 }).map(fieldManager), ["b", "b"]);
  assert.deepEqual(objects({ a: 2, b: 1, c: 2 }).map(fieldManager), ["a, c", "a, c"]);
  const others = [...objects({}), "text", '{"apiVersion":"v1","kind":"X"}'];
  assert.deepEqual(others.map(fieldManager), ["", "", "", ""]);
});

test("a hostile value costs no more than a real object", () => {
  const named = (length: number): string => objects({ ["m".repeat(length)]: 1 })[0]!;
  assert.equal(fieldManager(compressed(named(1))), "m");
  assert.equal(fieldManager(named(100_000)).length, 128);
  assert.equal(fieldManager(compressed(named(100_000))), "", "it is not inflated");
});

test("a busy key has a row for each manager, and other keys share that of their prefix", () => {
  const parts = [new Writers(), new Writers()];
  const add = (count: number, keyOf: (at: number) => string, value = ""): void => {
    for (let at = 0; at < count; at++) parts[at % 2]!.add(change(keyOf(at), 2, value));
  };
  add(5, () => "/q/hot");
  add(4, () => "/q/warm");
  add(83, (at) => `/q/${at}`);
  add(7, () => "/q/hot", objects({ m: 1 })[0]);
  add(1, () => "/alone/key");
  assert.deepEqual(
    Writers.busiest(parts, 9).map((row) => Object.values(row).join()),
    ["/q/,true,,87,174", "/q/hot,false,m,7,14", "/q/hot,false,,5,10", "/alone/key,false,,1,2"],
  );
  assert.equal(Writers.busiest(parts, 2).length, 2);
});

test("a writer ranks by its share of the writes or of the bytes, whichever is larger", () => {
  const writers = new Writers();
  for (let at = 0; at < 98; at++) writers.add(change(at < 60 ? "/q/often" : `/q/${at}`));
  for (let at = 0; at < 2; at++) writers.add(change("/q/large", 1000));
  const names = Writers.busiest([writers], 9).map(({ name }) => name);
  assert.deepEqual(names, ["/q/large", "/q/often", "/q/"]);
});

test("live writes cover two watches from the present, which end early under a flood", async () => {
  const watches: Parameters<Source["watch"]>[] = [];
  const live = new LiveWrites();
  const failure = Promise.withResolvers<void>();
  let nowMs = 0;
  const watch: Source["watch"] = (...request) => {
    watches.push(request);
    return failure.promise;
  };
  const at = (timeMs: number, bytes = 1): number[] => {
    nowMs = timeMs;
    if (watches.at(-1)?.[2].aborted === false) watches.at(-1)![3]([change("a", bytes)], 0);
    const { windowMs, writes } = live.report({ watch, nowMs: () => nowMs }, ALL_KEYS);
    return [windowMs, writes, watches.length];
  };
  assert.equal(String(at(0)), "500,0,1");
  assert.equal(String(at(9999)), "9999,1,1");
  assert.equal(String(at(10_000)), "10000,2,2");
  assert.equal(String(at(10_100, 2 ** 25)), "10100,3,2");
  assert.equal(String(at(15_000)), "10100,3,2");
  assert.equal(String(at(20_000)), "100,1,3");
  assert.equal(
    watches.map(([, from, { aborted }]) => `${from} ${aborted}`).join(),
    "0 true,0 true,0 false",
  );
  failure.reject(new Error("denied"));
  await settled();
  assert.throws(() => at(20_001), /denied/);
  assert.equal(watches.length, 4);
});
