/** `npm run bench -- memory`: the resident memory of Skein and of etcd with the same keys. */
import { load, type LoadFlags } from "../loader.ts";
import { memoryOf } from "../proc.ts";
import { preload, requireVerified } from "../round.ts";
import { type ServerName, startServer } from "../servers.ts";
import { type DiskOptions, type Figures, mediansOfBoth } from "./figures.ts";

/** With a million keys Skein may use at most this fraction of etcd's memory, and this many MiB. */
const RATIO_MAX = 1 / 2;
const RSS_MIB_MAX = 400;
/** Loads after the filling. Together they fill all caches. */
const LOADS: Readonly<Record<string, LoadFlags>> = {
  gets: { workload: "range", seconds: 3 },
  lists: { workload: "list", limit: 1000, conns: 8, inflight: 1, seconds: 3 },
  "50,000 puts": { workload: "put", count: 50_000, seconds: 60 },
};

/** Returns the RSS in MiB after the filling, after each load, and at its highest. */
async function measure(name: ServerName, { keys, baseDir }: DiskOptions): Promise<number[]> {
  const server = await startServer({ name, baseDir });
  try {
    await preload(server, { keys, seconds: 0, warmupSeconds: 0 }, 1);
    const found = [memoryOf(server.pid).rssMib];
    for (const flags of Object.values(LOADS)) {
      requireVerified(await load({ addr: server.address, keys, ...flags }));
      found.push(memoryOf(server.pid).rssMib);
    }
    found.push(memoryOf(server.pid).peakMib);
    console.log(`${name}: ${found.map((mib) => mib.toFixed(0)).join(", ")} MiB`);
    return found;
  } finally {
    await server.stop();
  }
}

/** Measures both servers in turn. @throws Error when one fails or answers wrongly. */
export async function measureMemory(options: DiskOptions): Promise<Figures> {
  const medians = await mediansOfBoth(options, measure);
  const moments = ["filled", ...Object.keys(LOADS).map((name) => `after ${name}`), "at most"];
  return {
    title: "Memory",
    about: `RSS of a new server that is filled and then used, with no pause in between.`,
    headings: ["when", "Skein, MiB", "etcd 3.7, MiB", "ratio"],
    rows: moments.map((moment, at) => {
      const { skein, etcd } = medians[at]!;
      return {
        cells: [moment, skein.toFixed(0), etcd.toFixed(0), (skein / etcd).toFixed(2)],
        isMet: skein <= Math.min(RSS_MIB_MAX, etcd * RATIO_MAX),
      };
    }),
  };
}
