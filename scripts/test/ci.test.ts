import assert from "node:assert/strict";
import { test } from "node:test";
import { runSteps, stepsOf } from "./ci.ts";
import { LONG_SUITES } from "./long-suites.ts";
import { noteFailure, wereAllTimeOuts } from "./time-outs.ts";

test("only load-sensitive suites that timed out are retried, once, at the end", async () => {
  const runs: string[] = [];
  const results = await runSteps(["lease", "watch", "kill", "ctl", "test"], 2, async (name) => {
    const failed = name === "lease" && runs.includes(name) ? 0 : 1;
    runs.push(name);
    return { name, passed: 1, failed, wallSeconds: 0, cpuSeconds: 0, hasTimedOut: name !== "ctl" };
  });
  assert.deepEqual(runs, ["test", "lease", "watch", "kill", "ctl", "lease", "watch"]);
  const failures = results.filter(({ failed }) => failed > 0).map(({ name }) => name);
  assert.deepEqual(failures, ["test", "watch", "kill", "ctl"]);
});

test("of two consecutive seeds, exactly one runs a suite that alternates", () => {
  const steps = [...stepsOf(7), ...stepsOf(8)];
  for (const [name, { inCi }] of Object.entries(LONG_SUITES)) {
    const runs = steps.filter((step) => step === name).length;
    assert.equal(runs, inCi === "alternate" ? 1 : 2 * Number(inCi), name);
  }
});

test("one wrong answer beside a time-out makes the failure final", () => {
  noteFailure(new Error("context deadline exceeded"));
  assert.ok(wereAllTimeOuts(1));
  noteFailure("wanted revision 4 with --command-timeout=5s, got 3");
  assert.ok(!wereAllTimeOuts(2));
});
