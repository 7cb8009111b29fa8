import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { LONG_SUITES } from "./long-suites.ts";
import { parseLongArgs } from "./long.ts";
import { SUITE_GROUPS } from "./suite-groups.ts";

test("each suite is in exactly one group", () => {
  const grouped = SUITE_GROUPS.flatMap(({ suites }) => suites);
  assert.deepEqual(grouped.sort(), Object.keys(LONG_SUITES).sort());
});

test("test/README.md has every group, and recommends only suites that exist", () => {
  const page = readFileSync(new URL("../../test/README.md", import.meta.url), "utf8");
  for (const { title, proves } of SUITE_GROUPS) {
    assert.ok(page.includes(`| ${title} | ${proves} |`), title);
  }
  const advice = page.split("\n## ").find((section) => section.startsWith("What to run"))!;
  for (const row of advice.split("\n").filter((line) => line.startsWith("|"))) {
    const suitesCell = row.split("|")[2]!;
    for (const [, name] of suitesCell.matchAll(/`([\w-]+)`/g))
      assert.ok(name! in LONG_SUITES, name);
  }
});

test("suite, seed, size and the rest are parsed", () => {
  assert.deepEqual(parseLongArgs(["kill", "--seed", "7", "--size=ci", "--rounds", "3"]), {
    suite: "kill",
    options: { seed: 7, size: "ci", args: ["--rounds", "3"] },
  });
});

test("without a seed one is drawn; the size is full", () => {
  const parsed = parseLongArgs(["kill"]);
  assert.ok("options" in parsed && Number.isInteger(parsed.options.seed));
  assert.equal(parsed.options.size, "full");
});

for (const [argv, message] of [
  [[], /which suite/],
  [["kill", "--seed", "x"], /--seed x: an integer/],
  [["kill", "--seed", "-1"], /an integer/],
  [["kill", "--seed"], /an integer/],
  [["kill", "--size", "big"], /ci or full/],
] as const) {
  test(`refused: ${argv.join(" ")}`, () => {
    const parsed = parseLongArgs(argv);
    assert.ok("error" in parsed);
    assert.match(parsed.error, message);
  });
}
