import path from "node:path";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { type ServerProgram, skeinAt } from "../ctl/servers.ts";
import { BLOCK_PROGRAMS, type Programs, programsOf } from "./programs/program.ts";
import { forEtcd36 } from "./programs/etcd-3-6.ts";
import { Reducer } from "./reducer.ts";
import { type Setup, TOKEN_KINDS } from "./members/start.ts";
import { Pair, printDifference } from "./pair.ts";
import { printStep, type Step } from "./steps.ts";

const PROGRAMS = { ci: 50, full: 5000 } as const;
const CLUSTER_PROGRAMS = { ci: 12, full: 5000 } as const;
/**
 * Number of pairs that run at the same time: of single servers, and of clusters, which need more
 * CPU time.
 */
const LANES = 4;
const CLUSTER_LANES = 2;
/** A member with shards needs more time for each program, so CI runs fewer. */
const SHARDED_CI_PROGRAMS = 10;
/** The run stops after this many failures. */
const FAILURES_MAX = 5;

interface Tally {
  passed: number;
  failed: number;
  steps: number;
  etcdDeaths: number;
  silent: number;
}

interface Work {
  readonly seed: number;
  readonly programs: Programs;
  readonly skein: ServerProgram;
  /** Size of each of the two clusters; 1 for single servers. */
  readonly members: number;
  readonly setup: Setup;
  readonly replay: string;
  readonly tally: Tally;
  /** True when there are enough failures or the time is over. */
  readonly isOver: () => boolean;
}

/**
 * Sends the same random programs to etcd 3.7 and to Skein, step by step; the answers must be
 * equal.
 *
 * - `--from A --to B`: run programs A to B (inclusive) on one pair, to repeat a reported difference
 * - `--programs N`: number of programs
 * - `--members N`: use clusters, where each step goes to one of the members
 * - `--proxy`: put `skein grpc-proxy` before a single Skein
 * - `--shards N`: shard Skein's keys
 * - `--etcd 3.6`: compare with that series
 * - `--minutes N`: start no program after this time
 * - `--skein DIR`: test the Skein in another clone
 */
export async function run({ seed, size, args }: LongOptions): Promise<LongResult> {
  const members = Number(argument(args, "--members") ?? 1);
  const isProxied = args.includes("--proxy");
  if (isProxied && members !== 1) throw new Error("--proxy needs --members 1");
  const counts = members === 1 && !isProxied ? PROGRAMS : CLUSTER_PROGRAMS;
  const shards = Number(argument(args, "--shards") ?? 0);
  const defaultCount = shards > 0 && size === "ci" ? SHARDED_CI_PROGRAMS : counts[size];
  const count = Number(argument(args, "--programs") ?? defaultCount);
  const from = Number(argument(args, "--from") ?? 0);
  const to = Number(argument(args, "--to") ?? count - 1);
  const isReplay = args.includes("--from");
  const series = argument(args, "--etcd") ?? "3.7";
  const programs = programsOf(seed, to + 1, members);
  const option = isProxied ? " --proxy" : members === 1 ? "" : ` --members ${members}`;
  const sharding = shards > 0 ? ` --shards ${shards}` : "";
  const replay = `npm run long -- differential${option}${sharding} --etcd ${series} --seed ${seed}`;
  const tally: Tally = { passed: 0, failed: 0, steps: 0, etcdDeaths: 0, silent: 0 };
  const minutes = argument(args, "--minutes");
  const limitMs = minutes === undefined ? Number.POSITIVE_INFINITY : Number(minutes) * 60_000;
  const endMs = performance.now() + limitMs;
  const isOver = (): boolean => tally.failed >= FAILURES_MAX || performance.now() >= endMs;
  const skein = skeinAt(argument(args, "--skein") ?? path.join(import.meta.dirname, "../../.."));
  const setup = { isProxied, shards, series };
  const work: Work = { seed, skein, programs, members, setup, replay, tally, isOver };
  let next = from;
  const lane = async (): Promise<void> => {
    while (next <= to && !isOver()) {
      const first = next;
      const last = isReplay ? to : Math.min(to, first + BLOCK_PROGRAMS - 1);
      next = last + 1;
      await runBlock(work, first, last);
    }
  };
  const lanes = members === 1 ? LANES : CLUSTER_LANES;
  await Promise.all(Array.from({ length: isReplay ? 1 : lanes }, lane));
  const { passed, failed, steps, etcdDeaths, silent } = tally;
  if (performance.now() >= endMs) {
    console.log(`differential: out of time after ${passed + failed} of ${to + 1} programs`);
  }
  console.log(`differential: ${passed} programs agree, ${failed} differ, ${steps} steps`);
  if (etcdDeaths > 0) console.log(`differential: etcd itself died in ${etcdDeaths} programs`);
  if (silent > 0) console.log(`differential: ${silent} times neither told what was to be told`);
  return { passed, failed };
}

function argument(args: readonly string[], name: string): string | undefined {
  const at = args.indexOf(name);
  return at < 0 ? undefined : args[at + 1];
}

/**
 * Runs programs `first` to `last` on one pair of servers. After a difference, it goes on with a
 * fresh pair.
 */
async function runBlock(work: Work, first: number, last: number): Promise<void> {
  const { programs, skein, members, replay, tally, isOver } = work;
  const tokens = TOKEN_KINDS[(work.seed + Math.floor(first / BLOCK_PROGRAMS)) % TOKEN_KINDS.length];
  const startPair = (): Promise<Pair> => Pair.start(skein, members, { ...work.setup, tokens });
  let pair = await startPair();
  let pairFirst = first;
  const ran: (readonly Step[])[] = [];
  try {
    // Runs at least one, however long the servers took to start.
    for (let number = first; number <= last && (number === first || !isOver()); number += 1) {
      const generated = programs[number]!();
      const program = work.setup.series === "3.6" ? forEtcd36(generated) : generated;
      const { difference, etcdDied, steps } = await pair.run(program);
      tally.steps += steps;
      if (difference === null && !etcdDied) {
        tally.passed += 1;
        ran.push(program);
        continue;
      }
      tally.silent += pair.silent;
      await pair.stop();
      if (etcdDied) tally.etcdDeaths += 1;
      if (difference !== null) {
        tally.failed += 1;
        const lines = [`program ${number} differs:`, ...printDifference(difference)];
        const again = `${replay} --from ${pairFirst} --to ${number}`;
        console.log([...lines, `again: ${again}`].join("\n"));
        await report(startPair, number, [...ran, program.slice(0, difference.at + 1)]);
      }
      pair = await startPair();
      pairFirst = number + 1;
      ran.length = 0;
    }
  } finally {
    tally.silent += pair.silent;
    await pair.stop();
  }
}

async function report(
  startPair: () => Promise<Pair>,
  number: number,
  programs: readonly (readonly Step[])[],
): Promise<void> {
  const { steps, difference } = await new Reducer(startPair).examine(programs);
  if (difference === null) {
    console.log(`program ${number}: the difference did not show again`);
    return;
  }
  const lines = steps.map((step, at) => `  ${at}. ${printStep(step)}`);
  console.log(
    [`program ${number} made small:`, ...lines, ...printDifference(difference)].join("\n"),
  );
}
