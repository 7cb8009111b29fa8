// Kubernetes' storage tests, unchanged. Their embedded etcd is replaced by a process of Skein.

import { tmpdir } from "node:os";
import { parseArgs } from "node:util";
import { runJob } from "../../../scripts/test/job.ts";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { skeinProgram } from "../ctl/servers.ts";
import { oraclePath } from "../oracles/oracles.ts";

/** Each package takes a few minutes on an idle machine. */
const TIMEOUT_MS = 30 * 60_000;
/** Enough to show a panic or the messages of a failed test. */
const SHOWN_CHARS = 5000;

/** `--only REGEX` selects tests as Go's `-run` does. Tests and their subtests are counted. */
export async function run({ args }: LongOptions): Promise<LongResult> {
  const { values } = parseArgs({ args: [...args], options: { only: { type: "string" } } });
  const skein = skeinProgram();
  const env = { SERVER_COMMAND: JSON.stringify([skein.command, ...skein.prefix]) };
  const result = { passed: 0, failed: 0 };
  for (const name of ["etcd3.test", "cacher.test"] as const) {
    const program = oraclePath(name);
    if (program === undefined) throw new Error(`${name} is missing: npm run oracles -- kubernetes`);
    const command = [program, "-test.v", `-test.run=${values.only ?? ""}`];
    const { output } = await runJob({ command, cwd: tmpdir(), env, timeoutMs: TIMEOUT_MS });
    const passed = output.match(/^\s*--- PASS/gmu)?.length ?? 0;
    const failures = output.match(/^\s*--- FAIL.*/gmu) ?? [];
    console.log([`${name}: ${passed} passed`, ...failures].join("\n"));
    result.passed += passed;
    if (/^PASS$/mu.test(output)) continue;
    console.log(output.slice(-SHOWN_CHARS));
    result.failed += Math.max(1, failures.length);
  }
  return result;
}
