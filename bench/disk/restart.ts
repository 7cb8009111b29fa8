/**
 * `npm run bench -- restart`: how long a server takes from the start of its process until /health
 * says true. etcd 3.7 and Skein start on copies of one data directory.
 */
import { execFileSync } from "node:child_process";
import { cpSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { load } from "../loader.ts";
import { median, memoryOf } from "../proc.ts";
import { requireVerified } from "../round.ts";
import { isListening, type Server, type ServerName, spawnAlone } from "../servers.ts";
import type { DiskOptions, Figures } from "./figures.ts";

/** A server that is not healthy within this time has failed. */
const HEALTHY_MS = 600_000;
/** Skein's start may take at most this fraction of etcd's time. */
const RATIO_MAX = 1 / 4;
const POLL_MS = 20;
/** Time for a server to finish what it postponed at its start, ms. */
const SETTLE_MS = 1000;

/** The figures of one start. */
interface Start {
  readonly seconds: number;
  readonly rssMib: number;
}

/** True when the server at `address` listens, and its /health says true. */
export async function isHealthy(
  address: string,
  signal: AbortSignal | null = null,
): Promise<boolean> {
  if (!(await isListening(address))) return false;
  const response = await fetch(`http://${address}/health`, { signal });
  return (await response.text()).includes(`"health":"true"`);
}

/** Starts a server on `dataDir`, calls `use` once it is healthy, and stops it. */
export async function withServer(
  name: ServerName,
  dataDir: string,
  use: (server: Server) => Promise<unknown>,
  flags: readonly string[] = [],
): Promise<Start> {
  const sinceMs = performance.now();
  const server = await spawnAlone({ name, baseDir: path.dirname(dataDir), dataDir, flags });
  try {
    while (!(await isHealthy(server.address))) {
      const isOver = !server.alive() || performance.now() - sinceMs > HEALTHY_MS;
      if (isOver) throw new Error(`${name} did not become healthy`);
      await sleep(POLL_MS);
    }
    const seconds = (performance.now() - sinceMs) / 1000;
    const { rssMib } = memoryOf(server.pid);
    await use(server);
    return { seconds, rssMib };
  } finally {
    await server.stop();
  }
}

/** Measures a start, checks that the keys are served, and ends the server by `signal`. */
async function restart(
  name: ServerName,
  dataDir: string,
  keys: number,
  signal: "SIGTERM" | "SIGKILL",
): Promise<Start> {
  // Otherwise the figure would depend on how much of the files is in the page cache.
  const files = readdirSync(dataDir, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => path.join(entry.parentPath, entry.name));
  execFileSync("cat", files, { stdio: "ignore" });
  const start = await withServer(name, dataDir, async ({ address, pid }) => {
    requireVerified(await load({ addr: address, workload: "query", keys, count: 1000 }));
    await sleep(SETTLE_MS);
    if (signal === "SIGKILL") process.kill(pid, signal);
  });
  console.log(`${name}: ${start.seconds.toFixed(2)} s, ${start.rssMib.toFixed(0)} MiB; ${signal}`);
  return start;
}

function rowOf(after: string, ours: readonly Start[], theirs: readonly Start[]) {
  const cellsOf = (starts: readonly Start[]): string[] => [
    median(starts.map(({ seconds }) => seconds)).toFixed(2),
    median(starts.map(({ rssMib }) => rssMib)).toFixed(0),
  ];
  const ratio = median(ours.map(({ seconds }, round) => seconds / theirs[round]!.seconds));
  const cells = [after, ...cellsOf(ours), ...cellsOf(theirs), ratio.toFixed(2)];
  return { cells, isMet: ratio <= RATIO_MAX };
}

/** Measures both servers in turn. @throws Error when one fails or answers wrongly. */
export async function measureRestart({ keys, rounds, baseDir }: DiskOptions): Promise<Figures> {
  const base = mkdtempSync(path.join(baseDir, "skein-restart-"));
  const ours = path.join(base, "skein");
  const theirs = path.join(base, "etcd");
  try {
    const fill = { workload: "insert", keys, count: keys, inflight: 32, seconds: 1200 };
    await withServer("skein", ours, async ({ address }) => {
      requireVerified(await load({ addr: address, "timeout-ms": 60_000, ...fill }));
    });
    cpSync(ours, theirs, { recursive: true });
    // Otherwise the first start would have to wait until the copy is on the disk.
    execFileSync("sync");
    const starts: Record<"etcd" | "stop" | "kill", Start[]> = { etcd: [], stop: [], kill: [] };
    for (let round = 0; round < rounds; round++) {
      starts.etcd.push(await restart("etcd-3.7", theirs, keys, "SIGTERM"));
      starts.stop.push(await restart("skein", ours, keys, "SIGKILL"));
      starts.kill.push(await restart("skein", ours, keys, "SIGTERM"));
    }
    return {
      title: "Restart",
      about: `From the start of the process until it is healthy, on copies of a directory into which
Skein has put UUID keys one by one; the files are in the system's cache. etcd was always shut down
gracefully.`,
      headings: ["Skein after", "seconds", "RSS MiB", "etcd 3.7, s", "its RSS", "time ÷ etcd"],
      rows: [rowOf("a stop", starts.stop, starts.etcd), rowOf("kill -9", starts.kill, starts.etcd)],
    };
  } finally {
    rmSync(base, { recursive: true, force: true });
  }
}
