/**
 * Three processes get self-checking values of up to 1.5 MB, beside faults and maintenance. No path
 * that returns a value may give a wrong byte. The members overwrite each buffer that returns to a
 * pool, so a buffer that is returned too early shows at once.
 *
 * - `--only PATTERN`: the variants, or the mutants, whose name matches
 * - `--rounds N`: how often each fault happens in a variant
 * - `--mutants`: each file in `mutants` must cause a wrong answer or a crash
 * - `--verbose`: prints the counts of the checks, and the errors that faults have caused
 *
 * The seed fixes the variant and each client's choices, but not the order in which clients run.
 */
import { writeFileSync } from "node:fs";
import path from "node:path";
import { parseArgs } from "node:util";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { Prng } from "../../../src/base/prng.ts";
import { TestAuthority } from "../../../src/platform/node/testing/authority.ts";
import { ProcessCluster } from "../../compat/cluster/processes.ts";
import { type ServerProgram, skeinAt, skeinProgram } from "../../compat/ctl/servers.ts";
import { testMutants } from "../../mutation/kills.ts";
import { type Mutant, readMutants } from "../../mutation/mutant.ts";
import { variantsFor } from "../../sample.ts";
import { withTempDir } from "../program.ts";
import { Caller } from "./caller.ts";
import { Faults, KEPT_ENTRIES } from "./faults.ts";
import { record, REQUIRED_CHECKS, runClients } from "./load.ts";
import { WrongAnswer } from "./values.ts";
import { watchFragments } from "./watches.ts";
import { World } from "./world.ts";

type Feature = "plain" | "threads" | "encryption" | "tls" | "small-memory" | "shards" | "etcd";
type Variant = readonly Feature[];

interface Plan extends Pick<LongOptions, "seed" | "size"> {
  readonly variant: Variant;
  readonly rounds: number;
  readonly skein: ServerProgram;
}

const VARIANTS: readonly Variant[] = [
  ["plain"],
  ["threads", "encryption"],
  ["etcd"],
  ["threads", "tls"],
  ["small-memory", "encryption", "tls"],
  ["shards"],
];
/** A run goes on for at most this many revisions to get a kind of check that it still lacks. */
const EXTRA_REVISIONS_MAX = 1500;
const OPTIONS = {
  only: { type: "string" },
  rounds: { type: "string", default: "1" },
  mutants: { type: "boolean" },
  verbose: { type: "boolean" },
} as const;

/** Runs the variants one after another. */
export async function run({ seed, size, args }: LongOptions): Promise<LongResult> {
  const { values } = parseArgs({ args: [...args], options: OPTIONS });
  const only = new RegExp(values.only ?? "");
  process.env["SKEIN_OVERWRITE_BUFFERS"] = "1";
  // The variant decides, and a server refuses a flag beside its variable.
  delete process.env["ETCD_IO_THREADS"];
  if (values.mutants) return findMutants(seed, args);
  const matching = VARIANTS.filter((variant) => only.test(variant.join("+")));
  const variants = variantsFor(matching, { seed, size });
  const rounds = Number(values.rounds);
  let failed = 0;
  for (const variant of variants) {
    const world = await play({ variant, seed, size, rounds, skein: skeinProgram() });
    console.log(`${variant.join("+")}: ${world.history.revision} revisions`);
    if (values.verbose || world.failure !== null) {
      console.log(`  counts: ${world.tally.toString()}\n  errors: ${world.errors.toString()}`);
    }
    if (world.failure === null) continue;
    failed += 1;
    for (const { name, log } of world.cluster.members) console.log(name, log.slice(-2000));
    console.log(`last fault: ${world.lastFault}\n`, world.failure);
  }
  return { passed: variants.length - failed, failed };
}

function findMutants(seed: number, args: readonly string[]): Promise<LongResult> {
  const mutants = readMutants(path.join(import.meta.dirname, "mutants"));
  const search = async (root: string, variants: readonly Variant[]) => {
    const skein = skeinAt(root);
    for (const variant of variants) {
      const { failure, cluster } = await play({ variant, seed, size: "full", rounds: 1, skein });
      if (failure === null) continue;
      const text = [String(failure), ...cluster.members.map(({ log }) => log)].join("\n");
      return { trial: variant, text, isUnrelated: !(failure instanceof WrongAnswer) };
    }
    return null;
  };
  return testMutants({ mutants, trialsOf: variantsOf, search }, args);
}

/** A mutant whose name begins with a feature, such as `threads-`, meets only variants with it. */
function variantsOf(mutant: Mutant): readonly Variant[] {
  const named = VARIANTS.filter((each) => each.some((name) => mutant.name.startsWith(`${name}-`)));
  return named.length > 0 ? named : VARIANTS;
}

async function start(variant: Variant, dir: string, skein: ServerProgram): Promise<ProcessCluster> {
  const flags = [
    "--log-level=info",
    `--snapshot-count=${KEPT_ENTRIES}`,
    `--snapshot-catchup-entries=${KEPT_ENTRIES}`,
  ];
  // A repair would replace the wrong bytes that this suite looks for.
  const own = ["--self-repair=false", `--io-threads=${variant.includes("threads") ? 2 : 0}`];
  if (variant.includes("small-memory")) own.push("--memory-limit=256MiB");
  // The memory limit bounds the logs of shards, so that a follower soon needs a Raft snapshot.
  if (variant.includes("shards")) own.push("--shards=4", "--memory-limit=512MiB");
  if (variant.includes("encryption")) {
    writeFileSync(`${dir}/key`, Buffer.alloc(32, "large values").toString("base64"));
    own.push(`--encryption-key-file=${dir}/key`);
  }
  const hasEtcd = variant.includes("etcd");
  const makers = ["skein", "skein", hasEtcd ? "etcd" : "skein"] as const;
  const memberFlags = [own, own, hasEtcd ? [] : own];
  if (!variant.includes("tls")) return ProcessCluster.start(makers, { flags, memberFlags, skein });
  const ca = await TestAuthority.create(dir);
  const server = await ca.issue("member");
  flags.push(`--cert-file=${server.certFile}`, `--key-file=${server.keyFile}`);
  flags.push(...ca.serverFlags(server, "peer-"));
  const credentials = { tls: { caFile: ca.own.certFile } };
  return ProcessCluster.start(makers, { flags, memberFlags, skein, scheme: "https", credentials });
}

function play(plan: Plan): Promise<World> {
  const { variant, seed, skein } = plan;
  return withTempDir(async (dir) => {
    const cluster = await start(variant, dir, skein);
    const world = new World(cluster, variant.includes("shards"));
    const prng = new Prng(seed * VARIANTS.length + VARIANTS.indexOf(variant));
    const recording = new AbortController();
    const recorders = cluster.members.map(async (member) => {
      using caller = new Caller(world, member, prng);
      await record(world, caller.client, recording.signal);
    });
    const clients = runClients(world, prng);
    try {
      await causeFaults(world, prng.fork(), plan);
      world.end.abort();
      await clients;
      await world.until("end of the history", async () => world.history.waitingChecks === 0);
    } catch (error) {
      world.fail(error as Error);
    }
    recording.abort();
    await cluster.stop();
    await Promise.all([clients, ...recorders]);
    return world;
  });
}

async function causeFaults(world: World, prng: Prng, { rounds, size }: Plan): Promise<void> {
  const faults = new Faults(world, prng);
  for (let round = 0; round < rounds; round += 1) await faults.round(size);
  using caller = new Caller(world, world.cluster.members[0]!, prng);
  await world.until("watch fragment", async () => {
    await watchFragments(caller);
    return world.tally.counts.has("watch fragment");
  });
  const required = world.hasShards ? REQUIRED_CHECKS : [...REQUIRED_CHECKS, "compaction hash"];
  const missing = () => required.filter((name) => !world.tally.counts.get(name));
  const last = world.history.revision + EXTRA_REVISIONS_MAX;
  while (missing().length > 0) {
    if (world.history.revision > last) throw new Error(`never happened: ${missing().join(", ")}`);
    await world.write(KEPT_ENTRIES);
  }
  await faults.checkMembers();
}
