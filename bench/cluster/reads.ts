/** `npm run bench -- reads`: how the capacity for linearizable gets grows with learners. */
import { parseArgs } from "node:util";
import { chooseDir } from "../compare.ts";
import { load } from "../loader.ts";
import { buildPackage } from "../package.ts";
import { exactCpuMs, median } from "../proc.ts";
import { markdownTable, originOf, significant, writeSection } from "../report.ts";
import { requireVerified } from "../round.ts";
import { type StartOptions, untilHealthy } from "../servers.ts";
import { addLearner, startCluster } from "./members.ts";

const VOTERS = 3;
const SIZES = [VOTERS, 5, 9];
const KEYS = 10_000;
const RUNS = 3;
/** The load on each member. */
const SHAPE = { conns: 16, inflight: 8, count: 150_000 };

/** The CPU time of the busiest member in µs, divided by the gets of the whole cluster. */
async function busiestUsPerGet(addr: string, pids: readonly number[]): Promise<number> {
  const count = SHAPE.count * pids.length;
  const shape = { ...SHAPE, conns: SHAPE.conns * pids.length, count };
  const before = pids.map(exactCpuMs);
  requireVerified(await load({ addr, workload: "range", keys: KEYS, ...shape }));
  return (1000 * Math.max(...pids.map((pid, at) => exactCpuMs(pid) - before[at]!))) / count;
}

/** Grows one cluster through `SIZES`, and returns the median of `busiestUsPerGet` for each. */
async function measure(server: StartOptions): Promise<number[]> {
  let cluster = await startCluster(server, VOTERS);
  try {
    requireVerified(await load({ addr: cluster.address, workload: "preload", keys: KEYS }));
    const medians: number[] = [];
    for (const size of SIZES) {
      while (cluster.pids.length < size) {
        cluster = await addLearner(server, cluster);
        await untilHealthy(cluster.address.split(",").at(-1)!, cluster.members);
      }
      const runs: number[] = [];
      while (runs.length <= RUNS) runs.push(await busiestUsPerGet(cluster.address, cluster.pids));
      // The first run is the warm-up.
      medians.push(median(runs.slice(1)));
    }
    return medians;
  } finally {
    await cluster.stop();
  }
}

/** @throws Error if a request fails. */
export async function runReads(argv: readonly string[]): Promise<number> {
  const { dir = chooseDir(), record } = parseArgs({
    args: argv.slice(1),
    options: { dir: { type: "string" }, record: { type: "boolean" } },
  }).values;
  const largest = SIZES.at(-1)!;
  const flags = ["--learner-reads", `--max-learners=${largest - VOTERS}`];
  const packageDir = await buildPackage();
  const costs = await measure({ name: "skein", baseDir: dir, packageDir, flags });
  const table = markdownTable(
    ["", ...SIZES.map((size) => `${size} members`)],
    [["CPU per linearizable get at the busiest member, µs", ...costs.map((us) => significant(us))]],
  );
  // At a cost of 1 µs for each get, one core of the busiest member suffices for a million gets.
  const needed = Math.ceil(largest * costs.at(-1)!);
  const body = `${originOf(argv, dir)}

${table}

Three members vote, and the others are learners with \`--learner-reads\`. etcd's learners do not
serve such gets. Each member has ${SHAPE.conns * SHAPE.inflight} gets of 256 B in flight, without
TLS and without writes. The CPU time of the busiest member is divided by the gets of the whole
cluster. The figures are medians of ${RUNS} runs after a warm-up.

**A million gets a second would need at least ${needed} members. That is a calculation,**
from the last column.
It gives each member one fully used core, and assumes that capacity is proportional to the
members. That is optimistic: on this one machine, three times the members had only
${significant(costs[0]! / costs.at(-1)!, 2)} times the capacity.
A real cluster needs more members, also for TLS, for writes and as a reserve.`;
  console.log(body);
  if (record) writeSection("Read capacity with learners", body);
  return 0;
}
