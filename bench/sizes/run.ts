/** One run of `npm run bench -- sizes`: all rows for one size of value, on a fresh server. */
import { setTimeout as sleep } from "node:timers/promises";
import { startCluster } from "../cluster/members.ts";
import { costOf } from "../cores/table.ts";
import { startPerf } from "../perf.ts";
import {
  cpuSeconds,
  deviceWrittenBytes,
  dirtiedBytes,
  JIFFY_SECONDS,
  memoryOf,
  threadCpuUs,
} from "../proc.ts";
import { significant } from "../report.ts";
import type { StartOptions, Target } from "../servers.ts";
import { printSites, takeCounts, totalOf } from "./counts.ts";
import { type Driver, startDriver, type Step } from "./driver.ts";
import type { Figure, Sample } from "./table.ts";

const WATCHERS = 3;
/** Skein commits a change to its database within a second, and etcd within a tenth. */
const COMMIT_DELAY_MS = { skein: 1100, etcd: 200 };
/** A server is idle if it writes nothing and uses at most a jiffy of CPU time for this long. */
const IDLE_MS = 150;
/** The next row begins after this time, even if the server is still busy. */
const SETTLE_MS_MAX = 30_000;
/** The time that perf needs to attach to a process. */
const PERF_START_MS = 500;
const READING_STEPS: ReadonlySet<Step> = new Set(["list", "catch-up"]);

export interface RunOptions {
  readonly server: StartOptions;
  readonly members: number;
  /** The result of `buildDriver`. */
  readonly program: string;
  readonly valueBytes: number;
  readonly objects: number;
  /** The cycles of a compaction and updates after the rows. 0 also omits the defragmentation. */
  readonly cycles?: number;
  /** The beginning of the path of each row's profile. */
  readonly profilePrefix?: string | undefined;
  /** The number of call sites to print for each count. */
  readonly sites?: number;
}

/** Returns a function that gives the CPU time of a process since this call, in ms. */
function startCpuMeter(pid: number): () => { main: number; all: number } {
  const threadsBefore = threadCpuUs(pid);
  const secondsBefore = cpuSeconds(pid);
  return () => {
    const { main, all } = costOf(pid, threadsBefore, threadCpuUs(pid), 1000);
    // The time of the process has two rounded parts, but it includes threads that have ended.
    const leastMs = 1000 * (cpuSeconds(pid) - secondsBefore - 2 * JIFFY_SECONDS);
    return { main, all: Math.max(all, leastMs) };
  };
}

class SizeRun {
  readonly #samples: Sample[] = [];
  readonly #options: RunOptions;
  readonly #target: Target;
  readonly #driver: Driver;

  constructor(options: RunOptions, target: Target, driver: Driver) {
    this.#options = options;
    this.#target = target;
    this.#driver = driver;
  }

  /** Measures the rows up to the first update of each object. */
  async measureWrites(): Promise<Sample[]> {
    await this.#driver.run("warm-up");
    await this.#untilIdle();
    await this.#measureRow("create");
    await this.#measureDatabase("fresh");
    await this.#measureRow("update");
    this.#add("after the updates", { memory: memoryOf(this.#target.pids[0]!).anonMib });
    return this.#samples;
  }

  async measure(): Promise<Sample[]> {
    const { cycles = 0, members } = this.#options;
    await this.measureWrites();
    await this.#measureRow("list");
    await this.#measureRow("catch-up");
    await this.#measureRow("compact");
    await this.#measureRow("update", "update again");
    if (cycles > 0) await this.#measureSteadyState(cycles);
    if (members > 1) {
      const { before, during, seconds } = await this.#driver.run("compact-under-load");
      this.#add("without a compaction", { rate: before });
      this.#add("compact under load", { rate: during, keptRate: during / before, seconds });
    }
    if (cycles > 0) {
      await this.#driver.run("compact");
      await this.#measureRow("defragment");
      await this.#measureDatabase("defragmented");
    }
    return this.#samples;
  }

  async #measureSteadyState(cycles: number): Promise<void> {
    for (let cycle = 0; cycle < cycles; cycle += 1) {
      await this.#driver.run("compact");
      await this.#driver.run("update-unwatched");
    }
    await this.#untilCommitted();
    await this.#measureDatabase("under steady updates");
  }

  async #measureDatabase(row: string): Promise<void> {
    this.#add(row, { database: (await this.#driver.run("status")).dbSize / 1e6 });
  }

  async #measureRow(step: Step, row: string = step): Promise<void> {
    const { server, members, objects, valueBytes, profilePrefix, sites = 0 } = this.#options;
    const { pids } = this.#target;
    const profile = `${profilePrefix}-${row.replace(" ", "-")}.data`;
    await using perf = profilePrefix === undefined ? null : startPerf(pids[0]!, profile);
    if (perf !== null) await sleep(PERF_START_MS);
    const countsFile = server.env?.["SKEIN_BENCH_COUNTS"];
    if (countsFile !== undefined) takeCounts(countsFile);
    const meters = pids.map(startCpuMeter);
    const writtenBefore = deviceWrittenBytes(server.baseDir);
    const dirtiedBefore = this.#sum(dirtiedBytes);

    const { seconds, failures } = await this.#driver.run(step);
    const isWriting = !READING_STEPS.has(step);
    await (isWriting && step !== "defragment" ? this.#untilCommitted() : this.#untilIdle());

    const storedBytes = members * objects * valueBytes;
    const found: Partial<Record<Figure, number>> = {};
    const counts = countsFile === undefined ? undefined : takeCounts(countsFile);
    if (counts === undefined) {
      const times = meters.map((meter) => meter());
      found.cpu = times.reduce((sum, { all }) => sum + all, 0);
      if (server.name === "skein") found.main = times[0]!.main;
      found.seconds = seconds;
    } else {
      found.allocated = totalOf(counts.allocated) / storedBytes;
      found.copied = totalOf(counts.copied) / storedBytes;
      found.collections = totalOf(counts.collections);
    }
    if (isWriting) {
      found.written = (deviceWrittenBytes(server.baseDir) - writtenBefore) / storedBytes;
      found.dirtied = (this.#sum(dirtiedBytes) - dirtiedBefore) / storedBytes;
    }
    if (failures > 0) found.failures = failures;
    this.#add(row, found);
    if (counts !== undefined) printSites(counts, storedBytes, sites);
  }

  #add(row: string, figures: Partial<Record<Figure, number>>): void {
    const entries = Object.entries(figures) as [Figure, number][];
    for (const [figure, value] of entries) this.#samples.push({ figure, row, value });
    const texts = entries.map(([figure, value]) => `${figure} ${significant(value)}`);
    console.log(`  ${row.padEnd(22)}${texts.join("  ")}`);
  }

  #sum(figureOf: (pid: number) => number): number {
    return this.#target.pids.reduce((sum, pid) => sum + figureOf(pid), 0);
  }

  async #untilCommitted(): Promise<void> {
    await sleep(COMMIT_DELAY_MS[this.#target.name === "skein" ? "skein" : "etcd"]);
    await this.#untilIdle();
  }

  /** Waits for the work that a step has left behind, because that work belongs to its row. */
  async #untilIdle(): Promise<void> {
    for (let waitedMs = 0; waitedMs < SETTLE_MS_MAX; waitedMs += IDLE_MS) {
      const meters = this.#target.pids.map(startCpuMeter);
      const dirtiedBefore = this.#sum(dirtiedBytes);
      await sleep(IDLE_MS);
      const isCpuIdle = meters.every((meter) => meter().all <= 1000 * JIFFY_SECONDS);
      if (isCpuIdle && this.#sum(dirtiedBytes) === dirtiedBefore) return;
    }
    console.log("  The server is still busy, so the next row includes some earlier work.");
  }
}

/** Prints each row when it is measured. @throws Error if a server fails or answers wrongly. */
export function measureRun(options: RunOptions): Promise<Sample[]> {
  return withRun(options, (run) => run.measure());
}

/** The CPU time of all members for one update of each object. @throws Error if an update fails. */
export async function measureUpdateCpuMs(options: RunOptions): Promise<number> {
  const samples = await withRun(options, (run) => run.measureWrites());
  const updates = samples.filter(({ row }) => row === "update");
  if (updates.some(({ figure }) => figure === "failures")) throw new Error("updates have failed");
  return updates.find(({ figure }) => figure === "cpu")!.value;
}

async function withRun<T>(options: RunOptions, work: (run: SizeRun) => Promise<T>): Promise<T> {
  const target = await startCluster(options.server, options.members);
  try {
    using driver = startDriver(options.program, {
      addr: target.address,
      pods: options.objects,
      "value-bytes": options.valueBytes,
      watchers: WATCHERS,
      ...options.server.tls?.loadFlags,
    });
    return await work(new SizeRun(options, target, driver));
  } finally {
    await target.stop();
  }
}
