/**
 * One round of a comparison: starts and preloads all servers, then measures each row on each of
 * them.
 */
import { load } from "./loader.ts";
import type { LoadResult } from "./loader.ts";
import { median, memoryOf } from "./proc.ts";
import type { ServerName, StartOptions, Target } from "./servers.ts";
import { flagsFor, rowId } from "./workloads.ts";
import type { Row, Scale } from "./workloads.ts";

/** Unmeasured time before a later slice of a row, in which the last server finishes its commit. */
export const SLICE_WARMUP_SECONDS = 0.15;

/** The figures of one row on one server. */
export interface Sample {
  readonly throughput: number;
  readonly p50Us: number;
  readonly p99Us: number;
  readonly cpuUsPerOp: number;
  readonly rssMib: number;
  readonly clientCpuUsPerOp: number;
}

/** The results of one server in a round. */
export interface ServerRun {
  readonly server: ServerName;
  readonly samples: ReadonlyMap<string, Sample>;
  /**
   * Descriptions of runs that failed or got a wrong answer. Any of them makes the whole benchmark
   * fail.
   */
  readonly faults: readonly string[];
}

export interface RoundOptions {
  /** The servers in the order in which they start. Another one is measured first in each row. */
  readonly servers: readonly ServerName[];
  readonly start: (options: StartOptions) => Promise<Target>;
  readonly rows: readonly Row[];
  readonly scale: Scale;
  readonly baseDir: string;
  readonly seed: number;
  /** Is called with a description of each step as it begins, to show progress. */
  readonly onStep: (text: string) => void;
}

/**
 * Fills the server with `scale.keys` keys. @throws Error when the load generator could not verify
 * that they were written.
 */
export async function preload(server: Target, scale: Scale, seed: number): Promise<LoadResult> {
  const result = await load({
    addr: server.address,
    workload: "preload",
    keys: scale.keys,
    conns: 8,
    inflight: 4,
    "timeout-ms": 60_000,
    seconds: 120,
    seed,
  });
  if (!result.verified) throw new Error(`preload of ${server.name}: ${JSON.stringify(result)}`);
  return result;
}

function toSample(result: LoadResult, rssMib: number): Sample {
  return {
    throughput: result.throughput,
    p50Us: result.p50_us,
    p99Us: result.p99_us,
    cpuUsPerOp: result.cpu_us_per_op,
    rssMib,
    clientCpuUsPerOp: result.client_cpu_us_per_op,
  };
}

/** The median of each figure. */
export function medianSample(samples: readonly Sample[], round = (value: number) => value): Sample {
  const of = (name: keyof Sample) => round(median(samples.map((sample) => sample[name])));
  return {
    throughput: of("throughput"),
    p50Us: of("p50Us"),
    p99Us: of("p99Us"),
    cpuUsPerOp: of("cpuUsPerOp"),
    rssMib: of("rssMib"),
    clientCpuUsPerOp: of("clientCpuUsPerOp"),
  };
}

/**
 * One sample of slices that are equally long. Latencies are their medians; throughput and CPU time
 * are of all of them together, so that a stall in one counts.
 */
export function sampleOfSlices(slices: readonly Sample[]): Sample {
  const sum = (pick: (slice: Sample) => number) =>
    slices.reduce((all, each) => all + pick(each), 0);
  const calls = sum((slice) => slice.throughput);
  const cpuUsPerOp = sum((slice) => slice.cpuUsPerOp * slice.throughput) / calls;
  return { ...medianSample(slices), throughput: calls / slices.length, cpuUsPerOp };
}

/**
 * Describes what is wrong with a run, or returns undefined when it was verified and all calls
 * succeeded.
 */
export function faultOf(result: LoadResult): string | undefined {
  if (result.ok === 0) return `no success: ${JSON.stringify(result.errors)}`;
  if (!result.verified) return `not verified: ${JSON.stringify(result)}`;
  if (Object.keys(result.errors).length > 0) return `errors: ${JSON.stringify(result.errors)}`;
  return undefined;
}

/** Returns `result`. @throws Error when it has a fault; see `faultOf`. */
export function requireVerified(result: LoadResult): LoadResult {
  const fault = faultOf(result);
  if (fault !== undefined) throw new Error(`${result.workload}: ${fault}`);
  return result;
}

/** One server with its results during a round. */
class Lane {
  readonly name: ServerName;
  readonly samples = new Map<string, Sample>();
  readonly faults: string[] = [];
  readonly #options: RoundOptions;
  /** Samples of the row that is being measured. */
  readonly #slices: Sample[] = [];
  #server: Target | null = null;
  #inserted: LoadResult | undefined;

  constructor(name: ServerName, options: RoundOptions) {
    this.name = name;
    this.#options = options;
  }

  /** Starts and preloads the server. An error is recorded as a fault, not thrown. */
  async start(): Promise<void> {
    const { baseDir, scale, seed, onStep, start } = this.#options;
    onStep(`${this.name} start`);
    await this.#recordingFaults(async () => {
      this.#server = await start({ name: this.name, baseDir });
      onStep(`${this.name} preload of ${scale.keys} keys`);
      await preload(this.#server, scale, seed);
    });
  }

  async run(row: Row, at: number, slice: number): Promise<void> {
    if (slice === 0) this.#slices.length = 0;
    const server = this.#server;
    if (server === null || (row.needsStream && this.name === "etcd-3.4")) return;
    const needsInsert = row.workload === "query" || row.workload === "delete";
    if (needsInsert && this.#inserted === undefined) return;
    const { scale, seed, onStep } = this.#options;
    if (slice === 0) onStep(`${this.name} ${rowId(row)}`);
    const seconds = scale.seconds / row.slices;
    const warmupSeconds = slice === 0 ? scale.warmupSeconds : SLICE_WARMUP_SECONDS;
    await this.#recordingFaults(async () => {
      const own = flagsFor(row, { ...scale, seconds, warmupSeconds }, this.#inserted);
      const flags = { ...own, seed: seed * 1000 + slice * 100 + at + 1 };
      const result = await load({ ...flags, addr: server.address, pid: server.pids.join() });
      const rssMib = server.pids.reduce((sum, pid) => sum + memoryOf(pid).rssMib, 0);
      const fault = faultOf(result);
      if (fault !== undefined) this.faults.push(`${this.name} ${rowId(row)}: ${fault}`);
      else this.#slices.push(toSample(result, rssMib));
      if (this.#slices.length > 0) this.samples.set(rowId(row), sampleOfSlices(this.#slices));
      if (row.workload === "insert") this.#inserted = result;
    });
  }

  async stop(): Promise<void> {
    const server = this.#server;
    if (server === null) return;
    if (!server.alive()) this.faults.push(`${this.name} died`);
    await server.stop();
  }

  async #recordingFaults(work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (error) {
      const message = error instanceof Error ? error.message : String(error);
      this.faults.push(`${this.name}: ${message}`);
    }
  }
}

/**
 * Runs one round and returns the results of each server. The servers are measured row by row,
 * within seconds of each other, since the speed of a shared machine changes from minute to minute.
 * The servers that are not being measured are idle.
 */
export async function runRound(options: RoundOptions): Promise<ServerRun[]> {
  const lanes = options.servers.map((name) => new Lane(name, options));
  try {
    for (const lane of lanes) await lane.start();
    for (const [at, row] of options.rows.entries()) {
      for (let slice = 0; slice < row.slices; slice++) {
        const first = (at + slice) % lanes.length;
        const order = [...lanes.slice(first), ...lanes.slice(0, first)];
        for (const lane of order) await lane.run(row, at, slice);
      }
    }
  } finally {
    for (const lane of lanes) await lane.stop();
  }
  return lanes.map(({ name, samples, faults }) => ({ server: name, samples, faults }));
}
