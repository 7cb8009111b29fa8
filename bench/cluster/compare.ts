/** `npm run bench -- cluster`: three members of Skein and of etcd in turn under the same load. */
import { parseArgs } from "node:util";
import { compare } from "../compare.ts";
import { cpu, p50, speed } from "../targets.ts";
import type { Target } from "../targets.ts";
import { figureTable, targetTable, missesTarget, terminalTable, writeSection } from "../report.ts";
import { writeResults } from "../results.ts";
import type { Recorded } from "../results.ts";
import { chooseRows, FULL, rowId, ROWS } from "../workloads.ts";
import { startCluster } from "./members.ts";

const MEMBERS = 3;
/**
 * Number of preloaded keys. Fewer than for a single server, as all three members on this machine
 * hold each of them.
 */
const KEYS = 100_000;
const ROUNDS = 5;
/**
 * Three times as long as for a single server: each member gets only a third of the calls, and V8
 * compiles by the number of calls.
 */
const WARMUP_SECONDS = 3 * FULL.warmupSeconds;

const NAMES = ["range 16×8", "srange 16×8", "put 16×8", "put 128×1", "put 1×1", "mixed 16×8"];
const CLUSTER_ROWS = ROWS.filter((row) => NAMES.includes(rowId(row)));

const TARGETS: readonly Target[] = [
  { row: "put 16×8", what: "throughput", pick: speed, atLeast: 2 },
  { row: "put 16×8", what: "CPU per op", pick: cpu, atMost: 1 / 2 },
  { row: "range 16×8", what: "throughput", pick: speed, atLeast: 3 },
  { row: "range 16×8", what: "CPU per op", pick: cpu, atMost: 1 / 4 },
  { row: "srange 16×8", what: "throughput", pick: speed, atLeast: 3 },
  { row: "srange 16×8", what: "CPU per op", pick: cpu, atMost: 1 / 4 },
  { row: "put 1×1", what: "p50 latency", pick: p50, atMost: 1 },
];

function section(recorded: Recorded): string {
  const versions = Object.entries(recorded.versions).map(([name, text]) => `- ${name}: ${text}`);
  const { command, date, rounds } = recorded;
  const keys = recorded.keys.toLocaleString("en-US");
  return `\`${command}\`, ${date}, rounds: ${rounds}, medians.
Each cluster has ${MEMBERS} members on this machine and ${keys} preloaded keys; connections go to
the members in turn, a single one to the leader. CPU and RSS are those of all members together.

- Machine: ${recorded.machine}
${versions.join("\n")}

${figureTable(recorded.medians)}`;
}

/**
 * Runs the rows that `argv` names and prints the table. Returns the exit code: 1 when an answer was
 * wrong.
 */
export async function runCluster(argv: readonly string[]): Promise<number> {
  const { values } = parseArgs({
    args: [...argv],
    options: {
      rounds: { type: "string", default: String(ROUNDS) },
      workloads: { type: "string", default: "" },
      keys: { type: "string", default: String(KEYS) },
      seconds: { type: "string", default: String(FULL.seconds) },
      seed: { type: "string", default: "1" },
      dir: { type: "string" },
      record: { type: "boolean", default: false },
    },
  });
  const wanted = values.workloads.split(",").filter((name) => name !== "");
  const rows = chooseRows(CLUSTER_ROWS, wanted);
  if (rows.length === 0) throw new Error(`--workloads ${values.workloads}: ${NAMES.join(", ")}`);
  const { recorded, faults } = await compare({
    servers: ["skein", "etcd-3.7"],
    start: (options) => startCluster(options, MEMBERS),
    rows,
    scale: {
      keys: Number(values.keys),
      seconds: Number(values.seconds),
      warmupSeconds: WARMUP_SECONDS,
    },
    rounds: Number(values.rounds),
    seed: Number(values.seed),
    command: ["npm run bench -- cluster", ...argv].join(" "),
    ...(values.dir === undefined ? {} : { baseDir: values.dir }),
  });
  console.log(`\n${recorded.machine}\n\n${terminalTable(recorded.medians)}\n`);
  console.log(targetTable(recorded.medians, TARGETS));
  if (values.record && faults.length === 0) {
    writeResults({ cluster: recorded });
    writeSection("Three members", section(recorded));
    console.log("\nwritten: bench/RESULTS.md, bench/results.json");
  }
  return faults.length === 0 && !missesTarget(recorded.medians, TARGETS) ? 0 : 1;
}
