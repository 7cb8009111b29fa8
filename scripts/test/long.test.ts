import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { test } from "node:test";
import { invocationOf, RUNS } from "./long-runs.ts";
import { parseLongArgs } from "./long.ts";
import { planNightly } from "./nightly.ts";
import { GROUPS, SUITES } from "./suites.ts";

test("each suite is in exactly one group", () => {
  const used = Object.values(SUITES).map(({ group }) => group);
  assert.deepEqual(new Set(used), new Set(Object.keys(GROUPS)));
});

test("each run starts a module that exists, and no two runs are the same", () => {
  const commands = RUNS.map(({ name }) => {
    const [suite, ...options] = name.split(" ");
    const { module, args } = invocationOf(suite!, options);
    assert.ok(existsSync(new URL(`../../${module}`, import.meta.url)), module);
    return [module, ...args].join(" ");
  });
  assert.equal(new Set(commands).size, RUNS.length);
});

test("an option selects a variant, and reaches only the suite's own module", () => {
  const learners = invocationOf("cluster-sim", ["--to", "2", "--learners"]);
  assert.match(learners.module, /learner/);
  assert.deepEqual(learners.args, ["--to", "2"]);
  const cluster = invocationOf("differential", ["--members", "3"]);
  assert.deepEqual(cluster.args, ["--members", "3"]);
  assert.ok(cluster.hasIoThreads);
  assert.ok(!invocationOf("differential", ["--members", "31"]).hasIoThreads);
  assert.throws(() => invocationOf("cluster-sim", ["--learners", "--mutants"]), /other variants/);
});

test("a suite that must skip all of its scenarios fails", () => {
  const args = [`${import.meta.dirname}/long.ts`, "environments"];
  // Without a PATH, the suite finds no `unshare`.
  const env = { ...process.env, PATH: "/nonexistent" };
  const { status, stdout } = spawnSync(process.execPath, args, { env, encoding: "utf8" });
  assert.match(stdout, /no scenario ran.*namespaces\n\d+ skipped.*\n0 passed, 1 failed\n$/);
  assert.equal(status, 1);
});

test("the nightly workflow runs each suite and variant, or names what it lacks", () => {
  const { suites, leftOut } = planNightly(["root"]);
  assert.equal(suites.length + leftOut.length, RUNS.length);
  assert.ok(suites.includes("cluster-sim --mutants"));
  assert.ok(leftOut.includes("docker (needs root)"));
  assert.deepEqual(planNightly([]).leftOut, []);
});

test("test/README.md has every group, and recommends only suites that exist", () => {
  const page = readFileSync(new URL("../../test/README.md", import.meta.url), "utf8");
  for (const [title, proves] of Object.entries(GROUPS)) {
    assert.ok(page.includes(`| ${title} | ${proves} |`), title);
  }
  const advice = page.split("\n## ").find((section) => section.startsWith("What to run"))!;
  for (const row of advice.split("\n").filter((line) => line.startsWith("|"))) {
    const suitesCell = row.split("|")[2]!;
    for (const [, name] of suitesCell.matchAll(/`([^`]+)`/g))
      assert.ok(
        RUNS.some((run) => run.name === name),
        name,
      );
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
