/**
 * Three voters and six learners with `--learner-reads`, as real processes. Clients write at the
 * voters and read at each learner, while members are killed and cut off. Porcupine must find the
 * history linearizable. It must then refuse a history with serializable reads, which shows that
 * the faults do leave learners behind.
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdirSync } from "node:fs";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { Prng } from "../../../src/base/prng.ts";
import { Client, type ClientOptions } from "../../../src/client/index.ts";
import { freePorts } from "../../integration/server-process.ts";
import { until, waitFor } from "../../until.ts";
import { PeerNetwork } from "../antithesis/peer-network.ts";
import { type Caller, History, nowUs, type Operation } from "./history.ts";
import { type Maker, type Process, ProcessCluster } from "./processes.ts";
import { ask, CALL_MS, leaderOf } from "./raft-snapshots.ts";

const ROOT = path.join(import.meta.dirname, "../../..");
const EVIDENCE_DIR = path.join(ROOT, ".cache/learner-reads");
const VOTERS = 3;
const LEARNERS = 6;
/** The program of the voters. With etcd, every leader is etcd. The learners always run Skein. */
const VOTER_MAKERS: readonly Maker[] = ["skein", "etcd"];
/** How often each kind of fault occurs. */
const ROUNDS = { ci: 1, full: 4 } as const;
const KEYS = ["a", "b"];
/** Short, so that each caller begins several calls during a fault. */
const TIMEOUT_MS = 1000;
/** A caller pauses between two calls, so that two cores can run all nine members. */
const PAUSE_MS = { min: 0, max: 40 } as const;
/** A fault lasts until so many puts have succeeded, and then for some more time. */
const PUTS_PER_FAULT = 10;
const HOLD_MS = { min: 1000, max: 2500 } as const;

/** A fault hits one voter, or none, and some learners. */
interface Fault {
  readonly kind: "kill" | "cut";
  readonly voter: "leader" | "follower" | null;
  /** The voter is frozen until the others have written. It then still believes that it leads. */
  readonly isFrozen?: true;
}

const CUT_LEADER: Fault = { kind: "cut", voter: "leader" };
const FAULTS: readonly Fault[] = [
  CUT_LEADER,
  { kind: "cut", voter: "leader", isFrozen: true },
  { kind: "kill", voter: "leader" },
  { kind: "cut", voter: "follower" },
  { kind: "cut", voter: null },
  { kind: "kill", voter: null },
];

/** Runs one cluster for each program of the voters. `--only skein` or `--only etcd` selects one. */
export async function run({ seed, size, args }: LongOptions): Promise<LongResult> {
  const { values } = parseArgs({ args: [...args], options: { only: { type: "string" } } });
  const makers = VOTER_MAKERS.filter((maker) => new RegExp(values.only ?? "", "u").test(maker));
  const build = [path.join(ROOT, "scripts/test/oracles.ts"), "etcd-3.7", "porcupine"];
  execFileSync(process.execPath, build, { stdio: "inherit" });
  mkdirSync(EVIDENCE_DIR, { recursive: true });
  const faults = Array.from({ length: ROUNDS[size] }, () => FAULTS).flat();
  let failed = 0;
  for (const maker of makers) {
    const stem = path.join(EVIDENCE_DIR, `seed-${seed}-${maker}`);
    const trial = await Trial.start(maker, new Prng(seed));
    try {
      await trial.addLearners();
      const history = await trial.record(faults, false);
      const verdict = await history.judge(stem);
      console.log(`${maker} voters, ${faults.length} faults, ${countsOf(history)}: ${verdict}`);
      assert.equal(verdict, "Ok", `see ${stem}.json and its picture`);
      const control = await (await trial.record([CUT_LEADER], true)).judge(`${stem}-serializable`);
      console.log(`${maker} voters, serializable reads under one cut: ${control}`);
      assert.equal(control, "Illegal", "the check has missed stale reads");
    } catch (error) {
      failed += 1;
      console.log(`${maker} voters: ${error instanceof Error ? error.stack : String(error)}`);
      for (const { name, log } of trial.members) console.log(name, log.slice(-1000));
    } finally {
      await trial.stop();
    }
  }
  return { passed: makers.length - failed, failed };
}

function countsOf({ answered }: History): string {
  const puts = answered.filter(({ kind }) => kind === "put").length;
  return `${puts} puts, ${answered.length - puts} gets`;
}

/** One cluster, with the relays between its members. */
class Trial {
  readonly members: readonly Process[];
  readonly #voters: readonly Process[];
  readonly #learners: readonly Process[];
  readonly #cluster: ProcessCluster;
  readonly #network: PeerNetwork;
  /** Draws only the faults, so that they depend on nothing but the seed. */
  readonly #prng: Prng;

  private constructor(cluster: ProcessCluster, prng: Prng) {
    this.members = cluster.members;
    this.#voters = cluster.members.slice(0, VOTERS);
    this.#learners = cluster.members.slice(VOTERS);
    this.#cluster = cluster;
    this.#network = new PeerNetwork(cluster.members);
    this.#prng = prng;
  }

  static async start(maker: Maker, prng: Prng): Promise<Trial> {
    const ports = await freePorts(VOTERS + LEARNERS);
    const makers = Array.from({ length: VOTERS }, () => maker);
    const cluster = await ProcessCluster.start(makers, {
      newcomers: LEARNERS,
      newcomerMaker: "skein",
      flags: [`--max-learners=${LEARNERS}`, "--strict-reconfig-check=false"],
      memberFlags: ports.map((port, at) => [
        `--listen-peer-urls=http://127.0.0.1:${port}`,
        ...(at < VOTERS ? [] : ["--learner-reads"]),
      ]),
    });
    const trial = new Trial(cluster, prng);
    await trial.#network.listen(ports);
    return trial;
  }

  async addLearners(): Promise<void> {
    const serves = (member: Process) =>
      waitFor(`a read at ${member.name}`, () => ask(member, CALL_MS, ({ kv }) => kv.range("k")));
    for (const [at, learner] of this.#learners.entries()) {
      const others = this.members.slice(0, VOTERS + at);
      await Promise.all(others.map(serves));
      await ask(this.#voters[0]!, CALL_MS, ({ cluster }) =>
        cluster.memberAdd([learner.peerUrl], { isLearner: true }),
      );
      // The learner asks any member for the member list, so all must have applied the change.
      await Promise.all(others.map(serves));
      this.#cluster.join(learner, others);
      await serves(learner);
    }
  }

  /** Makes calls while `faults` occur one after the other. */
  async record(faults: readonly Fault[], serializable: boolean): Promise<History> {
    const history = new History();
    const keys = KEYS.map((key) => `${serializable ? "serializable" : "linearizable"}/${key}`);
    const prng = new Prng(this.#prng.uint32());
    const end = new AbortController();
    const loops: Promise<void>[] = [];
    const start = (member: string, options: ClientOptions, putChance: number): void => {
      const loop = async (id: number): Promise<void> => {
        using client = new Client({ ...options, timeoutMs: TIMEOUT_MS });
        const caller: Caller = { id, member, client };
        while (!end.signal.aborted) {
          if (prng.chance(putChance)) await history.put(caller, prng.pick(keys));
          else await history.get(caller, prng.pick(keys), serializable);
          await sleep(prng.between(PAUSE_MS.min, PAUSE_MS.max));
        }
      };
      loops.push(loop(loops.length));
    };
    for (const { id, endpoint } of this.#voters) start(id, { endpoints: endpoint }, 0.8);
    for (const { id, endpoint } of this.#learners) start(id, { endpoints: endpoint }, 0);
    const endpoints = this.#voters.map(({ endpoint }) => endpoint);
    const readReplicas = this.#learners.map(({ endpoint }) => endpoint);
    start("any", { endpoints, readReplicas }, 0.3);
    try {
      await this.#untilAllServe(history);
      for (const fault of faults) {
        await this.#inject(fault, history);
        await this.#untilAllServe(history);
      }
    } finally {
      end.abort();
      await Promise.all(loops);
    }
    return history;
  }

  async stop(): Promise<void> {
    await this.#cluster.stop();
    this.#network.close();
  }

  /** So a history cannot pass because some learner has stopped answering. */
  async #untilAllServe(history: History): Promise<void> {
    const sinceUs = nowUs();
    for (const { id, name } of this.members) {
      const isAnswer = ({ member, startUs }: Operation) => member === id && startUs > sinceUs;
      await until(() => history.answered.some(isAnswer), { what: `an answer of ${name}` });
    }
  }

  async #inject(fault: Fault, history: History): Promise<void> {
    const prng = this.#prng;
    const first = prng.between(0, LEARNERS - 1);
    const count = prng.between(2, LEARNERS - 2);
    const holdMs = prng.between(HOLD_MS.min, HOLD_MS.max);
    const heldBytes = prng.pick(["late", "lost"] as const);
    const leader = await waitFor("a leader", () => leaderOf(this.#voters));
    const victims = [...this.#learners, ...this.#learners].slice(first, first + count);
    if (fault.voter === "leader") victims.push(leader);
    if (fault.voter === "follower") victims.push(this.#voters.find((each) => each !== leader)!);

    const repair =
      fault.kind === "kill" ? await this.#kill(victims) : this.#cut(victims, heldBytes);
    if (fault.isFrozen) leader.child!.kill("SIGSTOP");
    const sinceUs = nowUs();
    const isNewPut = ({ kind, startUs }: Operation) => kind === "put" && startUs > sinceUs;
    await until(() => history.answered.filter(isNewPut).length >= PUTS_PER_FAULT, {
      what: `puts during ${JSON.stringify(fault)}`,
    });
    if (fault.isFrozen) leader.child!.kill("SIGCONT");
    await sleep(holdMs);
    repair();
  }

  /** Returns a function that starts the members again. */
  async #kill(victims: readonly Process[]): Promise<() => void> {
    await Promise.all(victims.map((member) => this.#cluster.end(member, "SIGKILL")));
    return () => {
      for (const member of victims) this.#cluster.launch(member);
    };
  }

  /** Separates `side` from all other members, but not from clients. Returns the repair. */
  #cut(side: readonly Process[], heldBytes: "late" | "lost"): () => void {
    const others = this.members.filter((member) => !side.includes(member));
    const partitions = side.flatMap((member) => others.map((other) => ({ member, other })));
    for (const partition of partitions) this.#network.cut(partition);
    return () => {
      for (const partition of partitions) this.#network.heal(partition, heldBytes);
    };
  }
}
