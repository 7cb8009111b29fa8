import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import path from "node:path";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { needs } from "../../src/base/testing/needs.ts";
import { runSteps, stepsOf, timeoutMsOf } from "./ci.ts";
import { RUNS } from "./long-runs.ts";
import { EXIT_TIMED_OUT, exitCodeOf } from "./long.ts";
import { SKIPPED_FILES, SKIPPED_RUNS } from "./skipped-in-ci.ts";
import { findTests } from "./test-files.ts";

test("only a listed suite that has timed out is repeated, once, and counted", async () => {
  const runs: string[] = [];
  const results = await runSteps(
    ["test", "h2spec", "console", "kill", "abuse"],
    2,
    async (name) => {
      runs.push(name);
      const hasTimedOut = name !== "console";
      return { name, passed: 1, failed: 1, wallSeconds: 0, cpuSeconds: 0, hasTimedOut, repeats: 0 };
    },
  );
  assert.deepEqual(runs, ["test", "abuse", "h2spec", "console", "kill", "h2spec"]);
  assert.ok(results.every(({ name, repeats }) => repeats === Number(name === "h2spec")));
  assert.equal(results.filter(({ failed }) => failed > 0).length, 5);
});

test("only simulations run beside the tests, and nothing runs beside abuse", async () => {
  const log: string[] = [];
  const names = ["test", "kill", "crash", "abuse", "raft-sim"];
  const results = await runSteps(names, 2, async (name, isLowPriority) => {
    log.push(isLowPriority ? `+low ${name}` : `+${name}`);
    await setImmediate();
    log.push(`-${name}`);
    const times = { wallSeconds: 0, cpuSeconds: 0 };
    return { name, passed: 1, failed: 0, ...times, hasTimedOut: false, repeats: 0 };
  });
  assert.equal(
    log.join(),
    "+test,+low crash,-test,-crash,+abuse,-abuse,+kill,+raft-sim,-kill,-raft-sim",
  );
  assert.deepEqual(results.map(({ name }) => name).sort(), names.toSorted());
});

test("a simulation that the tests have starved still has its whole time afterwards", () => {
  const leftMs = timeoutMsOf("cluster-sim", true) - timeoutMsOf("test", false);
  assert.ok(leftMs >= timeoutMsOf("cluster-sim", false));
});

test("every run has the checks once, and their failure counts", async () => {
  for (const names of [stepsOf([]), ["check"]]) {
    const results = await runSteps(names, 2, async (name) => {
      const failed = Number(name === "check");
      return {
        name,
        passed: 1,
        failed,
        wallSeconds: 0,
        cpuSeconds: 0,
        hasTimedOut: false,
        repeats: 0,
      };
    });
    assert.equal(results.filter(({ failed }) => failed > 0).length, 1);
  }
});

test("everything that CI skips exists", () => {
  const known = [...findTests([], true), ...RUNS.map(({ name }) => name)];
  for (const name of Object.keys({ ...SKIPPED_FILES, ...SKIPPED_RUNS })) {
    assert.ok(known.includes(name), name);
  }
});

test("CI runs each of its suites, and the fixed seeds but not the open ones", () => {
  const steps = stepsOf([
    { run: "kill --seed 7", state: "fixed", symptom: "", reason: "" },
    { run: "kill --seed 8", state: "open", symptom: "", reason: "" },
  ]);
  for (const name of ["handover", "migration", "old-etcd", "disk-error-sim"]) {
    assert.ok(steps.includes(name), name);
  }
  assert.ok(!steps.includes("soak"));
  assert.ok(!steps.includes("cluster-sim --mutants"));
  assert.ok(steps.includes("kill --seed 7"));
  assert.ok(!steps.includes("kill --seed 8"));
});

test("one wrong answer beside a time-out makes the failure final", () => {
  assert.equal(exitCodeOf({ passed: 1, failed: 1, timedOut: 1 }), EXIT_TIMED_OUT);
  assert.equal(exitCodeOf({ passed: 1, failed: 2, timedOut: 1 }), 1);
  assert.equal(exitCodeOf({ passed: 1, failed: 0, timedOut: 0 }), 0);
});

test("without CI, .ci/run only prints how to install what it lacks", needs("Linux's tools"), () => {
  // The script finds no program on this PATH, so a faulty one could not install anything either.
  const { status, stdout } = spawnSync("/bin/bash", [".ci/run"], {
    cwd: path.join(import.meta.dirname, "..", ".."),
    env: { PATH: "/nonexistent" },
    encoding: "utf8",
  });
  assert.match(stdout, /^ {2}sudo apt-get install --no-install-recommends etcd-server .* maven$/m);
  assert.match(stdout, /\n0 passed, 1 failed\n$/);
  assert.equal(status, 1);
});
