/**
 * Compares the CPU time of the Raft core with that of etcd's Go library in the same work: groups of
 * three members in one process that exchange messages in memory.
 *
 *   node bench/micro/raft.ts [--seconds N] [--rounds N] [--record]
 *
 * The library's figures come from the oracle raft-bench (`npm run oracles -- raft`); without it,
 * only Skein's are shown. A row is measured for N seconds of CPU time (default 0.5) in each of N
 * rounds (default 3), both programs in turn; the fastest round counts. `--record` writes the
 * figures into bench/RESULTS.md.
 */
import { spawnSync } from "node:child_process";
import { release } from "node:os";
import { parseArgs } from "node:util";
import v8 from "node:v8";
import { oraclePath } from "../../test/compat/oracles/oracles.ts";
import { markdownTable, writeSection } from "../report.ts";
import { BenchGroup } from "./raft-groups.ts";

const PAYLOAD = new Uint8Array(256);
const READ_CONTEXT = new Uint8Array(8);
const IDLE_GROUPS = 1_000;
/**
 * Number of operations before a row is measured. V8 compiles by the number of calls, not by time.
 */
const WARM_UP_OPERATIONS = 50_000;
/**
 * Number of operations between two clock readings; allocated bytes are counted over as many.
 */
const COUNTED_OPERATIONS = 2_000;
/** Ticks per second in etcd, which ticks every 100 ms. */
const TICKS_PER_SECOND = 10;

/** The figures of one row in one program. raft-bench prints the same fields. */
interface Figures {
  readonly name: string;
  /**
   * Messages between members per second of CPU time, which does not depend on other work on the
   * machine. The time includes proposals, Readys and storage.
   */
  readonly messagesPerSecond: number;
  /** CPU time per operation in µs, including the garbage collector's threads. */
  readonly cpuMicros: number;
  /** Bytes allocated per operation, by all three members and the benchmark itself. */
  readonly bytes: number;
}

interface Row {
  readonly name: string;
  readonly groups: readonly BenchGroup[];
  /** Does one round of the work. Returns the number of operations in it. */
  round(): number;
}

/** Id and title of each row, and a function that prepares it just before it is measured. */
const ROWS: readonly (readonly [string, string, (name: string) => Row])[] = [
  ["put 1", "put of 256 B, one at a time", (name) => batches(name, 1, put)],
  ["put 64", "put of 256 B, 64 at a time", (name) => batches(name, 64, put)],
  ["read 1", "read index, one at a time", (name) => batches(name, 1, read)],
  ["read 64", "read index, 64 at a time", (name) => batches(name, 64, read)],
  ["idle", `tick of an idle group, ${IDLE_GROUPS.toLocaleString("en")} groups`, idle],
];

function put({ leader }: BenchGroup): void {
  leader.propose(PAYLOAD);
}

function read({ leader }: BenchGroup): void {
  leader.readIndex(READ_CONTEXT);
}

function batches(name: string, batch: number, operate: (group: BenchGroup) => void): Row {
  const group = new BenchGroup(1);
  const round = (): number => {
    for (let at = 0; at < batch; at += 1) operate(group);
    group.settle();
    return batch;
  };
  return { name, groups: [group], round };
}

function idle(name: string): Row {
  const groups = Array.from({ length: IDLE_GROUPS }, (_, seed) => new BenchGroup(seed));
  const round = (): number => {
    for (const group of groups) {
      for (const { node } of group.testNodes) node.tick();
      group.settle();
    }
    return groups.length;
  };
  return { name, groups, round };
}

function measure({ name, groups, round }: Row, seconds: number): Figures {
  const run = (count: number): number => {
    let done = 0;
    while (done < count) done += round();
    return done;
  };
  run(WARM_UP_OPERATIONS);
  const sent = (): number => groups.reduce((sum, group) => sum + group.messages, 0);
  const before = sent();
  const start = cpuMicros();
  let operations = 0;
  while (cpuMicros() - start < seconds * 1e6) operations += run(COUNTED_OPERATIONS);
  const used = cpuMicros() - start;
  return {
    name,
    messagesPerSecond: ((sent() - before) * 1e6) / used,
    cpuMicros: used / operations,
    bytes: bytesOf(() => run(COUNTED_OPERATIONS)),
  };
}

/** CPU time that the process has used so far, in µs. */
function cpuMicros(): number {
  const { user, system } = process.cpuUsage();
  return user + system;
}

function bytesOf(work: () => number): number {
  const before = allocatedBytes();
  const operations = work();
  return (allocatedBytes() - before) / operations;
}

/**
 * Bytes allocated since the process was started. Node has this function since version 26; its types
 * lack it.
 */
function allocatedBytes(): number {
  const statistics: object = v8.getHeapStatistics();
  return "total_allocated_bytes" in statistics ? Number(statistics.total_allocated_bytes) : NaN;
}

function measureTwin(program: string, seconds: number): readonly Figures[] {
  const { stdout, status } = spawnSync(program, [String(seconds)], { encoding: "utf8" });
  if (status !== 0) throw new Error(`${program} failed`);
  return stdout
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line) as Figures);
}

/** The fastest round of a row: other work on the machine can only add time. */
function bestOf(rounds: readonly Figures[], name: string): Figures {
  const [best] = rounds
    .filter((each) => each.name === name)
    .toSorted((a, b) => a.cpuMicros - b.cpuMicros);
  return best!;
}

/** A line for each figure: Skein's, the library's, and Skein's divided by the library's. */
function tableOf(ours: readonly Figures[], theirs: readonly Figures[]): readonly string[][] {
  const picks: readonly ((of: Figures) => number)[] = [
    (of) => of.messagesPerSecond,
    (of) => of.cpuMicros,
    (of) => of.bytes,
  ];
  return ROWS.map(([name, title]) => [
    title,
    ...picks.flatMap((pick) => {
      const own = pick(bestOf(ours, name));
      if (theirs.length === 0) return [digits(own), "", ""];
      const other = pick(bestOf(theirs, name));
      return [digits(own), digits(other), (own / other).toFixed(2)];
    }),
  ]);
}

function digits(value: number): string {
  if (value < 100) return value.toFixed(2);
  return Number(value.toPrecision(3)).toLocaleString("en");
}

const HEADINGS = ["", "messages/CPU s", "Go", "÷", "CPU µs/op", "Go", "÷", "bytes/op", "Go", "÷"];

function main(): void {
  const { values } = parseArgs({
    options: {
      seconds: { type: "string", default: "0.5" },
      rounds: { type: "string", default: "3" },
      record: { type: "boolean", default: false },
    },
  });
  const seconds = Number(values.seconds);
  const program = oraclePath("raft-bench");
  const ours: Figures[] = [];
  const theirs: Figures[] = [];
  for (let round = 0; round < Number(values.rounds); round += 1) {
    for (const [name, , prepare] of ROWS) ours.push(measure(prepare(name), seconds));
    if (program !== undefined) theirs.push(...measureTwin(program, seconds));
  }
  const table = markdownTable(HEADINGS, tableOf(ours, theirs));
  const idleMs = (of: readonly Figures[]): string =>
    ((bestOf(of, "idle").cpuMicros * IDLE_GROUPS * TICKS_PER_SECOND) / 1000)
      .toFixed(0)
      .concat(" ms");
  const idleLine =
    `${IDLE_GROUPS.toLocaleString("en")} idle groups at ${TICKS_PER_SECOND} ticks a second take ` +
    `${idleMs(ours)} of CPU a second${theirs.length > 0 ? `, in Go ${idleMs(theirs)}` : ""}.`;
  console.log(`${table}\n\n${idleLine}`);
  if (!values.record) return;
  const versions = `Node ${process.version}, etcd-io/raft 3.7.0 with one core, Linux ${release()}`;
  const today = new Date().toISOString().slice(0, 10);
  const command = "`node bench/micro/raft.ts --record`";
  writeSection("The Raft core", `${today}, ${command}: ${versions}.\n\n${table}\n\n${idleLine}`);
}

main();
