/**
 * Compares the members again and again, under writes, slow compactions, pauses and restarts. No
 * comparison may find a difference. Then one is planted, and the comparison must name its member.
 */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { Prng } from "../../../src/base/prng.ts";
import { Client, EtcdError } from "../../../src/client/index.ts";
import { divergence } from "../../../src/doctor/compare/rules.ts";
import type { Facts } from "../../../src/doctor/facts.ts";
import { takeHashes } from "../../../src/doctor/node/comparison.ts";
import { Examiner } from "../../../src/doctor/node/examiner.ts";
import type { Maker } from "../../compat/cluster/processes.ts";
import { Clinic, eventually } from "./clinic.ts";
import { caughtUp, changeValue, skipEntries } from "./divergence.ts";

/** Three voters. */
export interface Topology {
  readonly makers: readonly Maker[];
  readonly learner?: Maker;
  readonly kind?: "shards" | "standby";
}

/** etcd runs only beside the next minor version. */
export const TOPOLOGIES: Readonly<Record<string, Topology>> = {
  "3.7 with a learner": { makers: ["etcd", "etcd", "etcd"], learner: "etcd" },
  "3.4 and 3.5": { makers: ["etcd-3.4", "etcd-3.5", "etcd-3.4"] },
  "3.5, 3.6 and skein": { makers: ["etcd-3.5", "etcd-3.6", "skein"] },
  "3.6, 3.7 and skein": { makers: ["etcd-3.6", "etcd", "skein"], learner: "skein" },
  shards: { makers: ["skein", "skein", "skein"], kind: "shards" },
  standby: { makers: ["skein", "skein", "skein"], kind: "standby" },
};

const TIMEOUT_MS = 1500;
const COMPARISONS_PER_FAULT = 4;
const FAULTS = ["none", "idle", "empty", "pause", "kill", "stop"] as const;

/** The first member compacts slowly, and a member that comes back often needs a Raft snapshot. */
function flagsOf(maker: Maker, at: number): string[] {
  const isOld = maker === "etcd-3.4" || maker === "etcd-3.5";
  const batch = `--${isOld ? "experimental-" : ""}compaction-batch-limit=${at === 0 ? 3 : 1000}`;
  return ["--snapshot-count=50", batch, ...(isOld ? [] : ["--snapshot-catchup-entries=10"])];
}

function ignoreFailure(error: unknown): void {
  if (!(error instanceof EtcdError)) throw error;
}

/** Puts, deletes and compacts a few keys. */
class Load implements AsyncDisposable {
  isPaused = false;
  readonly #client: Client;
  readonly #prng: Prng;
  readonly #writers: Promise<void>[];
  #isStopped = false;

  constructor({ cluster }: Clinic, prng: Prng) {
    const endpoints = cluster.members.slice(0, 3).map(({ endpoint }) => endpoint);
    this.#client = new Client({ endpoints, timeoutMs: TIMEOUT_MS });
    this.#prng = prng;
    this.#writers = Array.from({ length: 4 }, () => this.#write());
  }

  /** Compacts at the current revision, after it has deleted all keys or none. */
  async rest(isEmpty: boolean): Promise<void> {
    const { kv } = this.#client;
    this.isPaused = true;
    await sleep(50);
    const { header } = await kv.delete(isEmpty ? "k/" : "none", { prefix: true });
    await kv.compact(header.revision);
  }

  async #write(): Promise<void> {
    while (!this.#isStopped) {
      if (!this.isPaused) await this.#writeOnce().catch(ignoreFailure);
      await sleep(this.#prng.pick([0, 5, 30]));
    }
  }

  async #writeOnce(): Promise<void> {
    const { kv } = this.#client;
    const key = `k/${this.#prng.below(200)}`;
    const { header } = await (this.#prng.chance(0.2) ? kv.delete(key) : kv.put(key, key));
    if (this.#prng.chance(0.005)) await kv.compact(header.revision - this.#prng.pick([0, 30]));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#writers);
    this.#client.close();
  }
}

/** What `skeinctl doctor --hash` finds out about the members, with shorter waits. */
async function examine({ cluster }: Clinic): Promise<Facts> {
  const client = { endpoints: cluster.members.map(({ endpoint }) => endpoint) };
  using examiner = new Examiner({ client, timeoutMs: TIMEOUT_MS, metricsUrls: [], sampleMs: 0 });
  const facts = await examiner.examine();
  const connect = (endpoint: string) => examiner.clientWithoutRetries(endpoint);
  const hashes = await takeHashes(facts, { connect, timeoutMs: TIMEOUT_MS, isRequested: true });
  return { ...facts, hashes };
}

async function start(topology: Topology, primary: Clinic | null): Promise<Clinic> {
  const { makers, learner, kind } = topology;
  const standby = ["--federation-name=west", `--standby-of=http://${primary?.member(0).endpoint}`];
  const clinic = await Clinic.start(makers, {
    flags: kind === "shards" ? ["--shards=6"] : kind === "standby" ? standby : [],
    memberFlags: [...makers, learner ?? "skein"].map(flagsOf),
    ...(learner && { newcomers: 1, newcomerMaker: learner }),
  });
  if (learner === undefined) return clinic;
  const newcomer = clinic.member(3);
  await eventually(() => clinic.client.cluster.memberAdd([newcomer.peerUrl], { isLearner: true }));
  clinic.cluster.join(newcomer, clinic.cluster.members.slice(0, 3));
  return clinic;
}

/** The comparisons begin when the member comes back, so they see it start and catch up. */
async function inject(clinic: Clinic, load: Load, prng: Prng): Promise<string> {
  const fault = prng.pick(FAULTS);
  const victim = prng.pick(clinic.cluster.members);
  load.isPaused = false;
  await sleep(300);
  if (fault === "idle" || fault === "empty")
    await load.rest(fault === "empty").catch(ignoreFailure);
  if (fault === "pause") {
    victim.child!.kill("SIGSTOP");
    await sleep(prng.between(200, 1500));
    victim.child!.kill("SIGCONT");
  }
  if (fault === "kill" || fault === "stop") {
    await clinic.cluster.end(victim, fault === "kill" ? "SIGKILL" : "SIGTERM");
    await sleep(prng.between(0, 1000));
    clinic.cluster.launch(victim);
  }
  return `${fault} of ${victim.name}`;
}

/** Injects `rounds` faults. */
export async function nemesis(topology: Topology, seed: number, rounds: number): Promise<void> {
  const prng = new Prng(seed);
  await using primary = topology.kind === "standby" ? await Clinic.start(["skein"]) : null;
  await using clinic = await start(topology, primary);
  const counts = { comparisons: 0, matched: 0, hashed: 0 };
  {
    await using load = new Load(primary ?? clinic, prng.fork());
    for (let round = 0; round < rounds; round++) {
      const fault = await inject(clinic, load, prng);
      for (let count = 0; count < COMPARISONS_PER_FAULT; count++) {
        const facts = await examine(clinic);
        const evidence = JSON.stringify([facts.revisions, facts.hashes]);
        assert.deepEqual(divergence(facts), [], `seed ${seed}, ${fault}: ${evidence}`);
        counts.comparisons += 1;
        counts.matched += Number(facts.revisions.matched.length >= topology.makers.length);
        counts.hashed += Number(typeof facts.hashes !== "string");
      }
      for (const voter of clinic.cluster.members.slice(0, 3)) await caughtUp(voter);
    }
  }
  console.log(`       ${JSON.stringify(counts)}`);
  assert.ok(counts.matched > 0, "the revisions were never compared");
  assert.ok(counts.hashed > 0 || topology.kind === "shards", "the hashes were never compared");
  await findPlanted(clinic, topology, prng);
}

/** Skein notices such damage by itself, so only an etcd member gets it. */
async function findPlanted(clinic: Clinic, { makers }: Topology, prng: Prng): Promise<void> {
  const places = makers.flatMap((maker, at) => (maker === "skein" ? [] : [at]));
  if (places.length === 0) return;
  const at = prng.pick(places);
  const isSkipped = prng.chance(0.5);
  // More entries would come as a Raft snapshot, which repairs the member.
  if (isSkipped) await skipEntries(clinic, at, prng.between(1, 5));
  else await changeValue(clinic, at);
  await eventually(async () => {
    const found = divergence(await examine(clinic)).map(({ id, values }) => [id, values["name"]]);
    assert.deepEqual(found, [[isSkipped ? "diverged" : "diverged-hash", `m${at}`]]);
  });
}
