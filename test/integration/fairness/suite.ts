import { mkdtempSync, rmSync } from "node:fs";
import os from "node:os";
import path from "node:path";
import { type Phase, runLatency } from "../../../bench/fairness.ts";
import { memoryOf } from "../../../bench/proc.ts";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { Client } from "../../../src/client/index.ts";
import { freePort, ServerProcess } from "../server-process.ts";
import {
  BUDGET_HEAP_MIB,
  COPIED_KEY,
  COPIED_VALUE_BYTES,
  exhaust,
  LARGE_KEY,
  LARGE_VALUE_BYTES,
  LIST_PREFIX,
  LONE_PARTS,
  type Part,
  PARTS,
} from "./budget.ts";

const SIZES = {
  ci: { keys: 100_000, revisions: 30_000, seconds: 2 },
  full: { keys: 1_000_000, revisions: 1_000_000, seconds: 30 },
} as const;
/** Enough keys for sorted lists with more than four million entries in one round. */
const LIST_KEYS = 20_000;
const PUTS_AT_ONCE = 64;
/** CI attacks one part of the budget in this many, chosen by the seed. */
const CI_STRIDE = 3;

/**
 * Checks that clients cannot harm others. Huge lists, clients that stop reading, and a compaction
 * must not delay small requests. Then clients use up each part of the memory budget in turn, on
 * real connections to a server with a small heap.
 *
 * At full size, the limits are for times by the clock, on a quiet machine. CI machines are shared:
 * there, times are only printed, and errors, wrong answers and memory growth fail the suite.
 */
export async function run({ seed, size, args }: LongOptions): Promise<LongResult> {
  const budget = args.includes("--latency-only") ? [] : await runBudget(size, seed);
  if (args.includes("--budget-only")) return count(budget);
  const phases = await runLatency({ server: "skein", ...SIZES[size], seed: (seed % 1000) + 1 });
  const broken = phases.map((phase) => (size === "ci" ? brokenAnywhere(phase) : phase.broken));
  for (const [at, problems] of broken.entries()) {
    if (problems.length > 0) {
      process.stdout.write(`${phases[at]!.name}: ${problems.join("; ")}\n`);
    }
  }
  return count([...budget, ...broken]);
}

function count(found: readonly (readonly string[])[]): LongResult {
  const failed = found.filter((problems) => problems.length > 0).length;
  return { passed: found.length - failed, failed };
}

/** The problems of a phase that do not depend on other work on the machine. */
function brokenAnywhere({ loop, broken, probe, others }: Phase): readonly string[] {
  // Growth and wrong answers. The other problems are about times by the clock.
  const found = broken.filter((problem) => !/^(?:loop|probe) /.test(problem));
  if (loop === undefined) found.push("no figures of the event loop");
  for (const { workload, errors } of [probe, ...others]) {
    for (const kind of Object.keys(errors)) {
      if (kind !== "unfinished") found.push(`${workload}: ${kind} ${errors[kind]}`);
    }
  }
  return found;
}

async function runBudget(
  size: LongOptions["size"],
  seed: number,
): Promise<readonly (readonly string[])[]> {
  process.stdout.write(`memory budget, heap limit ${BUDGET_HEAP_MIB} MiB\n`);
  const isChosen = (_: Part, at: number): boolean =>
    size === "full" || (at + seed) % CI_STRIDE === 0;
  const found = [...(await runOnOneServer(PARTS.filter(isChosen), size === "ci" ? 1 : 2))];
  for (const part of LONE_PARTS.filter(isChosen)) found.push(...(await runOnOneServer([part], 1)));
  return found;
}

/** Memory that one of `parts` does not release shows in the next. */
async function runOnOneServer(
  parts: readonly Part[],
  rounds: number,
): Promise<readonly (readonly string[])[]> {
  const dataDir = mkdtempSync(path.join(os.tmpdir(), "skein-budget-"));
  const port = await freePort();
  const heap = `--max-old-space-size=${BUDGET_HEAP_MIB}`;
  const server = await ServerProcess.start(dataDir, port, [], [heap]);
  const client = new Client({ endpoints: [server.endpoint], timeoutMs: 60_000 });
  const found: (readonly string[])[] = [];
  try {
    await fill(client);
    const target = { pid: server.pid, port, freshMib: memoryOf(server.pid).rssMib };
    for (let round = 0; round < rounds; round += 1) {
      for (const part of parts) found.push(await exhaust(part, target, client));
    }
  } finally {
    client.close();
    await server.end("SIGKILL");
    rmSync(dataDir, { recursive: true, force: true });
  }
  return found;
}

async function fill(client: Client): Promise<void> {
  await client.kv.put(COPIED_KEY, "x".repeat(COPIED_VALUE_BYTES));
  await client.kv.put(LARGE_KEY, "x".repeat(LARGE_VALUE_BYTES));
  for (let from = 0; from < LIST_KEYS; from += PUTS_AT_ONCE) {
    const places = Array.from({ length: PUTS_AT_ONCE }, (_, at) => from + at);
    await Promise.all(places.map((at) => client.kv.put(`${LIST_PREFIX}${at}`, "v".repeat(200))));
  }
}
