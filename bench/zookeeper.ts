/** `npm run bench -- zookeeper`: `skein zookeeper` and its member together, beside ZooKeeper. */
import { tmpdir } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { skeinProgram, startServer } from "../test/compat/ctl/servers.ts";
import { WireClient } from "../test/compat/zookeeper/client.ts";
import { startInstance, startOracle } from "../test/compat/zookeeper/servers.ts";
import type { Request } from "../test/compat/zookeeper/wire.ts";
import { withTempDir } from "../test/integration/program.ts";
import { cpuSeconds, machineLine, memoryOf } from "./proc.ts";
import { aligned, markdownTable, originOf, writeSection } from "./report.ts";

const NODES = 100_000;
const CONNECTIONS = 4;
const IN_FLIGHT = 256;
/** A row without pipelining has this share of the requests, so that it takes as long. */
const LONE_SHARE = 1 / 20;
/** Checkpoints and commits follow a write within this time, and belong to its cost. */
const SETTLE_MS = 4000;
const SEQUENTIAL = 2;
const DATA = "v".repeat(100);
/** The heap that ZooKeeper's start script gives it. */
const JAVA_FLAGS = ["-Xmx1000m"];
const HEADINGS = ["", "ZooKeeper 3.9.6", "Skein", "instance + member", "Skein ÷ ZooKeeper"];

interface Workload {
  readonly name: string;
  readonly inFlight: number;
  readonly request: (at: number) => Request;
}

/** One figure for each process, or one for all. */
type Figures = Map<string, number[]>;

const pathOf = (at: number): string => `/n${String(at).padStart(10, "0")}`;
const create = (): Request => ({ op: "create", path: "/n", data: DATA, flags: SEQUENTIAL });
const setData = (at: number): Request => ({ op: "setData", path: pathOf(at), data: DATA });
const getData = (at: number): Request => ({ op: "getData", path: pathOf(at) });
const WORKLOADS: readonly Workload[] = [
  { name: "pipelined create", inFlight: IN_FLIGHT, request: create },
  { name: "pipelined setData", inFlight: IN_FLIGHT, request: setData },
  { name: "pipelined getData", inFlight: IN_FLIGHT, request: getData },
  { name: "lone create", inFlight: 1, request: create },
];

/** Returns the requests per second. */
async function load(port: number, { inFlight, request }: Workload, count: number): Promise<number> {
  const length = Math.min(CONNECTIONS, inFlight);
  const clients = await Promise.all(Array.from({ length }, () => WireClient.connect(port)));
  const numbers = Array(count).keys();
  const startMs = performance.now();
  const work = async (_: unknown, worker: number): Promise<void> => {
    for (const at of numbers) await clients[worker % length].ok(request(at));
  };
  await Promise.all(Array.from({ length: inFlight }, work));
  const rate = (1000 * count) / (performance.now() - startMs);
  await Promise.all(clients.map((client) => client.ok({ op: "close" })));
  return rate;
}

async function measure(port: number, pids: readonly number[], nodes: number): Promise<Figures> {
  const countOf = ({ inFlight }: Workload) => Math.ceil(nodes * (inFlight > 1 ? 1 : LONE_SHARE));
  for (const workload of WORKLOADS) await load(port, workload, countOf(workload));
  await sleep(SETTLE_MS);
  const memory = pids.map((pid) => memoryOf(pid).rssMib);
  const figures: Figures = new Map();
  for (const workload of WORKLOADS) {
    const before = pids.map(cpuSeconds);
    const count = countOf(workload);
    const rate = await load(port, workload, count);
    await sleep(SETTLE_MS);
    const cpuUs = pids.map((pid, at) => (1e6 * (cpuSeconds(pid) - before[at])) / count);
    figures.set(`${workload.name}, CPU µs`, cpuUs).set(`${workload.name}, per second`, [rate]);
  }
  return figures.set("resident memory after the warm-up, MiB", memory);
}

async function measureSkein(nodes: number): Promise<Figures> {
  const member = await startServer(skeinProgram());
  try {
    await using instance = await startInstance([member.endpoint]);
    return await measure(instance.port, [instance.program.child.pid!, member.pid!], nodes);
  } finally {
    await member.kill();
  }
}

/** Returns the exit code: 1 if a pipelined request costs more CPU than in ZooKeeper. */
export async function runZooKeeper(argv: readonly string[]): Promise<number> {
  const options = { record: { type: "boolean" }, nodes: { type: "string" } } as const;
  const { values } = parseArgs({ args: [...argv], options });
  const nodes = Number(values.nodes ?? NODES);
  const ours = await measureSkein(nodes);
  const theirs = await withTempDir(async (dir) => {
    await using oracle = await startOracle(dir, ["forceSync=yes"], JAVA_FLAGS);
    return await measure(oracle.port, [oracle.program.child.pid!], nodes);
  });
  const missed: string[] = [];
  const rows = [...ours].map(([name, parts]) => {
    const sum = parts.reduce((a, b) => a + b);
    const [other] = theirs.get(name)!;
    if (/^pipelined.*CPU/.test(name) && sum > other) missed.push(name);
    const split = parts.length > 1 ? parts.map(Math.round).join(" + ") : "";
    return [name, other.toFixed(0), sum.toFixed(0), split, (sum / other).toFixed(2)];
  });
  const machine = machineLine(tmpdir());
  console.log(`${machine}\n\n${aligned([HEADINGS, ...rows])}`);
  if (values.record) {
    const about = `${originOf(["zookeeper", ...argv], tmpdir())} One run.

One ZooKeeper server is compared with one instance and one member. Both sync their logs. A
pipelined row has ${nodes} requests, each for another node of ${DATA.length} bytes, with
${IN_FLIGHT} in flight on ${CONNECTIONS} connections. All rows first run once as a warm-up. The CPU
time includes the ${SETTLE_MS / 1000} seconds after a row, and no compaction. The client shares the
machine, and can limit the rates.`;
    writeSection("ZooKeeper's protocol", `${about}\n\n${markdownTable(HEADINGS, rows)}`);
  }
  for (const name of missed) console.log(`NOT MET: ${name} is above ZooKeeper's`);
  return missed.length === 0 ? 0 : 1;
}
