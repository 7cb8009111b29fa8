/** `npm run bench`: Skein and etcd in turn under the same load. See USAGE and bench/RESULTS.md. */
import { parseArgs } from "node:util";
import { buildLoader } from "./loader.ts";
import { withCoresAwake } from "./pinning.ts";
import { CORES_USAGE, runCores } from "./cores/compare.ts";
import { runCatchUp } from "./cluster/catch-up.ts";
import { runCluster } from "./cluster/compare.ts";
import { runFederation } from "./cluster/federation.ts";
import { READS_USAGE, runReads } from "./reads/compare.ts";
import { runShards } from "./shards/compare.ts";
import { chooseDir, compare } from "./compare.ts";
import { runDisk } from "./disk/figures.ts";
import { measureMemory } from "./disk/memory.ts";
import { measureRestart } from "./disk/restart.ts";
import { measureSize } from "./disk/size.ts";
import { measureMaintenance, measureMaintenancePinned } from "./disk/maintenance.ts";
import { EVERYDAY_USAGE, runEveryday } from "./everyday/compare.ts";
import { HEADLINE_USAGE, runHeadline } from "./headline/compare.ts";
import { writeLosses } from "./headline/losses.ts";
import { KUBERNETES_USAGE, runKubernetes } from "./kubernetes/compare.ts";
import { LARGE_USAGE, runLarge } from "./large/compare.ts";
import { ONE_MEMBER } from "./large/one-member.ts";
import { REPLACEMENT } from "./large/replacement.ts";
import { LATENCY_USAGE, runLatency } from "./latency/compare.ts";
import { runOutage } from "./outage/compare.ts";
import { KUBERNETES_OUTAGE_USAGE } from "./outage/kubernetes/options.ts";
import { OUTAGE_USAGE } from "./outage/options.ts";
import { compareCommits } from "./recorded.ts";
import { targetTable, missesTarget, terminalTable, writeReport } from "./report.ts";
import { writeResults } from "./results.ts";
import { runSecurity, SECURITY_MODES } from "./security/compare.ts";
import { SERVER_NAMES } from "./servers.ts";
import type { ServerName } from "./servers.ts";
import { runShort, SHORT_ROUNDS } from "./short.ts";
import { runSizes, SIZES_USAGE } from "./sizes/compare.ts";
import { runStreams } from "./streams/compare.ts";
import { STREAMS_ROWS } from "./streams/rows.ts";
import { chooseRows, FULL, rowId, ROWS, SHORT_ROWS } from "./workloads.ts";

const FULL_ROUNDS = 5;
/** The regression that `--against` tolerates; smaller changes are within the noise. */
const LOSS_MAX = 0.1;
/** Workloads that build on each other, and cannot be repeated on one server. */
const ONCE_ONLY: ReadonlySet<string> = new Set(["insert", "query", "delete"]);

const USAGE = `npm run bench -- OPTIONS: one saturated member. Without arguments, it runs headline.
  --rounds N         interleaved rounds (${FULL_ROUNDS}; --short: ${SHORT_ROUNDS})
  --workloads A,B    only these: a workload (put), a shape (16x8) or a row ("put 16x8")
  --servers A,B      of ${SERVER_NAMES.join(", ")} (all)
  --keys N           preloaded keys (${FULL.keys})
  --seconds S        measured time of a row (${FULL.seconds})
  --short            four rows against one etcd; fails when CPU per operation got a quarter worse
  --against COMMIT   compare with an earlier Skein, one run of each per round; prints now ÷ then,
                     and fails when a row is over a tenth worse
  --record           write results.json (and RESULTS.md) also from a partial or short run
  --dir D            where data directories are made
  --seed N

${HEADLINE_USAGE}

npm run bench -- losses: measures nothing; lists the largest losses of RESULTS.md again

${READS_USAGE}

${KUBERNETES_USAGE}

npm run bench -- pods [options]: the etcd benchmark of kubernetes/perf-tests; needs Go
  --pods N --seconds S   pods (150000); length of the measured run (300)
  --compaction S     seconds between compactions (90)
  --servers A,B      of skein, etcd, kine (all); build kine with: npm run oracles -- kine
  --dir D --record   as above

${EVERYDAY_USAGE}

${OUTAGE_USAGE}

${KUBERNETES_OUTAGE_USAGE}

${LATENCY_USAGE}

${CORES_USAGE}

${SIZES_USAGE}

${LARGE_USAGE}

npm run bench -- streams [options]: watches and leases
  --rows A,B         only these (all): ${STREAMS_ROWS.map(({ name }) => name).join(", ")}
  --rounds N --servers A,B --dir D --record as above

npm run bench -- cluster [options]: three members of each
  --rounds N --workloads A,B --keys N --seconds S --seed N --dir D --record as above

npm run bench -- security [options]: mutual TLS, tokens, JSON gateway; needs libssl-dev and h2load
  --modes A,B        only these (all): ${SECURITY_MODES.join(", ")}
  --against COMMIT   also compare start time and idle memory with an earlier Skein
  --rounds N --keys N --seconds S --dir D --record as above

npm run bench -- catch-up [options]: a third member joins, with a database of 1 GiB
  --rounds N --servers A,B --dir D --record as above

npm run bench -- federation [options]: the lag of a standby cluster, and its cost to the primary
  --rate N --delay-ms N   puts a second (10000); the link's delay in each direction (50)
  --rounds N --seconds S --dir D --record as above

npm run bench -- shards [options]: the capacity of sharded clusters of several sizes
  --ordinary A,B --sharded A,B   sizes without shards (1,3) and with them (1,3,6,9); "" for none
  --rows A,B         put, get, update, each also as routed-put and so on; lone-put (all)
  --warmup N --requests N   warm-up puts for each member (40000); requests of a row (100000)
  --runs N           repeats everything, and shows medians (1)
  --shards N         shards (128)
  --dir D --record   as above

npm run bench -- interfaces [options]: each feature through each interface, compared with its peer
  It takes a quarter of an hour. Some rows need Go, libssl-dev, micromamba or Maven.
  --rows A,B         only the rows whose names begin like this, such as ctl,v2-get (all)
  --scale F          multiplies all inputs (1)
  --profile DIR      writes a profile of each large input; needs perf
  --dir D --record   as above

npm run bench -- doctor [--keys N] [--record]: skeinctl doctor on a large etcd, and its cost to etcd

npm run bench -- restart [options]: time until a server with many keys is healthy again
npm run bench -- memory [options]: its resident memory
npm run bench -- size [options]: its database file, after the keys were overwritten again and again
npm run bench -- maintenance [options]: puts during a snapshot, a compaction and a defragmentation
npm run bench -- maintenance-pinned [options]: the same, with server and load on separate cores
  --rounds N --keys N --dir D --record as above`;

function parse(argv: readonly string[]) {
  const { values } = parseArgs({
    args: [...argv],
    options: {
      rounds: { type: "string" },
      workloads: { type: "string", default: "" },
      servers: { type: "string", default: SERVER_NAMES.join(",") },
      keys: { type: "string", default: String(FULL.keys) },
      seconds: { type: "string", default: String(FULL.seconds) },
      short: { type: "boolean", default: false },
      record: { type: "boolean", default: false },
      against: { type: "string" },
      dir: { type: "string" },
      seed: { type: "string", default: "1" },
      help: { type: "boolean", default: false },
    },
  });
  const servers = values.servers.split(",").map((name) => {
    const found = SERVER_NAMES.find((each) => each === name);
    if (found === undefined) throw new Error(`--servers ${name}: ${SERVER_NAMES.join(", ")}`);
    return found;
  });
  const wanted = values.workloads.split(",").filter((name) => name !== "");
  const rounds = Number(values.rounds ?? (values.short ? SHORT_ROUNDS : FULL_ROUNDS));
  const rows = chooseRows(values.short ? SHORT_ROWS : ROWS, wanted);
  if (rows.length === 0) {
    throw new Error(`--workloads ${values.workloads}: ${ROWS.map(rowId).join(", ")}`);
  }
  if (!(rounds >= 1)) throw new Error("--rounds: a number from 1 up");
  const scale = { ...FULL, keys: Number(values.keys), seconds: Number(values.seconds) };
  return { ...values, servers, rows, scale, rounds, isPartial: wanted.length > 0 };
}

async function runFull(options: ReturnType<typeof parse>, command: string): Promise<number> {
  const servers: readonly ServerName[] = options.servers;
  const { recorded, faults } = await compare({
    servers,
    rows: options.rows,
    scale: options.scale,
    rounds: options.rounds,
    seed: Number(options.seed),
    command,
    ...(options.dir === undefined ? {} : { baseDir: options.dir }),
  });
  console.log(`\n${recorded.machine}\n\n${terminalTable(recorded.medians)}\n`);
  console.log(targetTable(recorded.medians));
  const isWhole = !options.isPartial && servers.length === SERVER_NAMES.length;
  if (faults.length === 0 && (isWhole || options.record)) {
    writeResults({ full: recorded });
    writeReport(recorded);
    console.log("\nwritten: bench/RESULTS.md, bench/results.json");
  }
  return faults.length === 0 && !missesTarget(recorded.medians) ? 0 : 1;
}

async function runAgainst(commit: string, options: ReturnType<typeof parse>): Promise<number> {
  const changes = await compareCommits(commit, {
    rows: options.rows.filter(({ workload }) => !ONCE_ONLY.has(workload)),
    scale: options.scale,
    pairs: options.rounds,
    seed: Number(options.seed),
    baseDir: options.dir ?? chooseDir(),
  });
  if (changes === undefined) throw new Error(`--against ${commit}: no such commit in this clone`);
  for (const { row, throughput, cpu } of changes) {
    console.log(`${row.padEnd(16)} ops/s × ${throughput.toFixed(2)}  CPU/op × ${cpu.toFixed(2)}`);
  }
  const worse = changes.filter(
    ({ throughput, cpu }) => throughput < 1 - LOSS_MAX || cpu > 1 + LOSS_MAX,
  );
  for (const { row } of worse) console.log(`NOT MET: ${row} is over a tenth worse`);
  return worse.length === 0 ? 0 : 1;
}

/** These benchmarks start clusters before their first load, and would miss a C compiler late. */
const LOADS_LATE = new Set(["reads", "cluster", "catch-up", "federation", "shards"]);

async function main(argv: readonly string[]): Promise<number> {
  if (LOADS_LATE.has(argv[0] ?? "")) buildLoader();
  if (argv.length === 0 || argv[0] === "headline") return runHeadline(argv.slice(1));
  if (argv[0] === "losses") {
    writeLosses();
    return 0;
  }
  if (argv[0] === "reads") return runReads(argv);
  if (argv[0] === "kubernetes") return runKubernetes(argv);
  if (argv[0] === "pods") return (await import("./kubernetes/pods.ts")).runPods(argv);
  if (argv[0] === "outage") return runOutage(argv.slice(1));
  if (argv[0] === "latency") return runLatency(argv.slice(1));
  if (argv[0] === "cores") return runCores(argv);
  if (argv[0] === "sizes") return runSizes(argv);
  if (argv[0] === "everyday") return runEveryday(argv);
  if (argv[0] === "streams") return runStreams(argv.slice(1));
  if (argv[0] === "cluster") return runCluster(argv.slice(1));
  if (argv[0] === "catch-up") return withCoresAwake(() => runCatchUp(argv.slice(1)));
  if (argv[0] === "interfaces")
    return (await import("./interfaces/compare.ts")).runInterfaces(argv);
  if (argv[0] === "doctor") return (await import("./doctor.ts")).runDoctor(argv.slice(1));
  if (argv[0] === "federation") return withCoresAwake(() => runFederation(argv.slice(1)));
  if (argv[0] === "shards") return runShards(argv.slice(1));
  if (argv[0] === "security") return runSecurity(argv);
  if (argv[0] === "restart") return runDisk(measureRestart, argv);
  if (argv[0] === "memory") return runDisk(measureMemory, argv);
  if (argv[0] === "large") return runLarge(ONE_MEMBER, argv);
  if (argv[0] === "replace") return runLarge(REPLACEMENT, argv);
  if (argv[0] === "size") return runDisk(measureSize, argv);
  if (argv[0] === "maintenance") return runDisk(measureMaintenance, argv);
  if (argv[0] === "maintenance-pinned") return runDisk(measureMaintenancePinned, argv);
  const options = parse(argv);
  if (options.help) {
    console.log(USAGE);
    return 0;
  }
  if (options.against !== undefined) return runAgainst(options.against, options);
  if (!options.short) return runFull(options, `npm run bench -- ${argv.join(" ")}`);
  const { failed } = await runShort({
    rounds: options.rounds,
    seed: Number(options.seed),
    rows: options.rows,
    isRecording: options.record,
    ...(options.dir === undefined ? {} : { baseDir: options.dir }),
  });
  return failed === 0 ? 0 : 1;
}

try {
  process.exitCode = await main(process.argv.slice(2));
  if (process.argv.includes("--record")) writeLosses();
} catch (error) {
  console.error(error instanceof Error ? error.message : String(error));
  console.error("Run 'npm run bench -- --help' for usage.");
  process.exitCode = 2;
}
