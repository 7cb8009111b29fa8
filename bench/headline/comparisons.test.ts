import assert from "node:assert/strict";
import { test } from "node:test";
import { tableOf } from "../everyday/table.ts";
import { markdownTable } from "../report.ts";
import { comparisonsOf, largestLosses, verdictOf } from "./comparisons.ts";

function lossesOf(page: string): string[] {
  return largestLosses(comparisonsOf(page)).map(
    ({ label, ratio }) => `${label} = ${verdictOf(ratio)}`,
  );
}

test("a topic shows its largest measured loss, and a cold delay with the warm one", () => {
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
  assert.deepEqual(lossesOf(page), ["3 members: delay, cold (warm: 1.2× worse) = 4.0× worse"]);
});

test("every size gives its medians, and large values have a topic of their own", () => {
  const page = `## Sizes of values
| skein ÷ etcd-3.7 | row | 9,000 × 256 B | 5,000 × 20 KB | 100 × 1 MB |
| --- | --- | --- | --- | --- |
| CPU of all threads, ms | create | 0.10 | 0.99 (0.20 to 9) | NaN |
|  | list | 2.00 | 1.50 | 3 |`;
  assert.deepEqual(lossesOf(page), [
    "Values of 256 B: CPU to list keys = 2.0× worse",
    "Values of 1 MB: CPU to list keys = 3.0× worse",
  ]);
});

test("a table that has lost a column is an error", () => {
  const page = "## Memory, 9 keys\n| when | factor |\n| --- | --- |\n| filled | 2 |";
  assert.throws(() => comparisonsOf(page), /no column "ratio"/);
});

test("an overloaded etcd gives no ratio", () => {
  const page = (isOverloaded: boolean) => {
    const row = { label: "List", unit: "s", members: "3", skein: 4, etcd: 2, isOverloaded };
    const [headings, ...lines] = tableOf([row], "etcd 3.7.4");
    return `## A large Kubernetes cluster\n${markdownTable(headings!, lines)}`;
  };
  assert.deepEqual(lossesOf(page(false)), ["Simulated Kubernetes: list = 2.0× worse"]);
  assert.deepEqual(lossesOf(page(true)), []);
});

test("times are compared across their units, and a win is not listed", () => {
  const page = (skein: string) => `## Slow disks
| situation | server | time |
| --- | --- | --- |
| Join | Skein | ${skein} |
| Join | etcd 3.7.4 | 500 ms |`;
  assert.deepEqual(lossesOf(page("1.5 s")), ["Join = 3.0× worse"]);
  assert.deepEqual(lossesOf(page("400 ms")), []);
});
