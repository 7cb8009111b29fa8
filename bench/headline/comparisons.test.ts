import assert from "node:assert/strict";
import { test } from "node:test";
import { comparisonsOf, extremesOf, verdictOf } from "./comparisons.ts";

function barsOf(page: string): string[] {
  return extremesOf(comparisonsOf(page)).map(
    ({ label, ratio }) => `${label} = ${verdictOf(ratio)}`,
  );
}

test("a topic shows its best and its worst measurement, and a cold delay with the warm one", () => {
  const page = `## Everyday load
| figure | members | ratio |
| --- | --- | --- |
| Delay, cold, ms | 3 | 4.00 |
| Delay, warm, ms | 1 | 0.50 |
| Delay, warm, ms | 3 | 1.20 |
## Replacing a member, 9 keys
| figure | skein | etcd-3.7 |
| --- | --- | --- |
| put p99, ms | 100 | 2,000 |
## On eight cores, calculated
| figure | members | ratio |
| --- | --- | --- |
| Delay, ms | 3 | 17 |`;
  assert.deepEqual(barsOf(page), [
    "Replacing a member: put p99 = 20× better",
    "3 members: delay, cold (warm: 1.2× worse) = 4.0× worse",
  ]);
});

test("every size gives its medians, and large values have a topic of their own", () => {
  const page = `## Sizes of values
| skein ÷ etcd-3.7 | row | 9,000 × 256 B | 5,000 × 20 KB | 100 × 1 MB |
| --- | --- | --- | --- | --- |
| CPU of all threads, ms | create | 0.10 | 0.99 (0.20 to 9) | NaN |
|  | list | 0.10 | 1.50 | 3 |`;
  assert.deepEqual(barsOf(page), [
    "Values of 256 B: CPU to create keys = 10× better",
    "Values of 256 B: CPU to list keys = 10× better",
    "Values of 20 KB: CPU to create keys = the same",
    "Values of 1 MB: CPU to list keys = 3.0× worse",
  ]);
});

test("a table that has lost a column is an error", () => {
  const page = "## Memory, 9 keys\n| when | factor |\n| --- | --- |\n| filled | 2 |";
  assert.throws(() => comparisonsOf(page), /no column "ratio"/);
});

test("a tiny ratio is not rounded, and a delay says if etcd's requests failed", () => {
  const page = (failures: number) => `## A large Kubernetes cluster
| figure | Skein | etcd 3.7.4 | ratio |
| --- | --- | --- | --- |
| Write, ms | 10 | 3,000 | 0.00 |
| Failed and repeated, requests | 0 | ${failures} | |`;
  assert.deepEqual(barsOf(page(0)), ["Simulated Kubernetes: write = 300× better"]);
  assert.deepEqual(barsOf(page(5)), [
    "Simulated Kubernetes: write (etcd overloaded) = 300× better",
  ]);
});
