import assert from "node:assert/strict";
import { test } from "node:test";
import { checkFigures } from "./figures.ts";
import { parseProject } from "./project.ts";

const RESULTS = "# Results\n\n## Light load\n\n| 0.82 | 72,252 |\n\n## Restart\n\n| 0.14 |\n";
const LINK = "[results](../../bench/RESULTS.md#light-load)";

const CASES: readonly (readonly [what: string, page: string, faultyLines: number[]])[] = [
  ["a recorded figure with its link", `0.82 times etcd's CPU at p99.\nSee ${LINK}.`, []],
  ["a figure that is not recorded", `Title\n\nup to 25,000 (${LINK})`, [3]],
  ["a part of a recorded figure", `0.8 (${LINK})`, [1]],
  ["a figure of another section", `0.14 (${LINK})`, [1]],
  ["a recorded figure in a table", `${LINK}:\n\n| puts a second |\n| 72,252 |`, []],
  ["another figure in a table", `${LINK}:\n\n| a |\n| 25,000 |`, [1]],
  ["an unrelated number in the next row", `| 0.82 ${LINK} |\n| 256 MiB |`, []],
  ["a comparison without a number", "It [uses more CPU and memory](a.md)\nthan etcd.", [1]],
  ["a ratio in words", "two to three times the memory", [1]],
  ["a percentage without a link", "18 % less CPU", [1]],
  ["a rate with a link to no section", "9 puts a second ([a](RESULTS.md))", [1]],
  ["a ratio in Chinese", "内存是 etcd 的 1.87 倍", [1]],
  ["the output of a command", "```text\n9 puts a second\n```", []],
];

for (const [what, page, faultyLines] of CASES) {
  test(`${what} is ${faultyLines.length === 0 ? "accepted" : "refused"}`, () => {
    const files = { "bench/RESULTS.md": RESULTS, "docs/guides/a.md": page };
    const findings = checkFigures(parseProject(new Map(Object.entries(files))));
    assert.deepEqual(
      findings.map(({ line }) => line),
      faultyLines,
    );
  });
}
