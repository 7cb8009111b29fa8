/**
 * Compares today's Skein with an earlier commit, such as that of the recorded figures. Other
 * programs on the machine slow Skein down more than etcd, for minutes at times; but they slow down
 * both of these servers alike.
 */
import { execFileSync } from "node:child_process";
import { mkdirSync, rmSync } from "node:fs";
import path from "node:path";
import { load, type LoadResult } from "./loader.ts";
import { median } from "./proc.ts";
import { faultOf, preload } from "./round.ts";
import { RECORDED_ROOT, RECORDED_SKEIN, startServer } from "./servers.ts";
import type { Server } from "./servers.ts";
import { flagsFor, rowId } from "./workloads.ts";
import type { Row, Scale } from "./workloads.ts";

const ROOT = path.join(import.meta.dirname, "..");
/** The parts of a commit that a server needs to start. */
const PARTS = ["src", "scripts", "package.json"];
/** Limit for the archive of these parts; all sources together are about 5 MB. */
const ARCHIVE_BYTES_MAX = 64 * 1024 * 1024;

export interface CommitComparisonOptions {
  readonly rows: readonly Row[];
  readonly seed: number;
  readonly baseDir: string;
  /** The warm-up is that of each row's first run. */
  readonly scale: Scale;
  /** How often each server is measured. */
  readonly pairs: number;
}

/** Figures of today's Skein divided by those of the earlier one: medians over all pairs. */
export interface Change {
  readonly row: string;
  readonly cpu: number;
  readonly throughput: number;
}

/**
 * How each row has changed since `commit`. Undefined when this clone's history does not contain the
 * commit. @throws Error when a server fails or answers wrongly.
 */
export async function compareCommits(
  commit: string,
  options: CommitComparisonOptions,
): Promise<readonly Change[] | undefined> {
  if (!checkOut(commit)) return undefined;
  const servers: Server[] = [];
  try {
    for (const name of ["skein", RECORDED_SKEIN] as const) {
      const server = await startServer({ name, baseDir: options.baseDir });
      servers.push(server);
      await preload(server, options.scale, options.seed);
    }
    const found: Change[] = [];
    for (const row of options.rows) found.push(await changeOf(row, servers, options));
    return found;
  } finally {
    await Promise.all(servers.map((server) => server.stop()));
    rmSync(RECORDED_ROOT, { recursive: true, force: true });
  }
}

/** Extracts `commit` into `RECORDED_ROOT`. False when this clone does not contain it. */
export function checkOut(commit: string): boolean {
  rmSync(RECORDED_ROOT, { recursive: true, force: true });
  try {
    const archive = execFileSync("git", ["archive", "--format=tar", commit, ...PARTS], {
      cwd: ROOT,
      maxBuffer: ARCHIVE_BYTES_MAX,
      stdio: "pipe",
    });
    mkdirSync(RECORDED_ROOT, { recursive: true });
    execFileSync("tar", ["-x", "-C", RECORDED_ROOT], { input: archive });
    return true;
  } catch {
    return false;
  }
}

/**
 * Measures both servers in turn and returns the median ratios of their figures. Disturbances
 * mostly last longer than a pair of runs, so they affect both.
 */
async function changeOf(
  row: Row,
  servers: readonly Server[],
  { scale, pairs, seed }: CommitComparisonOptions,
): Promise<Change> {
  const measure = async (server: Server, run: number) => {
    const warmup = run === 0 ? scale.warmupSeconds : 0;
    const timing = { warmup, seconds: scale.seconds };
    const flags = { ...flagsFor(row, scale, undefined), ...timing, seed: seed * 1000 + run };
    const result = await load({ ...flags, addr: server.address, pid: server.pid });
    const fault = faultOf(result);
    if (fault !== undefined) throw new Error(`${server.name} ${rowId(row)}: ${fault}`);
    return result;
  };
  const cpu: number[] = [];
  const throughput: number[] = [];
  for (let run = 0; run < pairs; run += 1) {
    const results = new Map<Server, LoadResult>();
    const order = run % 2 === 0 ? servers : servers.toReversed();
    for (const server of order) results.set(server, await measure(server, run));
    const now = results.get(servers[0]!)!;
    const before = results.get(servers[1]!)!;
    cpu.push(now.cpu_us_per_op / before.cpu_us_per_op);
    throughput.push(now.throughput / before.throughput);
  }
  return { row: rowId(row), cpu: median(cpu), throughput: median(throughput) };
}
