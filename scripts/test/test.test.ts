import assert from "node:assert/strict";
import { execFileSync as exec } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { needs } from "../../src/base/testing/needs.ts";
import { withTempDir } from "../../test/integration/program.ts";
import { countResults, type JobResult } from "./job.ts";
import { findTests, groupByProcess, isPropertyTest, QUICK_FILES } from "./test-files.ts";
import { runTestFiles } from "./test.ts";

const HANG_GUARD_MS = 60_000;
const ON_LINUX = { ...needs("/proc"), timeout: HANG_GUARD_MS };
const IMPORTS = `
  import assert from "node:assert/strict";
  import { execFileSync, spawn } from "node:child_process";
  import { test } from "node:test";`;

function run(sources: string | string[], timeoutMs = HANG_GUARD_MS): Promise<JobResult> {
  return withTempDir((dir) => {
    const files = [sources].flat().map((source, at) => {
      const file = path.join(dir, `sample-${at}.mjs`);
      writeFileSync(file, IMPORTS + source);
      return file;
    });
    return runTestFiles(files, timeoutMs);
  });
}

function counts(result: JobResult): readonly number[] {
  const { passed, failed } = countResults(result);
  return [passed, failed];
}

function isRunning(pid: string): boolean {
  try {
    return !readFileSync(`/proc/${pid}/stat`, "utf8").includes(") Z ");
  } catch {
    return false;
  }
}

test("a failed file with leftover children ends, and they are killed", ON_LINUX, async (t) => {
  const result = await run(`
    test("leaks", () => {
      for (const options of [{ detached: true }, { env: {} }]) {
        console.log("pid=" + spawn("sleep", ["600"], { ...options, stdio: "inherit" }).pid);
      }
      assert.fail("on purpose");
    });
    test("still runs", () => {});`);
  assert.equal(result.exitCode, 1);
  assert.deepEqual(counts(result), [1, 1]);
  assert.match(result.output, /on purpose/);
  const pids = result.output.match(/(?<=pid=)\d+/g) ?? [];
  assert.equal(pids.length, 2);
  while (pids.some(isRunning)) await sleep(10, undefined, { signal: t.signal });
});

test("a file that never yields is killed and fails", async () => {
  const result = await run(`test("spins", () => { for (;;); });`, 300);
  assert.equal(result.exitCode, null);
  assert.deepEqual(counts(result), [0, 1]);
});

test("a file fails when it exits early, or throws after its tests", async () => {
  assert.deepEqual(counts(await run(`test("exits", () => process.exit(0));`)), [0, 1]);
  const late = await run(`test("ends", () => void setTimeout(() => assert.fail("too late")));`);
  assert.equal(countResults(late).failed, 1);
  assert.match(late.output, /too late/);
});

test("files that share a process all count, and a failure names its file", async () => {
  const passes = `test("passes", () => {});`;
  const result = await run([passes, `test("fails", () => assert.fail());`, passes]);
  assert.deepEqual(counts(result), [2, 1]);
  assert.match(result.output, /failed test: fails \(.*sample-1\.mjs\)/);
  for (const broken of [`throw new Error("cannot load");`, "await new Promise(() => {});"]) {
    assert.notEqual(countResults(await run([passes, broken, passes])).failed, 0, broken);
  }
});

test("every test file is in exactly one process", () => {
  assert.deepEqual(groupByProcess(findTests([], true)).flat().sort(), findTests([".ts"]).sort());
});

test("the quick tier has all files beside the code, and each listed file", () => {
  const beside = findTests([], true).filter((file) => !file.startsWith("test/"));
  assert.deepEqual(findTests([]).sort(), [...beside, ...QUICK_FILES].sort());
});

test("only the quick tier leaves a test out, and a pipe gets a line for each area", () => {
  const env = { ...process.env, SKEIN_TEST_TIER: "quick" };
  const outputOf = (...flags: string[]): string => {
    const args = [`${import.meta.dirname}/test.ts`, "testing/tier.test.ts", ...flags];
    return exec(process.execPath, args, { env, encoding: "utf8" });
  };
  assert.match(
    outputOf("--quick"),
    /^ok +src\/base .*npm test -- --all\n.* 0 tests skipped, .*\n1 passed, 0 failed\n$/ms,
  );
  assert.match(outputOf("--all"), /\n2 passed, 0 failed\n$/);
});

test("the colour setting of a terminal does not reach a test's children", async () => {
  process.env["FORCE_COLOR"] = "1";
  const result = await run(`
    test("plain", () => {
      assert.equal(String(execFileSync(process.execPath, ["-p", "true"])).trim(), "true");
    });`);
  assert.deepEqual(counts(result), [1, 0]);
});

test("a property test is recognised by its name, or by its use of fast-check", () => {
  assert.ok(isPropertyTest("src/raft/quorum/quorum.property.test.ts"));
  assert.ok(isPropertyTest("src/base/crc32c.test.ts"));
  assert.ok(!isPropertyTest("scripts/test/test.test.ts"));
});
