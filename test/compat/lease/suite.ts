import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { Prng } from "../../../src/base/prng.ts";
import { skeinProgram, startServer } from "../ctl/servers.ts";
import type { RunningServer, ServerProgram } from "../ctl/servers.ts";
import { RawClient } from "../errors/raw-client.ts";
import { oraclePath } from "../oracles/oracles.ts";
import { endings, type Ending } from "./endings.ts";
import { CHOSEN, randomProgram, SCRIPTED } from "./programs.ts";
import { type StepResult, StepRunner, type Step } from "./steps.ts";

const SIZES = {
  ci: { programs: 20, steps: 100 },
  full: { programs: 400, steps: 200 },
} as const;
/** The shortest time to live that servers grant. */
const TTL_LEAST_S = 2;

/**
 * Sends the same calls about leases to etcd 3.7 and to Skein. Answers, errors and the keys
 * afterwards must be equal. Also lets leases expire in real time, and checks that they survive a
 * `kill -9`.
 */
export async function run({ seed, size }: LongOptions): Promise<LongResult> {
  const etcd = oraclePath("etcd", "3.7");
  if (etcd === undefined) throw new Error("etcd 3.7 is missing: npm run oracles");
  const oracle = { label: "etcd 3.7", command: etcd, prefix: ["--log-level=error"] };
  const found: (string | null)[] = [];
  // Up to the restarts, nothing that is compared depends on the disk.
  const start = (program: ServerProgram): Promise<RunningServer> =>
    startServer(program, ["--unsafe-no-fsync"]);
  const both = await Promise.all([start(oracle), start(skeinProgram())]);
  const clients = both.map(({ endpoint }) => new RawClient(endpoint));
  try {
    const [left, right] = clients.map((client) => new StepRunner(client)) as [
      StepRunner,
      StepRunner,
    ];
    for (const [name, steps] of Object.entries(SCRIPTED)) {
      found.push(named(name, await compare(steps, left, right)));
    }
    const { programs, steps } = SIZES[size];
    for (let program = 0; program < programs; program += 1) {
      const difference = await compare(randomProgram(new Prng(seed + program), steps), left, right);
      found.push(named(`random program ${seed + program}`, difference));
    }
    found.push(named("chosen ids", await compare(CHOSEN, left, right)));
    const ends = await Promise.all(both.map(({ endpoint }) => endings(endpoint)));
    found.push(named("endings", differenceOfEndings(ends[0]!, ends[1]!)));
  } finally {
    for (const client of clients) client.close();
    await Promise.all(both.map((server) => server.stop()));
  }
  found.push(named("restart", await restart(oracle, skeinProgram())));
  const failed = found.filter((difference) => difference !== null);
  for (const difference of failed) console.log(difference);
  return { passed: found.length - failed.length, failed: failed.length };
}

function named(name: string, difference: string | null): string | null {
  return difference === null ? null : `${name}: ${difference}`;
}

/**
 * Runs a program on both servers and returns the first difference, or null. `apartMs`: how much
 * earlier the time of existing leases may have started on one server.
 */
async function compare(
  steps: readonly Step[],
  left: StepRunner,
  right: StepRunner,
  apartMs = 0,
): Promise<string | null> {
  let mostApartMs = apartMs;
  /** Until then, the lease that was granted last has not expired. */
  let sureMs = Number.POSITIVE_INFINITY;
  for (const [at, step] of steps.entries()) {
    const startMs = performance.now();
    if (step.do === "grant") sureMs = startMs + 1000 * Math.max(TTL_LEAST_S, Number(step.ttl));
    const [etcd, skein] = await Promise.all([left.say(step), right.say(step)]);
    const endMs = performance.now();
    mostApartMs = Math.max(mostApartMs, endMs - startMs);
    // When the machine stood still for long, the lease may have expired on one server only.
    if (agree(etcd, skein, mostApartMs) || endMs >= sureMs) continue;
    const shown = JSON.stringify(step, (_, value: unknown) =>
      typeof value === "bigint" ? String(value) : value,
    );
    return `step ${at} ${shown}:\n  etcd  ${show(etcd)}\n  skein ${show(skein)}`;
  }
  return null;
}

/**
 * True when the texts are equal and the remaining times are close enough. Both are rounded to
 * seconds, and the servers may have started and answered up to `apartMs` apart.
 */
function agree(a: StepResult, b: StepResult, apartMs: number): boolean {
  if (a.text !== b.text || (a.remaining === null) !== (b.remaining === null)) return false;
  if (a.remaining === null || b.remaining === null) return true;
  return Math.abs(Number(a.remaining - b.remaining)) <= 1 + Math.floor((2 * apartMs) / 1000);
}

function show({ text, remaining }: StepResult): string {
  return remaining === null ? text : `${text} remaining ${remaining}`;
}

function differenceOfEndings(etcd: Ending, skein: Ending): string | null {
  const problem = etcd.problem ?? skein.problem;
  if (problem !== null) return problem;
  return etcd.left === skein.left ? null : `etcd has ${etcd.left}, skein ${skein.left}`;
}

/** Checks that leases and their keys survive a `kill -9`, with their full time. */
async function restart(...programs: ServerProgram[]): Promise<string | null> {
  const before: Step[] = [
    { do: "grant", id: 1n, ttl: 500n },
    { do: "grant", id: -(2n ** 63n), ttl: 100n },
    { do: "grant", id: 3n, ttl: 1000n },
    ...["a", "b", "c", "d"].map((key) => ({ do: "put", put: { key, lease: 1n } }) as const),
    { do: "put", put: { key: "b", lease: 0n } },
    { do: "put", put: { key: "c", lease: -(2n ** 63n) } },
    { do: "delete", key: "d", end: "" },
    { do: "revoke", id: 3n },
  ];
  const after: Step[] = [
    { do: "leases" },
    ...[1n, -(2n ** 63n), 3n].map((id) => ({ do: "timeToLive", id, keys: true }) as const),
    { do: "everything" },
    { do: "keepAlive", ids: [1n, 3n] },
    { do: "revoke", id: 1n },
    { do: "everything" },
    { do: "hash" },
  ];
  const dirs = programs.map(() => mkdtempSync(path.join(tmpdir(), "lease-")));
  const start = (): Promise<RunningServer[]> =>
    Promise.all(
      programs.map((program, at) => startServer(program, [], path.join(dirs[at]!, "data"))),
    );
  const play = async (steps: readonly Step[]) => {
    const startMs = performance.now();
    const servers = await start();
    const apartMs = performance.now() - startMs;
    const clients = servers.map(({ endpoint }) => new RawClient(endpoint));
    const [left, right] = clients.map((client) => new StepRunner(client)) as [
      StepRunner,
      StepRunner,
    ];
    const difference = await compare(steps, left, right, apartMs);
    for (const client of clients) client.close();
    await Promise.all(servers.map((server) => server.kill()));
    return difference;
  };
  try {
    return (await play(before)) ?? (await play(after));
  } finally {
    for (const dir of dirs) rmSync(dir, { recursive: true, force: true });
  }
}
