// Starts etcd and Skein in the same unusual environments. Each run has its own user, mount, network
// and PID namespaces, so it cannot change the machine or leave a process behind.

import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { parseArgs } from "node:util";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { oraclePath } from "../oracles/oracles.ts";
import { SCENARIOS } from "./scenarios.ts";

const UNSHARE = ["--map-root-user", "--mount", "--net", "--pid", "--mount-proc", "--kill-child"];
/** Ends a run that hangs. No scenario asserts a duration. */
const HANG_MS = 300_000;
/** CI runs one scenario in this many, chosen by the seed. */
const CI_STRIDE = 3;

/** Runs the scenarios; `--only REGEX` selects some by name. */
export function run({ seed, size, args }: LongOptions): Promise<LongResult> {
  const { only } = parseArgs({ args: [...args], options: { only: { type: "string" } } }).values;
  const names = Object.keys(SCENARIOS).filter((name, at) =>
    only === undefined ? size === "full" || (at + seed) % CI_STRIDE === 0 : RegExp(only).test(name),
  );
  if (spawnSync("unshare", [...UNSHARE, "ip", "link", "set", "lo", "up"]).status !== 0) {
    console.log("skipped: the suite needs unshare, ip and permission to create namespaces");
    return Promise.resolve({ passed: 0, failed: 0, uncounted: names.length });
  }
  const etcd = oraclePath("etcd");
  if (etcd === undefined) throw new Error("etcd is missing; run `npm run oracles`");
  const results = names.flatMap((name) => [runOne(name, etcd), runOne(name, "skein")]);
  const passed = results.filter(Boolean).length;
  return Promise.resolve({ passed, failed: results.length - passed });
}

function runOne(name: string, server: string): boolean {
  const cwd = mkdtempSync(path.join(tmpdir(), "hosts-"));
  const command = [process.execPath, path.join(import.meta.dirname, "scenarios.ts"), name, server];
  const { status, stderr } = spawnSync("unshare", [...UNSHARE, ...command], {
    cwd,
    encoding: "utf8",
    timeout: HANG_MS,
    killSignal: "SIGKILL",
    maxBuffer: Infinity,
  });
  rmSync(cwd, { recursive: true });
  console.log(`${status === 0 ? "ok" : "FAILED"} ${path.basename(server)}: ${name}`);
  if (status !== 0) console.log(stderr.split("\n").slice(-30).join("\n"));
  return status === 0;
}
