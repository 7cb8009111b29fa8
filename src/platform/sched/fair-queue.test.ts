import assert from "node:assert/strict";
import { test } from "node:test";
import { FairQueue } from "./fair-queue.ts";

/** Entries are numbered from 0. A client is written as "host connection". */
function rig(...first: string[]) {
  const queue = new FairQueue<number, number>();
  let count = 0;
  const add = (...clients: string[]): void => {
    for (const client of clients) queue.add(count, client.split(" "), count++);
  };
  add(...first);
  const drain = () => Array.from({ length: queue.size }, () => queue.takeLightest());
  return { queue, add, drain };
}

for (const [rule, clients, served, dropped] of [
  ["equal clients are served and dropped by age", "a 1,b 1,c 1", "012", "012"],
  ["light clients are served first and dropped last", "a 1,a 1,a 1,a 2,b 1", "43012", "01234"],
  ["a host gains nothing by more connections", "b 1,b 1,a 1,a 2,a 3", "01234", "23401"],
  ["connections of different hosts are counted apart", "a 1,a 2,b 1,b 1,b 1", "01234", "23401"],
] as const) {
  test(rule, () => {
    const { queue, drain } = rig(...clients.split(","));
    assert.equal(queue.heaviestFirst().join(""), dropped);
    assert.equal(drain().join(""), served);
  });
}

test("a deleted entry is neither served nor dropped", () => {
  const { queue, drain } = rig("a", "b");
  queue.delete(0);
  assert.deepEqual(drain(), [1]);
  assert.equal(queue.takeLightest(), undefined);
  assert.deepEqual(queue.heaviestFirst(), []);
});

test("served entries count against their client until the queue is empty", () => {
  const { queue, add, drain } = rig("a", "a");
  queue.takeLightest();
  add("b");
  assert.deepEqual(drain(), [2, 1]);
  add("a", "b");
  assert.deepEqual(drain(), [3, 4]);
});

test("above 32 entries, the newest entry of the lightest client goes first", () => {
  const { drain } = rig("b", "b", "b", "b", ...Array<string>(30).fill("a"));
  assert.deepEqual(drain().slice(0, 5), [3, 2, 0, 1, 4]);
});

test("a queue that is never empty forgets its counts beyond 16,384 clients", () => {
  const servedAfter = (clients: number): string | undefined => {
    const queue = new FairQueue<string, string>();
    for (const key of ["first", "second"]) queue.add(key, ["heavy"], "old");
    for (let at = 1; at < clients; at += 1) {
      queue.add("passing", [String(at)], "passing");
      queue.delete("passing");
    }
    for (const name of ["heavy", "light"]) queue.add(name, [name], name);
    return queue.takeLightest();
  };
  assert.equal(servedAfter(16_384), "light");
  assert.equal(servedAfter(16_385), "heavy");
});
