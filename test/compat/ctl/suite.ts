import { spawn } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { Client } from "../../../src/client/index.ts";
import { variantsFor } from "../../sample.ts";
import { message } from "../errors/proto-writer.ts";
import { frame, RawClient } from "../errors/raw-client.ts";
import { DEBIAN_VERSION, oraclePath } from "../oracles/oracles.ts";
import { runHere } from "./in-process.ts";
import { playScenes, SCENE_TITLES } from "./live.ts";
import type { Tool } from "./live.ts";
import { normalise } from "./normalise.ts";
import type { Identity, Outcome } from "./normalise.ts";
import { MEASUREMENTS, script } from "./script.ts";
import type { Step } from "./step.ts";
import { skeinProgram, startServer } from "./servers.ts";
import type { RunningServer, ServerProgram } from "./servers.ts";

/** Number of scripts that run at the same time: as many as CI has cores. */
const PLAYS_AT_ONCE = 2;

/** Runs tasks in the order in which they come, `count` at a time. */
class Lanes {
  #free: number;
  readonly #waiting: (() => void)[] = [];

  constructor(count: number) {
    this.#free = count;
  }

  async run<T>(task: () => Promise<T>): Promise<T> {
    if (this.#free > 0) this.#free -= 1;
    else await new Promise<void>((resolve) => this.#waiting.push(resolve));
    try {
      return await task();
    } finally {
      const next = this.#waiting.shift();
      if (next === undefined) this.#free += 1;
      else next();
    }
  }
}

const ALARM = "/etcdserverpb.Maintenance/Alarm";
const ACTIVATE = 1;
/** Commands that start programs or wait for signals. They need a process of their own. */
const LONG_LIVED: ReadonlySet<string> = new Set(["watch", "lock", "elect", "make-mirror"]);
/**
 * Every fifth command of skeinctl runs as a process, as users start it; the others run in this one,
 * which is ten times as fast.
 */
const PROCESS_EVERY = 5;
/** A command that takes longer than this hangs and is killed. */
const STEP_TIMEOUT_MS = 120_000;
/** Number of random reads in addition to the written script. */
const RANDOM_STEPS = { ci: 20, full: 200 } as const;
/** Number of differences that are printed for one comparison. */
const SHOWN_MAX = 40;

/** Runs skeinctl from this clone. */
export function skeinctl(): Tool {
  const main = path.join(import.meta.dirname, "../../../src/cli/ctl/main.ts");
  return { label: "skeinctl", command: process.execPath, prefix: [main] };
}

/** Runs step number `at` of a script. */
export function runTool(tool: Tool, step: Step, identity: Identity, at: number): Promise<Outcome> {
  const { endpoint, directory } = identity;
  const endpoints = step.ownEndpoints === true ? [] : [`--endpoints=${endpoint}`];
  const filled = (arg: string): string =>
    arg
      .replace("DIRECTORY", directory)
      .replace("ENDPOINT", endpoint)
      .replace("MEMBER", identity.memberId.toString(16))
      .replace("ADDED", identity.addedId?.toString(16) ?? "");
  const own = [...endpoints, ...step.args.map(filled)];
  const isHere = tool.partner !== undefined && at % PROCESS_EVERY !== 0;
  if (isHere && !step.args.some((arg) => LONG_LIVED.has(arg))) return runHere(step, own);
  const args = [...tool.prefix, ...own];
  const { ETCDCTL_API: _api, ...rest } = process.env;
  // Without ETCDCTL_API: etcdctl 3.4 uses version 3 by default, and 3.7 would print a warning.
  const env = { ...rest, ...step.env };
  return new Promise((resolve) => {
    const child = spawn(tool.command, args, { env, stdio: "pipe" });
    const out: Buffer[] = [];
    const err: Buffer[] = [];
    const timer = setTimeout(() => child.kill("SIGKILL"), STEP_TIMEOUT_MS);
    child.stdout.on("data", (chunk: Buffer) => out.push(chunk));
    child.stderr.on("data", (chunk: Buffer) => err.push(chunk));
    child.stdin.on("error", () => {});
    child.stdin.end(step.stdin ?? "");
    child.on("close", (code) => {
      clearTimeout(timer);
      const stdout = Buffer.concat(out);
      const stderr = Buffer.concat(err);
      resolve({ exitCode: code ?? -1, stdout, stderr });
    });
  });
}

/** The ids and addresses of a server, for `normalise`. */
export async function identityOf(server: RunningServer, directory: string): Promise<Identity> {
  const client = new Client({ endpoints: [server.endpoint], timeoutMs: STEP_TIMEOUT_MS });
  try {
    const { header, members } = await client.cluster.memberList();
    const { memberId, clusterId } = header;
    const peer = members.find(({ id }) => id === memberId)?.peerURLs[0] ?? "no peer";
    const addedId = members.find(({ id }) => id !== memberId)?.id ?? memberId;
    return { endpoint: server.endpoint, peer, memberId, clusterId, directory, addedId };
  } finally {
    client.close();
  }
}

async function raiseAlarm(server: RunningServer, memberId: bigint, kind: number): Promise<void> {
  const client = new RawClient(server.endpoint);
  const body = frame(message([1, ACTIVATE], [2, memberId], [3, kind]));
  const { code, message: text } = await client.call({ path: ALARM, body });
  client.close();
  if (code !== 0) throw new Error(`${server.label} does not raise an alarm: ${text}`);
}

/** Runs `steps`, the live scenes and `last` on a fresh server. Returns the normalised outputs. */
async function play(
  tool: Tool,
  program: ServerProgram,
  steps: readonly Step[],
  last: readonly Step[],
): Promise<readonly string[]> {
  const server = await startServer(program);
  const directory = mkdtempSync(path.join(tmpdir(), "skein-ctl-"));
  try {
    let identity = await identityOf(server, directory);
    const answers: string[] = [];
    for (const [at, step] of steps.entries()) {
      if (step.raise !== undefined) await raiseAlarm(server, identity.memberId, step.raise);
      const outcome = await runTool(tool, step, identity, at);
      if (step.args.includes("--learner")) identity = await identityOf(server, directory);
      answers.push(normalise(step, outcome, identity));
    }
    answers.push(...(await playScenes(identity, tool)));
    for (const step of last)
      answers.push(normalise(step, await runTool(tool, step, identity, 0), identity));
    return answers;
  } finally {
    await server.stop();
    rmSync(directory, { recursive: true, force: true });
  }
}

/**
 * Compares the outputs of two runs and prints the differences. @returns how many steps are equal
 * and how many are not.
 */
function compare(
  title: string,
  steps: readonly Step[],
  wanted: readonly string[],
  got: readonly string[],
): LongResult {
  const differing = steps.flatMap((_, at) => (wanted[at] === got[at] ? [] : [at]));
  console.log(`${title}: ${steps.length - differing.length} of ${steps.length} equal`);
  for (const at of differing.slice(0, SHOWN_MAX)) {
    const { args, stdin } = steps[at] as Step;
    const input = stdin === undefined ? "" : `  stdin ${JSON.stringify(stdin)}`;
    console.log(`  #${at} ${JSON.stringify(args)}${input}`);
    console.log(`    wanted ${JSON.stringify(wanted[at])}`);
    console.log(`    got    ${JSON.stringify(got[at])}`);
  }
  return { passed: steps.length - differing.length, failed: differing.length };
}

/** Two combinations of tool and server whose outputs must be equal. */
interface Match {
  readonly wanted: readonly [Tool, ServerProgram];
  readonly got: readonly [Tool, ServerProgram];
}

function matches(etcd: ServerProgram, skein: ServerProgram | null): readonly Match[] {
  const new37 = oraclePath("etcdctl", "3.7");
  const old34 = oraclePath("etcdctl", DEBIAN_VERSION);
  if (new37 === undefined) throw new Error("etcdctl 3.7 is missing: npm run oracles");
  const etcdctl: Tool = { label: "etcdctl 3.7", command: new37, prefix: [] };
  const own: Tool = { ...skeinctl(), partner: etcdctl };
  const list: Match[] = [{ wanted: [etcdctl, etcd], got: [own, etcd] }];
  if (skein === null) return list;
  list.push({ wanted: [etcdctl, etcd], got: [etcdctl, skein] });
  list.push({ wanted: [etcdctl, etcd], got: [own, skein] });
  if (old34 !== undefined) {
    const debian: Tool = { label: "etcdctl 3.4", command: old34, prefix: [] };
    list.push({ wanted: [debian, etcd], got: [debian, skein] });
  }
  return list;
}

/**
 * Runs one script of commands with etcdctl 3.7, etcdctl 3.4 and skeinctl, against etcd 3.7 and
 * against Skein, and compares outputs and exit codes. `--only etcd` leaves out Skein's server. The
 * seed determines the random part of the script and, at CI size, the one comparison that runs.
 */
export async function run(options: LongOptions): Promise<LongResult> {
  const etcdPath = oraclePath("etcd", "3.7");
  if (etcdPath === undefined) throw new Error("etcd 3.7 is missing: npm run oracles");
  const etcd = { label: "etcd 3.7", command: etcdPath, prefix: [] };
  const withoutSkein = options.args.includes("etcd");
  const steps = script(options.seed, RANDOM_STEPS[options.size]);
  const last = options.size === "full" ? MEASUREMENTS : [];
  const titles = [...steps, ...SCENE_TITLES.map((title): Step => ({ args: [title] })), ...last];
  const played = new Map<string, Promise<readonly string[]>>();
  const lanes = new Lanes(PLAYS_AT_ONCE);
  const answers = async ([tool, program]: readonly [Tool, ServerProgram]) => {
    const key = `${tool.label} against ${program.label}`;
    const known = played.get(key) ?? lanes.run(() => play(tool, program, steps, last));
    played.set(key, known);
    return { key, known: await known };
  };
  const list = variantsFor(matches(etcd, withoutSkein ? null : skeinProgram()), options);
  // Starts all runs, two at a time. Errors are reported below, where the results are awaited.
  for (const pair of list.flatMap(({ wanted, got }) => [wanted, got]))
    answers(pair).catch(() => {});
  let passed = 0;
  let failed = 0;
  for (const { wanted, got } of list) {
    try {
      const left = await answers(wanted);
      const right = await answers(got);
      const result = compare(`${left.key} = ${right.key}`, titles, left.known, right.known);
      passed += result.passed;
      failed += result.failed;
    } catch (error) {
      console.log(String(error));
      failed++;
    }
  }
  return { passed, failed };
}
