/** One round: a new cluster, etcd's workload under faults, the recovery, and etcd's checker. */
import { cpSync, existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Prng } from "../../../src/base/prng.ts";
import { freePorts } from "../../integration/server-process.ts";
import { waitFor } from "../../until.ts";
import { type Maker, ProcessCluster } from "../cluster/processes.ts";
import { ask, CALL_MS } from "../cluster/raft-snapshots.ts";
import { SlowDisk } from "../cluster/slow-disk.ts";
import type { ServerProgram } from "../ctl/servers.ts";
import { ELECTION_TIMEOUT_MS, hasEnded, Nemesis } from "./nemesis.ts";
import { PeerNetwork } from "./peer-network.ts";
import { check, readIfPresent, Workload } from "./programs.ts";
import type { Condition } from "./tally.ts";
import { type Traffic, trafficOf, type Verdict } from "./verdict.ts";

const EVIDENCE_DIR = path.join(import.meta.dirname, "../../../.cache/antithesis");
/** The longest wait for any state. Each takes seconds at most, unless the machine is starved. */
const PATIENCE_MS = 180_000;
/** After this time, the workload's last watches get one more event; see `#endWorkload`. */
const LAST_EVENT_AFTER_MS = 15_000;
const POLL_MS = 50;
/**
 * With 10 or 100 entries, a member needs a Raft snapshot after many faults. With the default, it
 * catches up from the log.
 */
const CATCHUP_ENTRIES = [10, 10, 10, 100, 5000];
/** What a sync of the slow disk takes. The workload gives up a request after 200 ms. */
const SLOW_SYNCS_MS = [20, 50, 100];
const FLAGS = [
  `--election-timeout=${ELECTION_TIMEOUT_MS}`,
  `--heartbeat-interval=${ELECTION_TIMEOUT_MS / 10}`,
  // These two are the values of etcd's own runs in Antithesis.
  "--snapshot-count=50",
  "--compaction-batch-limit=10",
  // The checker replays the log from its first entry.
  "--max-wals=0",
  "--log-level=info",
];

/** The cluster of a round. The seed decides its faults, but not the workload's requests. */
export interface RoundPlan {
  readonly seed: number;
  readonly makers: readonly Maker[];
  readonly ioThreads: number;
  readonly skein: ServerProgram;
  /** The first member, which runs Skein, has slow syncs for the whole round. */
  readonly hasSlowDisk?: boolean;
}

/** How a round ended. */
export interface RoundResult extends Verdict {
  readonly traffic: Traffic;
  /** What the round has met while requests were sent, with one item for each occurrence. */
  readonly conditions: readonly Condition[];
  /** The folder with logs, reports and data directories, if the round failed or had no verdict. */
  readonly evidence: string | null;
}

/** Plays one round, and stops all of its processes. */
export async function playRound(plan: RoundPlan): Promise<RoundResult> {
  mkdirSync(EVIDENCE_DIR, { recursive: true });
  const dir = mkdtempSync(path.join(EVIDENCE_DIR, `seed-${plan.seed}-`));
  const prng = new Prng(plan.seed);
  const ports = await freePorts(plan.makers.length);
  const slowDisk = plan.hasSlowDisk ? new SlowDisk(dir) : null;
  slowDisk?.delay(prng.pick(SLOW_SYNCS_MS));
  const cluster = await ProcessCluster.start(plan.makers, {
    skein: plan.skein,
    wrappers: [slowDisk?.wrapper ?? []],
    flags: [...FLAGS, `--snapshot-catchup-entries=${prng.pick(CATCHUP_ENTRIES)}`],
    memberFlags: plan.makers.map((maker, at) => [
      `--listen-peer-urls=http://127.0.0.1:${ports[at]}`,
      `--log-outputs=${logFileOf(dir, at)}`,
      ...(maker === "skein" ? [`--io-threads=${plan.ioThreads}`] : []),
    ]),
  });
  const round = new Round(dir, cluster, prng);
  // A paused member would outlive an interrupted run.
  const kill = (): void => round.kill();
  process.on("exit", kill);
  try {
    return await round.play(ports);
  } finally {
    process.off("exit", kill);
    round.kill();
    await cluster.stop();
  }
}

function logFileOf(dir: string, at: number): string {
  return path.join(dir, `m${at}.log`);
}

class Round {
  readonly #dir: string;
  readonly #cluster: ProcessCluster;
  readonly #network: PeerNetwork;
  readonly #nemesis: Nemesis;
  #workload: Workload | null = null;
  #conditions: Condition[] = [];

  constructor(dir: string, cluster: ProcessCluster, prng: Prng) {
    this.#dir = dir;
    this.#cluster = cluster;
    this.#network = new PeerNetwork(cluster.members);
    this.#nemesis = new Nemesis(cluster, this.#network, prng);
  }

  async play(peerPorts: readonly number[]): Promise<RoundResult> {
    const { members } = this.#cluster;
    await this.#network.listen(peerPorts);
    const trouble = await this.#drive().then(
      () => null,
      (error: Error) => error.message,
    );
    await Promise.all(members.map((member) => this.#cluster.end(member, "SIGKILL")));
    const workloadLog = this.#workload?.log ?? "";
    const verdict: Verdict =
      trouble === null
        ? await check(this.#dir, members, workloadLog)
        : { outcome: "failed", reason: trouble };
    const isKept = verdict.outcome === "failed" || verdict.outcome === "no verdict";
    if (isKept) this.#keepEvidence(workloadLog);
    else rmSync(this.#dir, { recursive: true });
    return {
      ...verdict,
      traffic: trafficOf(workloadLog),
      conditions: this.#conditions,
      evidence: isKept ? this.#dir : null,
    };
  }

  kill(): void {
    this.#workload?.kill();
    this.#network.close();
    for (const { child } of this.#cluster.members) child?.kill("SIGKILL");
  }

  /** @throws Error if a member ends by itself, or the cluster or a watch does not recover. */
  async #drive(): Promise<void> {
    await this.#until("start of the cluster", () => this.#allServe());
    const workload = new Workload(this.#dir, this.#cluster.members);
    this.#workload = workload;
    const { trafficOver } = workload;
    const giveUp = AbortSignal.timeout(PATIENCE_MS);
    await this.#nemesis.run(AbortSignal.any([trafficOver, giveUp]));
    this.#conditions = [...this.#nemesis.conditions, ...this.#loggedConditions()];
    if (!trafficOver.aborted) throw new Error("the workload does not stop sending requests");
    await this.#until("recovery from the faults", () => this.#allServe());
    await this.#endWorkload(workload);
    await this.#until("common revision", () => this.#compareHashes());
    this.#assertAllRun();
  }

  async #until(what: string, look: () => Promise<boolean>): Promise<void> {
    const lookAtRunning = (): Promise<boolean> => {
      this.#assertAllRun();
      return look();
    };
    await waitFor(what, lookAtRunning, PATIENCE_MS);
  }

  #assertAllRun(): void {
    const ended = this.#cluster.members.find(hasEnded);
    if (ended === undefined) return;
    const { exitCode, signalCode } = ended.child!;
    throw new Error(`${ended.name} ended by itself with ${signalCode ?? exitCode}`);
  }

  /** Every member answers a linearizable read. A write would spoil the workload's history. */
  async #allServe(): Promise<boolean> {
    for (const member of this.#cluster.members) {
      await ask(member, CALL_MS, (client) => client.kv.get("probe"));
    }
    return true;
  }

  /**
   * If the last revision is compacted before a member's watch has seen it, the workload watches
   * from the next revision, and waits for an event. That event comes long after all its requests.
   */
  async #endWorkload(workload: Workload): Promise<void> {
    const lastEventMs = performance.now() + LAST_EVENT_AFTER_MS;
    while (!workload.hasEnded && performance.now() < lastEventMs) await sleep(POLL_MS);
    if (workload.hasEnded) return;
    await this.#until("last write", async () => {
      await ask(this.#cluster.members[0]!, CALL_MS, (client) => client.kv.put("last", "event"));
      return true;
    });
    await this.#until("last event on every watch", () => Promise.resolve(workload.hasEnded));
  }

  /** False while the members are at different revisions. @throws Error if their hashes differ. */
  async #compareHashes(): Promise<boolean> {
    const answers = await Promise.all(
      this.#cluster.members.map((member) =>
        ask(member, CALL_MS, (client) => client.maintenance.hashKv({ revision: 0 })),
      ),
    );
    const ranges = answers.map((each) => `${each.compactRevision} to ${each.hashRevision}`);
    if (new Set(ranges).size > 1) return false;
    const hashes = answers.map(({ hash }) => hash);
    if (new Set(hashes).size === 1) return true;
    throw new Error(`the hashes of revisions ${ranges[0]} differ: ${hashes.join(", ")}`);
  }

  /** Takes the conditions from what the members have logged. Only Skein's installs count. */
  #loggedConditions(): Condition[] {
    return this.#cluster.members.flatMap(({ maker }, at): Condition[] => {
      if (maker !== "skein") return ["etcd members"];
      const log = readIfPresent(logFileOf(this.#dir, at));
      const installs = log.match(/"msg":"applied snapshot"/g) ?? [];
      const hasThreads = log.includes('"msg":"starting I/O threads"');
      return [
        hasThreads ? "members with I/O threads" : "members without I/O threads",
        ...installs.map(() => "snapshot installs" as const),
      ];
    });
  }

  #keepEvidence(workloadLog: string): void {
    writeFileSync(path.join(this.#dir, "workload.log"), workloadLog);
    writeFileSync(path.join(this.#dir, "faults.log"), this.#nemesis.log.join("\n"));
    for (const { id, log, dataDir } of this.#cluster.members) {
      writeFileSync(path.join(this.#dir, `${id}.stderr`), log);
      if (existsSync(dataDir)) cpSync(dataDir, path.join(this.#dir, id), { recursive: true });
    }
  }
}
