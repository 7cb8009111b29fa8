/** `npm run bench -- large`: a database that is several times larger than the memory limit. */
import { execFileSync } from "node:child_process";
import { mkdtempSync, readdirSync, rmSync, statSync } from "node:fs";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "../../src/client/index.ts";
import { load, startLoad } from "../loader.ts";
import { memoryOf } from "../proc.ts";
import { requireVerified } from "../round.ts";
import type { Server } from "../servers.ts";
import type { DiskOptions, Figures } from "./figures.ts";
import { withServer } from "./restart.ts";

const FLAGS = ["--memory-limit=2GiB", "--quota-backend-bytes=32GiB"];
const VALUE_BYTES = 4096;
/** The pods of the largest cluster that Kubernetes supports. */
const LISTED_KEYS_MAX = 150_000;
/** Puts per second. The latency of each counts from the moment it was due. */
const RATE = 1000;
const WARM_UP_SECONDS = 3;
const QUIET_MS = 10_000;
/** A load that takes longer has failed. */
const LOAD_SECONDS_MAX = 1800;

/** Drops the files below `dir` from the system's cache. */
function evict(dir: string): void {
  execFileSync("sync");
  for (const entry of readdirSync(dir, { recursive: true, withFileTypes: true })) {
    const args = [`if=${path.join(entry.parentPath, entry.name)}`, "iflag=nocache", "count=0"];
    if (entry.isFile()) execFileSync("dd", args, { stdio: "ignore" });
  }
}

/** The p99 of puts during `work` in ms, and the seconds that it takes. */
async function putsDuring({ address }: Server, work: () => Promise<unknown>) {
  const timing = { rate: RATE, warmup: WARM_UP_SECONDS, seconds: LOAD_SECONDS_MAX };
  const puts = startLoad({ addr: address, workload: "put", keys: 10_000, ...timing });
  await sleep(WARM_UP_SECONDS * 1000);
  const startMs = performance.now();
  await work().finally(() => puts.child.kill("SIGUSR1"));
  const seconds = (performance.now() - startMs) / 1000;
  return { seconds, p99Ms: requireVerified(await puts.result).p99_us / 1000 };
}

async function list({ address }: Server, count: number): Promise<void> {
  using client = new Client({ endpoints: [address], timeoutMs: LOAD_SECONDS_MAX * 1000 });
  let listed = 0;
  for await (const { kvs } of client.kv.rangeStream("uuid/", { prefix: true, limit: count })) {
    listed += kvs.length;
  }
  if (listed !== count) throw new Error(`listed ${listed} keys of ${count}`);
}

/** Measures Skein alone, once. @throws Error when it fails or answers wrongly. */
export async function measureLarge({ keys, rounds, baseDir }: DiskOptions): Promise<Figures> {
  if (rounds !== 1) throw new Error("large takes minutes: add --rounds 1");
  const base = mkdtempSync(path.join(baseDir, "skein-large-"));
  const [dataDir, listed] = [path.join(base, "data"), Math.min(keys, LISTED_KEYS_MAX)];
  const figures: Record<string, number> = {};
  const fill = async ({ address }: Server): Promise<void> => {
    const size = { keys, count: keys, value: VALUE_BYTES, inflight: 32 };
    const limits = { "timeout-ms": 60_000, seconds: LOAD_SECONDS_MAX };
    requireVerified(await load({ addr: address, workload: "insert", ...size, ...limits }));
  };
  const listAndKill = async (server: Server): Promise<void> => {
    figures["put p99, ms"] = (await putsDuring(server, () => sleep(QUIET_MS))).p99Ms;
    evict(path.join(dataDir, "member", "snap"));
    const { p99Ms, seconds } = await putsDuring(server, () => list(server, listed));
    figures["put p99 during the cold list, ms"] = p99Ms;
    figures["the cold list, s"] = seconds;
    figures["peak memory, MiB"] = memoryOf(server.pid).peakMib;
    process.kill(server.pid, "SIGKILL");
  };
  const coldStart = async (use: (server: Server) => Promise<void>): Promise<number> => {
    evict(dataDir);
    return (await withServer("skein", dataDir, use, FLAGS)).seconds;
  };
  try {
    await withServer("skein", dataDir, fill, FLAGS);
    figures["database, GiB"] = statSync(path.join(dataDir, "member/snap/db")).size / 2 ** 30;
    figures["restart after a stop, s"] = await coldStart(listAndKill);
    figures["restart after kill -9, s"] = await coldStart(async () => {});
  } finally {
    rmSync(base, { recursive: true, force: true });
  }
  return {
    title: "A large database",
    about: `One member with \`${FLAGS[0]}\` and values of 4 KiB, written in random order.
Its files are dropped from the system's cache before each restart, and before one RangeStream of
${listed} keys, beside which ${RATE} puts a second run. etcd was not measured.`,
    headings: ["figure", "Skein"],
    rows: Object.entries(figures).map(([name, value]) => ({ cells: [name, value.toFixed(1)] })),
  };
}
