/** Runs the scenarios of `../oracles/robustness` against this checkout. See README.md. */
import { execFileSync } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import path from "node:path";
import { parseArgs } from "node:util";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { outcomeOf } from "./results.ts";
import { listTests, Sandbox } from "./sandbox.ts";

const ROOT = path.join(import.meta.dirname, "../../..");
const LOG_DIR = path.join(ROOT, ".cache/robustness");
/** The fault and the validation may take a minute each. A watch that misses events never ends. */
const TIMEOUT_MS = 180_000;

/** Runs one scenario at a time, for the sake of the request rate. A failure is never retried. */
export async function run({ args }: LongOptions): Promise<LongResult> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      only: { type: "string", default: "" },
      etcd: { type: "boolean" },
      shards: { type: "string" },
    },
  });
  const build = [path.join(ROOT, "scripts/test/oracles.ts"), "robustness"];
  execFileSync(process.execPath, build, { stdio: "inherit" });
  const all = listTests(["robustness"]);
  const tests = all.filter((test) => new RegExp(values.only).test(test));
  if (tests.length === 0) throw new Error(`--only matches none of ${all.join(", ")}`);
  mkdirSync(LOG_DIR, { recursive: true });
  const sandbox = new Sandbox(
    values.etcd ? "etcd" : "skein",
    values.shards && `--shards=${values.shards}`,
  );
  try {
    let passed = 0;
    for (const test of tests) if (await passes(sandbox, test)) passed += 1;
    return { passed, failed: tests.length - passed };
  } finally {
    sandbox.close();
  }
}

async function passes(sandbox: Sandbox, test: string): Promise<boolean> {
  const { output, wallSeconds } = await sandbox.run(test, TIMEOUT_MS);
  const logFile = path.join(LOG_DIR, `${path.basename(test)}.log`);
  writeFileSync(logFile, output);
  const outcome = outcomeOf(output);
  console.log(`${outcome} ${test} (${wallSeconds.toFixed(1)} s)`);
  for (const [, line] of output.matchAll(/(?:driver|isolation|sharded)_test\.go:\d+: (.*)/g))
    console.log(`  ${line}`);
  if (outcome !== "passed") console.log(`  see ${logFile}`);
  return outcome === "passed";
}
