/**
 * JuiceFS's tests of its metadata engine, on three members. They do not link JuiceFS's usage
 * reporting, and connect only to the members. They fail on any server if a new hour begins during
 * `testTrash`, because JuiceFS then starts another trash directory.
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { rmSync } from "node:fs";
import path from "node:path";
import type { LongResult } from "../../../scripts/test/long.ts";
import { missingOracle, oraclePath } from "../oracles/oracles.ts";
import { Harness } from "../programs/harness.ts";
import { compareWithEtcd, type Outcomes, type Server } from "./control.ts";

/** The file system's operations, and the transactions below them. */
const TESTS = "^(TestEtcdClient|TestEtcd)$";

async function runOn(server: Server): Promise<Outcomes> {
  const program = oraclePath("meta.test") ?? assert.fail(missingOracle("meta.test"));
  const harness = new Harness(server, path.dirname(program));
  let output: string;
  try {
    const addresses = (await harness.startCluster()).join();
    // JuiceFS parses the list as one URL, which Go accepts by default only for an older go.mod.
    const env = { HOME: harness.dir, ETCD_ADDR: addresses, GODEBUG: "urlstrictcolons=0" };
    const args = ["-test.v", `-test.run=${TESTS}`, "-test.timeout=20m"];
    output = await new Promise<string>((resolve) => {
      const options = { cwd: harness.dir, env, maxBuffer: Infinity };
      execFile(program, args, options, (_, stdout, stderr) => resolve(stdout + stderr));
    });
    harness.write("tests.log", output);
    await harness.verifyCluster();
  } finally {
    await harness.stop();
  }
  if (/^PASS$/mu.test(output)) rmSync(harness.dir, { recursive: true });
  else console.log(`the logs of ${server} are in ${harness.dir}`);
  const results = output.matchAll(/^ *--- (PASS|FAIL): (\S+)/gmu);
  return new Map(results.map(([, verdict, name]) => [name!, verdict === "PASS"]));
}

/** Needs `npm run oracles -- juicefs`. */
export function run(): Promise<LongResult> {
  return compareWithEtcd(runOn);
}
