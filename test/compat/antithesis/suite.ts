/** etcd's Antithesis workload and checker, unchanged, on clusters with faults. See README.md. */
import { execFileSync } from "node:child_process";
import path from "node:path";
import { parseArgs } from "node:util";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { type Failure, testMutants } from "../../mutation/kills.ts";
import { readMutants } from "../../mutation/mutant.ts";
import type { Maker } from "../cluster/processes.ts";
import { skeinAt, skeinProgram } from "../ctl/servers.ts";
import { playRound, type RoundPlan, type RoundResult } from "./round.ts";
import { type Condition, Tally } from "./tally.ts";
import { LINEARIZATION } from "./verdict.ts";

const ROOT = path.join(import.meta.dirname, "../../..");
const ROUNDS = { ci: 8, full: 40 } as const;
/** A mutant that this many rounds do not show counts as not found. */
const MUTANT_ROUNDS_MAX = 40;
const ONLY_SKEIN: readonly Maker[] = ["skein", "skein", "skein"];
/** Each of these runs with and without I/O threads in any eight consecutive seeds. */
const CLUSTERS: readonly (readonly Maker[])[] = [
  ONLY_SKEIN,
  ["skein", "skein", "etcd"],
  ONLY_SKEIN,
  ["skein", "etcd", "etcd"],
];
const FAULTS: readonly Condition[] = [
  "pauses",
  "kills",
  "partitions",
  "overlaps",
  "snapshot installs",
];

/** Plays rounds until `--rounds` of them count, with `--jobs` clusters side by side. */
export async function run({ seed, size, args }: LongOptions): Promise<LongResult> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      rounds: { type: "string", default: String(ROUNDS[size]) },
      jobs: { type: "string", default: "1" },
      "slow-disk": { type: "boolean", default: false },
      mutants: { type: "boolean" },
      only: { type: "string" },
    },
  });
  const tally = new Tally(countOf("--rounds", values.rounds));
  const jobs = countOf("--jobs", values.jobs);
  const build = [path.join(ROOT, "scripts/test/oracles.ts"), "etcd-3.7", "antithesis"];
  execFileSync(process.execPath, build, { stdio: "inherit" });
  // The rounds set the flag, and a member refuses a flag together with its variable.
  delete process.env["ETCD_IO_THREADS"];
  if (values.mutants) return findMutants(seed, args);
  const work = async (): Promise<void> => {
    for (let round = tally.next(); round !== null; round = tally.next()) {
      const plan = { ...planOf(seed, round), hasSlowDisk: values["slow-disk"] };
      const { outcome, conditions } = await playAndPrint(plan);
      tally.add(outcome, conditions);
    }
  };
  await Promise.all(Array.from({ length: jobs }, work));
  const met = Array.from(tally.met, ([condition, count]) => `${count} ${condition}`);
  console.log(`the rounds that passed had ${met.join(", ")}`);
  const objections = tally.objections();
  for (const objection of objections) console.log(`FAILED: ${objection}`);
  const { passed, failed, uncounted } = tally;
  return { passed, failed: failed + objections.length, uncounted };
}

function countOf(flag: string, text: string): number {
  if (!/^[1-9]\d*$/.test(text)) throw new Error(`${flag} ${text}: give a whole number from 1 on`);
  return Number(text);
}

/** Each round has a seed of its own, so `--seed SEED --rounds 1` plays its faults again. */
function planOf(firstSeed: number, round: number): RoundPlan {
  const seed = (firstSeed + round) % 2 ** 32;
  return {
    seed,
    makers: CLUSTERS[Math.floor(seed / 2) % CLUSTERS.length]!,
    ioThreads: seed % 2 === 0 ? 0 : 2,
    skein: skeinProgram(),
  };
}

async function playAndPrint(plan: RoundPlan): Promise<RoundResult> {
  const startMs = performance.now();
  const result = await playRound(plan);
  const { outcome, reason, traffic, conditions, evidence } = result;
  const faults = FAULTS.map(
    (fault) => `${conditions.filter((each) => each === fault).length} ${fault}`,
  );
  const parts = [
    `seed ${plan.seed}: ${outcome === "failed" ? "FAILED" : outcome}`,
    `${((performance.now() - startMs) / 1000).toFixed(0)} s`,
    `${plan.makers.join("+")}, ${plan.ioThreads} I/O threads`,
    `${traffic.kind} traffic, ${traffic.successes} of ` +
      `${traffic.successes + traffic.failures} requests succeeded, revision ${traffic.revision}`,
    faults.join(", "),
  ];
  if (reason !== "") parts.push(reason);
  if (evidence !== null) parts.push(`see ${path.relative(ROOT, evidence)}`);
  console.log(parts.join("; "));
  return result;
}

/** Tests the suite itself: the checker must find each planted stale read. */
function findMutants(seed: number, args: readonly string[]): Promise<LongResult> {
  const mutants = readMutants(path.join(import.meta.dirname, "mutants"));
  const seeds = Array.from({ length: MUTANT_ROUNDS_MAX }, (_, round) => seed + round);
  return testMutants({ mutants, trialsOf: () => seeds, search }, args);
}

async function search(root: string, seeds: readonly number[]): Promise<Failure<number> | null> {
  let hasPassed = false;
  for (const seed of seeds) {
    const plan = { ...planOf(seed, 0), makers: ONLY_SKEIN, skein: skeinAt(root) };
    const { outcome, reason } = await playAndPrint(plan);
    hasPassed ||= outcome === "passed";
    if (outcome !== "failed") continue;
    return { trial: seed, text: reason, isUnrelated: !reason.includes(LINEARIZATION) };
  }
  // The control must not survive on a round that checked nothing.
  return hasPassed ? null : { trial: seeds.at(-1)!, text: "no round counted", isUnrelated: true };
}
