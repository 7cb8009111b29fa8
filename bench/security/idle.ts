/** Compares the start time and the idle memory of a default server with an earlier commit. */
import { mkdtempSync, rmSync } from "node:fs";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { DiskOptions, Figures } from "../disk/figures.ts";
import { withServer } from "../disk/restart.ts";
import { median, memoryOf } from "../proc.ts";
import { checkOut } from "../recorded.ts";
import { RECORDED_ROOT, RECORDED_SKEIN, type ServerName } from "../servers.ts";

/** Time for a server to finish what it postponed at its start. */
const SETTLE_MS = 2000;
const FIGURES = ["start, ms", "idle RSS, MiB", "anonymous part, MiB"];

async function measureStart(name: ServerName, dir: string): Promise<readonly number[]> {
  const memory: number[] = [];
  const { seconds } = await withServer(name, path.join(dir, name), async ({ pid }) => {
    await sleep(SETTLE_MS);
    const { rssMib, anonMib } = memoryOf(pid);
    memory.push(rssMib, anonMib);
  });
  return [seconds * 1000, ...memory];
}

/** Starts both versions alternately. @throws Error when the clone does not contain `commit`. */
export async function measureIdle(commit: string, options: DiskOptions): Promise<Figures> {
  if (!checkOut(commit)) throw new Error(`--against ${commit}: no such commit in this clone`);
  const dir = mkdtempSync(path.join(options.baseDir, "skein-idle-"));
  const now: (readonly number[])[] = [];
  const before: (readonly number[])[] = [];
  try {
    for (let round = 0; round <= options.rounds; round++) {
      now.push(await measureStart("skein", dir));
      before.push(await measureStart(RECORDED_SKEIN, dir));
    }
  } finally {
    for (const each of [dir, RECORDED_ROOT]) rmSync(each, { recursive: true, force: true });
  }
  const rows = FIGURES.map((figure, at) => {
    // The first start creates the data directory and fills the compile cache, so it is left out.
    const of = (starts: typeof now) => median(starts.slice(1).map((start) => start[at]!));
    const ratio = of(now) / of(before);
    return { cells: [figure, of(now).toFixed(1), of(before).toFixed(1), ratio.toFixed(2)] };
  });
  return {
    title: "The cost of unused features",
    about: "A restart without keys, TLS, authentication or gateway requests, until it is healthy.",
    headings: ["figure", "now", commit, "ratio"],
    rows,
  };
}
