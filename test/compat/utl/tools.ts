import { execFile, spawnSync } from "node:child_process";
import path from "node:path";
import { setImmediate as nextIteration } from "node:timers/promises";
import { promisify } from "node:util";
import { toByteString } from "../../../src/base/text.ts";
import { realWorld } from "../../../src/cli/utl/program.ts";
import { runUtl } from "../../../src/cli/utl/run.ts";
import { oraclePath } from "../oracles/oracles.ts";

/** The server of this repository, for `startServer`. */
export const SKEIN = {
  label: "skein",
  command: process.execPath,
  prefix: [path.join(import.meta.dirname, "../../../scripts/start.cjs")],
};

/** The result of running a tool. */
export interface Outcome {
  readonly exitCode: number;
  readonly stdout: string;
  /** The error message, without log lines; "" when there is none. */
  readonly error: string;
}

/** A tool that takes longer than this hangs and is killed. */
const TIMEOUT_MS = 30_000;
/**
 * The disk and clock for `skeinutl` in this process. All runs share them, because the threads of a
 * disk last as long as the process.
 */
export const WORLD = { ...realWorld(), isTerminal: false };

/** Runs a tool with these arguments. */
export type Tool = (args: readonly string[]) => Promise<Outcome>;

/** The error message in the output on stderr, without the log lines before it. */
function errorIn(stderr: string): string {
  const at = stderr.search(/^Error: /m);
  return at < 0 ? "" : stderr.slice(at).trimEnd();
}

/**
 * Runs skeinutl in this process. Starting a process for each step would take most of the suite's
 * time.
 */
export function skeinutl(): Tool {
  return async (args) => {
    let stdout = "";
    let stderr = "";
    const captured = {
      ...WORLD,
      out: (text: string): void => void (stdout += text),
      err: (text: string): void => void (stderr += text),
    };
    const exitCode = await runUtl(args.map(toByteString), captured, "0.0.0");
    return { exitCode, stdout, error: errorIn(stderr) };
  };
}

/** The path of an oracle. @throws Error when it was not built. */
export function needProgram(name: "etcd" | "etcdctl" | "etcdutl" | "bbolt", version?: string) {
  const file = oraclePath(name, version);
  if (file === undefined) throw new Error(`${name} ${version ?? ""} is missing: npm run oracles`);
  return file;
}

/** Runs etcdutl 3.7. */
export function etcdutl(): Tool {
  const command = needProgram("etcdutl", "3.7");
  return async (args) => {
    // Or a hundred of these in a row would let the calls of other scenarios pass their deadlines.
    await nextIteration();
    const { status, stdout, stderr } = spawnSync(command, args, {
      encoding: "utf8",
      timeout: TIMEOUT_MS,
    });
    return { exitCode: status ?? -1, stdout, error: errorIn(stderr) };
  };
}

/** Runs `etcdctl snapshot save`, without blocking other work of the test. */
export async function saveSnapshot(version: string, endpoint: string, file: string): Promise<void> {
  const args = ["--endpoints", endpoint, "snapshot", "save", file];
  await promisify(execFile)(needProgram("etcdctl", version), args, { timeout: TIMEOUT_MS });
}

/** Runs bbolt's check on a file. @throws Error with its output when it finds a problem. */
export function bboltCheck(file: string): void {
  const { stdout, stderr } = spawnSync(needProgram("bbolt"), ["check", file], { encoding: "utf8" });
  if (stdout.trim() !== "OK") throw new Error(`bbolt check ${file}: ${stdout}${stderr}`);
}
