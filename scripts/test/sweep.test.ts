import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { cpSync, existsSync } from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { ROOT, withTempDir } from "../../test/integration/program.ts";
import { failureLine } from "../../test/sim/seeds/suite.ts";
import type { JobResult } from "./job.ts";
import {
  failuresOf,
  isKnown,
  type KeptSeed,
  PROPERTIES,
  readSeeds,
  SEEDS_FILE,
} from "./kept-seeds.ts";
import { SUITES } from "./suites.ts";
import { sweep } from "./sweep.ts";
import { isFileInCi } from "./skipped-in-ci.ts";
import { findTests } from "./test-files.ts";

const STUCK = failureLine(7, { wrong: "liveness", atMs: 1500, message: "no leader in term 3" });
const SUMMARY = "a-sim: 9 seeds from 1, 5 s: kill 3";
const SEVEN = { run: "a-sim --from 7 --to 8", symptom: "liveness: no leader in term 3" };
const SAMPLE = "a-sim --seed 1 --size ci";

function jobOf(exitCode: number | null, lines: string[], wallSeconds = 10): JobResult {
  return { exitCode, output: `${lines.join("\n")}\n`, wallSeconds, cpuSeconds: 0 };
}

const ONE_FAILURE = jobOf(4, [STUCK, SUMMARY, "8 passed, 1 failed"]);

test("each kept seed has a suite and a reason, and each fixed one a directed test in CI", () => {
  const testFiles = findTests([], true);
  for (const kept of readSeeds(ROOT)) {
    const where = `${kept.run} in ${SEEDS_FILE}`;
    const suite = kept.run.split(" ")[0]!;
    assert.ok(suite === PROPERTIES || suite in SUITES, `${where} names no suite`);
    assert.ok(kept.symptom, `${where} needs a symptom`);
    assert.ok(kept.reason, `${where} needs a reason`);
    if (kept.state === "open") continue;
    assert.equal(kept.state, "fixed", where);
    assert.ok(kept.test && existsSync(path.join(ROOT, kept.test)), `${where} needs a test`);
    const isRun = testFiles.includes(kept.test) && isFileInCi(kept.test);
    assert.ok(isRun, `CI does not run ${kept.test}: move the test to a file that it runs`);
  }
});

test("a failed seed hides no other failure of its sample", () => {
  assert.deepEqual(failuresOf("a-sim", 1, ONE_FAILURE), [SEVEN]);
  for (const [symptom, exitCode, ...end] of [
    ["FAILED: never happened: kill", 4, SUMMARY, "8 passed, 2 failed"],
    ["Error: worker: 1", 1, "0 passed, 1 failed"],
    ["killed at the time limit of 9 s", null],
  ] as const) {
    const job = jobOf(exitCode, [STUCK, symptom, ...end]);
    assert.deepEqual(failuresOf("a-sim", 1, job), [SEVEN, { run: SAMPLE, symptom }]);
  }
  const silent = failuresOf("a-sim", 1, jobOf(0, []));
  assert.deepEqual(silent, [{ run: SAMPLE, symptom: "exit code 0" }]);
});

test("a failure is known only as a single open seed with its symptom and a reason", () => {
  const open: KeptSeed = { ...SEVEN, symptom: "liveness: no leader", state: "open", reason: "Why" };
  assert.ok(isKnown(SEVEN, [open]));
  assert.ok(!isKnown(SEVEN, [{ ...open, state: "fixed" }]));
  assert.ok(!isKnown(SEVEN, [{ ...open, reason: "" }]));
  assert.ok(!isKnown({ ...SEVEN, run: "a-sim --from 8 --to 9" }, [open]));
  assert.ok(!isKnown({ ...SEVEN, symptom: "answer: a write is lost" }, [open]));
  assert.ok(!isKnown({ ...SEVEN, run: SAMPLE }, [{ ...open, run: SAMPLE }]));
});

test("a sweep shares its time among the suites, and adds a failure to the list", (t) =>
  withTempDir(async (root) => {
    t.mock.method(console, "log", () => {});
    cpSync(path.join(ROOT, SEEDS_FILE), path.join(root, SEEDS_FILE));
    const runs: string[] = [];
    const suites = ["slow", "a-sim", "fast"];
    const found = await sweep({ root, suites, minutes: 1.5 }, async (run) => {
      runs.push(run);
      if (run.startsWith("a-sim")) return ONE_FAILURE;
      return jobOf(0, ["1 passed, 0 failed"], run.startsWith("slow") ? 25 : 10);
    });
    assert.equal(runs.map((run) => run.split(" ")[0]).join(), "slow,a-sim,fast,fast,fast,slow");
    assert.ok(new Set(runs).size > suites.length, "the seeds change");
    assert.deepEqual(found, [SEVEN]);
    const added = { ...SEVEN, state: "open", reason: "" };
    assert.deepEqual(readSeeds(root), [...readSeeds(ROOT), added]);
  }));

test("without the oracles, a sweep that needs them refuses to start", () =>
  withTempDir(async (empty) => {
    const args = ["scripts/test/sweep.ts", "--minutes", "0.001", "raft-sim", "crash"];
    const env = { ...process.env, SKEIN_ORACLES: empty };
    const { status, stderr } = spawnSync(process.execPath, args, { cwd: ROOT, env });
    assert.match(String(stderr), /needed for: crash\n.*npm run oracles/);
    assert.equal(status, 2);
  }));
