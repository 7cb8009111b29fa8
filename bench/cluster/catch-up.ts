/**
 * `npm run bench -- catch-up`: how long a new member takes to receive a database of 1 GiB, and how
 * much longer puts to the leader take meanwhile. Measures Skein and etcd in turn.
 */
import { mkdirSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { Client } from "../../src/client/index.ts";
import { chooseDir } from "../compare.ts";
import { pinTo } from "../pinning.ts";
import { load, type LoadFlags, startLoad } from "../loader.ts";
import { machineLine, median } from "../proc.ts";
import { aligned, markdownTable, originOf, writeSection } from "../report.ts";
import { requireVerified } from "../round.ts";
import { isListening, type Server, type ServerName } from "../servers.ts";
import { addMember, type ClusterTarget, startCluster } from "./members.ts";

const SERVERS: readonly ServerName[] = ["skein", "etcd-3.7"];
const VALUE_BYTES = 1024;
/** Number of preloaded keys; with their values they make 1 GiB. */
const KEYS = 1024 ** 2;
/**
 * Size of the cluster before the new member joins. These members and the load share one core; the
 * new member has the other one, as if on a machine of its own.
 */
const MEMBERS = 2;
const CORE = 0;
const NEWCOMER_CORE = 1;
/**
 * The new member writes to memory, because this machine has only one disk: there, its gibibyte
 * would delay the syncs of the members that serve.
 */
const NEWCOMER_DIR = "/dev/shm";
/** About as long as a join. */
const QUIET_SECONDS = 12;
const PUTS = { rate: 500, conns: 16, inflight: 16, warmup: 0.2, verify: 0 };
/**
 * Length of the load before measuring, in seconds: long enough for V8 to compile what a put needs,
 * and for etcd's database to get its pages.
 */
const WARM_SECONDS = 5;
const POLL_MS = 50;
const JOIN_MS = 300_000;
const MS = 1000;

/** The figures of one join. */
interface Joined {
  readonly seconds: number;
  readonly quietP99Ms: number;
  readonly joiningP99Ms: number;
  readonly joiningMaxMs: number;
}

function putsTo(addr: string, seconds: number, seed: number): LoadFlags {
  return {
    addr,
    workload: "put",
    keys: KEYS,
    value: VALUE_BYTES,
    shared: 1,
    seconds,
    seed,
    ...PUTS,
  };
}

async function revisionOf(address: string): Promise<number> {
  // A client would back off, and notice late when the port opens.
  if (!(await isListening(address))) return 0;
  const client = new Client({ endpoints: [`http://${address}`], timeoutMs: 1000 });
  try {
    return Number((await client.maintenance.status()).header.revision);
  } catch {
    return 0;
  } finally {
    client.close();
  }
}

/** Waits until the new member has reached the revision that the leader has now. */
export async function untilCaughtUp(newcomer: Server, leader: string): Promise<void> {
  const startMs = performance.now();
  const revision = await revisionOf(leader);
  if (revision === 0) throw new Error("the leader does not answer");
  while ((await revisionOf(newcomer.address)) < revision) {
    if (!newcomer.alive()) throw new Error(`the new ${newcomer.name} has ended`);
    if (performance.now() - startMs > JOIN_MS) throw new Error(`${newcomer.name} does not join`);
    await sleep(POLL_MS);
  }
}

/** @throws Error unless the new member has the same keys as the leader. */
export async function requireSameState(newcomer: Server, leader: string): Promise<void> {
  const revision = await revisionOf(newcomer.address);
  const hashes = [leader, newcomer.address].map(async (address) => {
    const client = new Client({ endpoints: [`http://${address}`], timeoutMs: JOIN_MS });
    try {
      return (await client.maintenance.hashKv({ revision })).hash;
    } finally {
      client.close();
    }
  });
  const [wanted, found] = await Promise.all(hashes);
  if (found !== wanted) throw new Error(`the new ${newcomer.name} has different data`);
}

/** Lets a member join; the latencies are those of all puts from before its addition to the end. */
async function joinUnderPuts(cluster: ClusterTarget, leader: string) {
  const puts = startLoad(putsTo(leader, JOIN_MS / MS, 3));
  let newcomer: Server | undefined;
  try {
    // Polling its progress must not take CPU time from the other members.
    pinTo(NEWCOMER_CORE);
    await sleep(2 * PUTS.warmup * MS);
    const apart = { name: cluster.name, baseDir: NEWCOMER_DIR, core: NEWCOMER_CORE };
    newcomer = await addMember(apart, cluster);
    const startMs = performance.now();
    await untilCaughtUp(newcomer, leader);
    // The Raft snapshot is installed. Now wait for the entries written since.
    await untilCaughtUp(newcomer, leader);
    const seconds = (performance.now() - startMs) / MS;
    puts.child.kill("SIGUSR1");
    const result = await puts.result;
    requireVerified(result);
    await requireSameState(newcomer, leader);
    const { p99_us, max_us } = result;
    return { seconds, joiningP99Ms: p99_us / MS, joiningMaxMs: max_us / MS };
  } finally {
    puts.child.kill("SIGUSR1");
    await newcomer?.stop();
  }
}

async function join(name: ServerName, baseDir: string): Promise<Joined> {
  pinTo(CORE);
  const cluster = await startCluster({ name, baseDir }, MEMBERS);
  try {
    const leader = cluster.address.split(",")[0]!;
    const shape = { conns: 8, inflight: 4, "timeout-ms": 60_000, seconds: 300 };
    const fill = { workload: "preload", keys: KEYS, value: VALUE_BYTES };
    requireVerified(await load({ addr: leader, ...fill, ...shape }));
    await load(putsTo(leader, WARM_SECONDS, 1));
    const quietP99Ms = (await load(putsTo(leader, QUIET_SECONDS, 2))).p99_us / MS;
    const joined = { quietP99Ms, ...(await joinUnderPuts(cluster, leader)) };
    console.log(row(name, [joined]).join("  "));
    return joined;
  } finally {
    await cluster.stop();
  }
}

/** Compares the medians with the targets and returns a sentence for each one that was missed. */
function shortfalls(ours: readonly Joined[], theirs: readonly Joined[]): readonly string[] {
  const of = (joins: readonly Joined[], pick: keyof Joined) =>
    median(joins.map((each) => each[pick]));
  const quiet = of(ours, "quietP99Ms");
  return [
    ...(of(ours, "seconds") > of(theirs, "seconds")
      ? ["the new member catches up more slowly than etcd's"]
      : []),
    ...(of(ours, "joiningP99Ms") > Math.max(2 * quiet, quiet + 1)
      ? ["puts take more than twice as long meanwhile"]
      : []),
  ];
}

function row(name: ServerName, joins: readonly Joined[]): readonly string[] {
  const of = (pick: (joined: Joined) => number) => median(joins.map(pick)).toFixed(1);
  const figures = [of((each) => each.seconds), of((each) => each.quietP99Ms)];
  return [name, ...figures, of((each) => each.joiningP99Ms), of((each) => each.joiningMaxMs)];
}

const HEADINGS = [
  "server",
  "seconds to catch up",
  "put p99 ms before",
  "put p99 ms meanwhile",
  "the slowest",
];

/**
 * Runs the comparison with the options in `argv` and prints the figures. Returns the exit code: 1
 * when a target was missed.
 */
export async function runCatchUp(argv: readonly string[]): Promise<number> {
  const { values } = parseArgs({
    args: [...argv],
    options: {
      rounds: { type: "string", default: "5" },
      servers: { type: "string", default: SERVERS.join(",") },
      dir: { type: "string", default: chooseDir() },
      record: { type: "boolean", default: false },
    },
  });
  mkdirSync(values.dir, { recursive: true });
  const servers = SERVERS.filter((name) => values.servers.split(",").includes(name));
  const joins = new Map(servers.map((name): [ServerName, Joined[]] => [name, []]));
  for (let round = 0; round < Number(values.rounds); round += 1) {
    for (const name of round % 2 === 0 ? servers : servers.toReversed()) {
      joins.get(name)!.push(await join(name, values.dir));
    }
  }
  const rows = servers.map((name) => row(name, joins.get(name)!));
  const machine = machineLine(values.dir);
  console.log(`${machine}\n\n${aligned([HEADINGS, ...rows])}`);
  if (values.record) {
    const about = `${originOf(["catch-up", ...argv], values.dir)}

Two members with a database
of 1 GiB get a third one, while 500 puts a second go to the leader. The two members and the load
share a core. The third has the other core and writes to a RAM disk. Both cores are kept busy
(\`bench/pinning.ts\`). Rounds: ${values.rounds}.`;
    writeSection("A fresh member", `${about}\n\n${markdownTable(HEADINGS, rows)}`);
  }
  const short = shortfalls(joins.get("skein") ?? [], joins.get("etcd-3.7") ?? []);
  for (const text of short) console.log(`NOT MET: ${text}`);
  return short.length === 0 ? 0 : 1;
}
