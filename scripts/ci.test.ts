import assert from "node:assert/strict";
import { test } from "node:test";
import { runSteps, stepsOf } from "./ci.ts";
import { LONG_SUITES } from "./long-suites.ts";

test("only load-sensitive suites are retried, once, after all other steps", async () => {
  const runs: string[] = [];
  const results = await runSteps(["lease", "watch", "kill", "test"], 2, async (name) => {
    const failed = name === "lease" && runs.includes(name) ? 0 : 1;
    runs.push(name);
    return { name, passed: 1, failed, wallSeconds: 0, cpuSeconds: 0 };
  });
  assert.deepEqual(runs, ["test", "lease", "watch", "kill", "lease", "watch"]);
  const failures = results.filter(({ failed }) => failed > 0).map(({ name }) => name);
  assert.deepEqual(failures, ["test", "watch", "kill"]);
});

test("of two consecutive seeds, exactly one runs a suite that alternates", () => {
  const steps = [...stepsOf(7), ...stepsOf(8)];
  for (const [name, { inCi }] of Object.entries(LONG_SUITES)) {
    const runs = steps.filter((step) => step === name).length;
    assert.equal(runs, inCi === "alternate" ? 1 : 2 * Number(inCi), name);
  }
});
