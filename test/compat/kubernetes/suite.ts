// Kubernetes' storage tests, unchanged. Their embedded etcd is replaced by Skein.

import { mkdirSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { parseArgs } from "node:util";
import { runJob } from "../../../scripts/test/job.ts";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { SHAPE_OPTIONS } from "../cluster/cluster-shape.ts";
import { type ServerProgram, skeinProgram } from "../ctl/servers.ts";
import { missingOracle, oraclePath } from "../oracles/oracles.ts";
import { hostClusters } from "./cluster-host.ts";

/** Each package takes a few minutes on an idle machine. */
const TIMEOUT_MS = 30 * 60_000;
/** Enough to show a panic or the messages of a failed test. */
const SHOWN_CHARS = 5000;
const RELEASES = ["1.37", "1.38"];
const PACKAGES = ["etcd3.test", "cacher.test"] as const;
const LOG_DIR = path.join(import.meta.dirname, "../../../.cache/kubernetes-storage");

function proxyProgram(name: string): ServerProgram {
  if (name === "skein") return skeinProgram();
  if (name !== "etcd") throw new Error(`--proxy ${name}: use skein or etcd`);
  const command = oraclePath("etcd");
  if (command === undefined) throw new Error("etcd is missing: npm run oracles");
  return { label: "etcd", command, prefix: [] };
}

/**
 * `--release 1.38` runs the tests of only that release of Kubernetes.
 * `--only REGEX` selects tests as Go's `-run` does. Tests and their subtests are counted.
 * With `--members N` or `--shards N`, each test gets a cluster in memory instead of one process.
 * With `--proxy skein` or `--proxy etcd`, it reaches that cluster through this gRPC proxy.
 */
export async function run({ args }: LongOptions): Promise<LongResult> {
  const options = {
    ...SHAPE_OPTIONS,
    release: { type: "string", multiple: true },
    only: { type: "string" },
    proxy: { type: "string" },
  } as const;
  const { values } = parseArgs({ args: [...args], options });
  const shape = { members: Number(values.members ?? 1), shards: Number(values.shards ?? 0) };
  const proxy = values.proxy === undefined ? null : proxyProgram(values.proxy);
  const isOneProcess = shape.members === 1 && shape.shards === 0 && proxy === null;
  using host = isOneProcess ? null : await hostClusters(shape, proxy);
  const skein = skeinProgram();
  const env = { SERVER_COMMAND: JSON.stringify(host?.command ?? [skein.command, ...skein.prefix]) };
  const result = { passed: 0, failed: 0 };
  mkdirSync(LOG_DIR, { recursive: true });
  const runs = (values.release ?? RELEASES).flatMap((release) =>
    PACKAGES.map((test) => ({ release, test })),
  );
  for (const { release, test } of runs) {
    const name = `${release}-${test}`;
    const program = oraclePath(test, release);
    if (program === undefined) throw new Error(missingOracle(test, release));
    const command = [program, "-test.v", `-test.run=${values.only ?? ""}`];
    const { output } = await runJob({ command, cwd: tmpdir(), env, timeoutMs: TIMEOUT_MS });
    const logFile = path.join(LOG_DIR, `${name}.log`);
    writeFileSync(logFile, output);
    const passed = output.match(/^\s*--- PASS/gmu)?.length ?? 0;
    const failures = output.match(/^\s*--- FAIL.*/gmu) ?? [];
    console.log([`${name}: ${passed} passed`, ...failures].join("\n"));
    result.passed += passed;
    if (/^PASS$/mu.test(output)) continue;
    console.log(`${output.slice(-SHOWN_CHARS)}\nsee ${logFile}`);
    result.failed += Math.max(1, failures.length);
  }
  return result;
}
