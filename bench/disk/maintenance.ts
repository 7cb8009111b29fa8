/**
 * `npm run bench -- maintenance`: how much longer puts take while the server sends a snapshot,
 * compacts or defragments, and how large the database file is after its keys were overwritten many
 * times.
 */
import { statSync } from "node:fs";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "../../src/client/index.ts";
import { pinTo, withCoresAwake } from "../pinning.ts";
import { load, type LoadFlags, type RunningLoad, startLoad } from "../loader.ts";
import { median } from "../proc.ts";
import { preload, requireVerified } from "../round.ts";
import { type Server, startServer } from "../servers.ts";
import type { DiskOptions, Figures } from "./figures.ts";

const MIB = 1024 * 1024;
/** The limit for the p99 during maintenance: this many times the quiet one, or so many ms more. */
const FACTOR_MAX = 3;
const MORE_MAX_MS = 1;
/** Puts per second. The latency of each counts from the moment it was due. */
const RATE = 8000;
const WARM_UP_MS = 500;
const QUIET_MS = 5000;
/** Work that takes longer has failed. */
const WORK_MS_MAX = 600_000;

/** Each kind of work, in the order of a round. */
const WORKS: Readonly<Record<string, (client: Client, server: Server) => Promise<unknown>>> = {
  nothing: () => sleep(QUIET_MS),
  // Read by the generator: a reader in Node would take a third of a core from the server.
  async snapshot(client, { address }) {
    const { dbSize } = await client.maintenance.status();
    const flags = { workload: "snapshot", conns: 1, shared: 1, "timeout-ms": WORK_MS_MAX };
    const { bytes_in: bytes } = requireVerified(await load({ addr: address, ...flags }));
    if (bytes < Number(dbSize)) throw new Error(`a snapshot of ${bytes} bytes, of ${dbSize}`);
  },
  async compaction(client) {
    const { header } = await client.kv.range("x");
    await client.kv.compact(header.revision, { physical: true });
  },
  defragmentation: (client) => client.maintenance.defragment(),
};

/** The figures of one piece of work. */
interface Done {
  readonly name: string;
  readonly p99Ms: number;
  readonly seconds: number;
  readonly fileMib: number;
}

class Maintenance {
  readonly #server: Server;
  readonly #keys: number;
  readonly #client: Client;
  #seed = 1;

  constructor(server: Server, keys: number) {
    this.#server = server;
    this.#keys = keys;
    this.#client = new Client({ endpoints: [server.address], timeoutMs: WORK_MS_MAX });
  }

  /** Measures puts from the beginning of the work to its end. */
  async beside(name: string): Promise<Done> {
    const puts = this.#put({ rate: RATE, warmup: WARM_UP_MS / 1000 });
    await sleep(WARM_UP_MS);
    const startMs = performance.now();
    await WORKS[name]!(this.#client, this.#server).finally(() => puts.child.kill("SIGUSR1"));
    const seconds = (performance.now() - startMs) / 1000;
    const p99Ms = requireVerified(await puts.result).p99_us / 1000;
    const { fileMib } = this;
    console.log(`${name}: ${seconds.toFixed(1)} s, p99 ${p99Ms.toFixed(2)} ms, ${fileMib} MiB`);
    return { name, p99Ms, seconds, fileMib };
  }

  /** Sends as many puts as there are keys, to random ones. */
  async churn(): Promise<void> {
    requireVerified(await this.#put({ count: this.#keys }).result);
  }

  get fileMib(): number {
    const file = path.join(this.#server.dataDir, "member", "snap", "db");
    return Math.round(statSync(file).size / MIB);
  }

  close(): void {
    this.#client.close();
  }

  #put(flags: LoadFlags): RunningLoad {
    this.#seed += 1;
    const target = { addr: this.#server.address, keys: this.#keys, seed: this.#seed };
    return startLoad({ ...target, workload: "put", seconds: WORK_MS_MAX / 1000, ...flags });
  }
}

function rowsOf(done: readonly Done[]): Figures["rows"] {
  const of = (name: string, figure: Exclude<keyof Done, "name">): number =>
    median(done.filter((each) => each.name === name).map((each) => each[figure]));
  const quietMs = of("nothing", "p99Ms");
  const limitMs = Math.max(quietMs * FACTOR_MAX, quietMs + MORE_MAX_MS);
  return Object.keys(WORKS).map((name) => {
    const p99Ms = of(name, "p99Ms");
    const work = [name, of(name, "seconds").toFixed(1), of(name, "fileMib").toFixed(0)];
    const cells = [...work, p99Ms.toFixed(2), (p99Ms / quietMs).toFixed(2)];
    return name === "nothing" ? { cells } : { cells, isMet: p99Ms <= limitMs };
  });
}

/** Runs all rounds on one server. @throws Error when a put or a piece of work fails. */
export async function measureMaintenance(options: DiskOptions): Promise<Figures> {
  return measureOn(await startServer({ name: "skein", baseDir: options.baseDir }), options);
}

/** As `measureMaintenance`, in a way that depends less on the host of a virtual machine. */
export async function measureMaintenancePinned(options: DiskOptions): Promise<Figures> {
  pinTo(1);
  const server = await startServer({ name: "skein", baseDir: options.baseDir, core: 0 });
  const figures = await withCoresAwake(() => measureOn(server, options));
  const about = `The server has one core, its clients another, and both cores are kept busy.
This raises the baseline p99, which makes the ratios easier to meet. ${figures.about}`;
  return { ...figures, title: "Puts during maintenance on one core", about };
}

async function measureOn(server: Server, { keys, rounds }: DiskOptions): Promise<Figures> {
  const maintenance = new Maintenance(server, keys);
  try {
    await preload(server, { keys, seconds: 0, warmupSeconds: 0 }, 1);
    const sizes = [maintenance.fileMib];
    const done: Done[] = [];
    for (let round = 0; round < rounds; round++) {
      await maintenance.churn();
      for (const name of Object.keys(WORKS)) done.push(await maintenance.beside(name));
      sizes.push(maintenance.fileMib);
    }
    return {
      title: "Puts during maintenance",
      about: `Each round sends as many puts as there are keys. Then ${RATE} puts a second run
during each maintenance operation.
Database size at the start and after each round (including puts since the compaction began):
${sizes.join(", ")} MiB.`,
      headings: ["work", "seconds", "file after it, MiB", "put p99 ms", "÷ quiet"],
      rows: rowsOf(done),
    };
  } finally {
    maintenance.close();
    await server.stop();
  }
}
