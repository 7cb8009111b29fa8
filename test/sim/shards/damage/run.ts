import { Prng } from "../../../../src/base/prng.ts";
import * as skein from "../../../../src/proto/gen/skeinpb.ts";
import { Routing } from "../../../../src/shards/protocol/routing.ts";
import { Calls } from "../../cluster/simulation/calls.ts";
import { Clients } from "../../cluster/simulation/clients.ts";
import { HistoryChecker } from "../../cluster/simulation/history-checker.ts";
import { LeaseChecker } from "../../cluster/simulation/lease-checker.ts";
import { RepairCluster, replicaOf } from "../../repair/cluster.ts";
import type { Outcome, Plan } from "../../seeds/plan.ts";
import { Violation, type ViolationKind } from "../../seeds/violation.ts";
import { Bank } from "../bank.ts";
import { Executions } from "../executions.ts";
import { placementProblem } from "../placement-check.ts";
import { groupsOf, keySpaceOf, shardedWorld } from "../world.ts";
import { copyOf, type FileCopy } from "./files.ts";
import { DAMAGE_FAULTS, DamageNemesis, isSound, raftOf } from "./nemesis.ts";

/** How long faults happen, in virtual ms. */
export const TROUBLE_MS = 12_000;
const SHARDS = 6;
/** Reads go on while a shard takes no writes, so a rush needs a limit. */
const RUSH_READS_MAX = 200;
const CHECK_INTERVAL_MS = 1000;
const CONVERGENCE_MS = 60_000;
/** The numbers of members and of replicas. */
const SHAPES = [
  [3, 3],
  [4, 3],
  [5, 5],
  [4, 3],
] as const;

function newCluster(seed: number, prng: Prng): RepairCluster {
  const [members, shardReplicas] = SHAPES[seed % SHAPES.length]!;
  const config = { shards: SHARDS, shardReplicas, selfRepairIntervalMs: CHECK_INTERVAL_MS };
  // Most logs are too short to rebuild a file.
  const shardLogTuning = { logBytes: prng.between(10, 100) * 1024, segmentBytes: 64 * 1024 };
  const diskMs = { min: 0.5, max: 4 };
  return new RepairCluster(
    shardedWorld(prng.uint32(), { members, config, shardLogTuning, diskMs }),
  );
}

/** The files of a cluster with the same flags, and so with the same ids. */
function foreignFiles(seed: number, prng: Prng): (group: number) => FileCopy {
  const { world, machines } = newCluster(seed, prng);
  world.start();
  for (let at = 0; at < 30; at += 1) world.put(world.newLeader(), `foreign${at}`, "");
  world.clock.runFor(500);
  const [host] = machines;
  const groups = raftOf(host!).groups();
  return (group) => copyOf(host!, groups.includes(group) ? group : groups[0]!);
}

/** A sharded cluster under load, with one damage after another, amid splits and moves. */
class DamageSimulation {
  readonly cluster: RepairCluster;
  readonly #plan: Plan;
  readonly #prng: Prng;
  readonly #checker = new HistoryChecker(new LeaseChecker());
  readonly executions = new Executions(this.#checker, Routing.even(SHARDS, SHARDS));
  readonly #calls: Calls;
  readonly #nemesis: DamageNemesis;

  constructor(plan: Plan) {
    const prng = (this.#prng = new Prng(plan.seed));
    this.#plan = plan;
    this.cluster = newCluster(plan.seed, prng);
    const { world } = this.cluster;
    if (prng.chance(0.3)) world.tuning = { ...world.tuning, msPerRead: 0.02 };
    this.#calls = new Calls(world, prng.fork());
    this.#nemesis = new DamageNemesis(this.cluster, prng.fork(), foreignFiles(plan.seed, prng));
  }

  /** @throws Violation */
  live(): void {
    const cluster = this.cluster;
    const prng = this.#prng;
    const { clock, tally, machines } = cluster;
    for (const host of machines) {
      host.start();
      host.onRepair = () => {
        if (!this.#nemesis.replaced.has(host))
          cluster.problems.push(`all of ${host.name} is repaired`);
      };
    }
    this.#until("start", () => isSound(cluster));
    const shared = { clock, tally, calls: this.#calls, checker: this.#checker };
    const clients = new Clients({ ...shared, prng: prng.fork() });
    const loads = [clients, new Bank({ ...shared, prng: prng.fork() })];
    for (const load of loads) load.start(1);
    // Only a rush reads single keys, which one shard answers alone.
    clock.startTimer(TROUBLE_MS / 2, () => clients.rush(RUSH_READS_MAX));
    const endMs = clock.monotonicMs() + Math.min(TROUBLE_MS, this.#plan.troubleMsMax);
    while (clock.monotonicMs() < endMs) this.#round();
    for (const load of loads) load.stop();
    this.#until("full placement", () => this.#isPlaced());
    // Time for the requests that clients have given up, and for some comparisons.
    cluster.run(8000);
    this.#until("full placement", () => this.#isPlaced());
    this.#judge();
  }

  #round(): void {
    const cluster = this.cluster;
    const prng = this.#prng;
    const kind = DAMAGE_FAULTS[prng.below(DAMAGE_FAULTS.length)]!;
    const isOfMember = kind === "wiped member" || kind === "older member";
    this.#nemesis.remember();
    cluster.run(prng.below(500));
    if (isOfMember) this.#until("full placement", () => this.#isPlaced());
    const undo = isOfMember ? null : this.#reshape();
    cluster.run(prng.below(400));
    if (!this.#plan.without.includes(kind) && cluster.machines.every((it) => it.isServing)) {
      cluster.tally.count(kind);
      const [victim] = this.#nemesis.inject(kind);
      cluster.run(prng.below(400));
      if (!isOfMember && prng.chance(0.3)) {
        cluster.tally.count("power");
        victim?.crash("power");
        victim?.start();
      }
    }
    cluster.run(1.5 * CHECK_INTERVAL_MS);
    undo?.();
    this.#until("repair", () => (isOfMember ? this.#isPlaced() : isSound(cluster)));
  }

  /** May begin a split, or moves. Returns the function that ends the drain, if there is one. */
  #reshape(): (() => void) | null {
    const { machines, tally, world } = this.cluster;
    const leader = this.cluster.leader()?.machine.member;
    if (leader && this.#prng.chance(0.3)) {
      const { sequencer, splitter } = keySpaceOf(leader);
      const large = sequencer.ledger.routing.table.ranges.find(({ first, end }) => end - first > 1);
      if (large !== undefined) splitter.split(large.group);
      tally.count("split", Number(large !== undefined));
    }
    if (machines.length === world.config.shardReplicas || this.#prng.chance(0.5)) return null;
    const { id } = machines[this.#prng.below(machines.length)]!;
    tally.count("drain");
    this.#drain(id, skein.ShardDrainRequestAction.DRAIN);
    this.cluster.run(this.#prng.below(1000));
    return () => this.#drain(id, skein.ShardDrainRequestAction.UNDO);
  }

  #drain(id: bigint, action: number): void {
    const request = skein.encodeShardDrainRequestToBytes({ id, action });
    let isDone = false;
    const ask = (): void => {
      this.#calls.ask("skeinpb.Shards/Drain", request, (outcome) => {
        isDone = outcome?.ok === true;
        if (!isDone) this.cluster.clock.startTimer(100, ask);
      });
    };
    ask();
    this.#until("answer to a drain", () => isDone);
  }

  #isPlaced(): boolean {
    const members = this.cluster.machines.map(({ machine }) => machine.member!);
    return isSound(this.cluster) && placementProblem(members) === null;
  }

  /** All answers were right, and each replica has exactly the keys that the history leaves. */
  #judge(): void {
    const { machines } = this.cluster;
    this.executions.publish(replicaOf(machines[0]!)!.store.currentRevision);
    const problems = [...this.#checker.check()];
    const live = new Map<string, Uint8Array>();
    for (const { key, kind } of [...this.executions.history.values()].flat()) {
      if (kind === "put") live.set(String(key), key);
      else live.delete(String(key));
    }
    for (const { name, machine } of machines) {
      const { routing } = keySpaceOf(machine.member!).sequencer.ledger;
      if (machine.member!.replica.alarms.list(0).length > 0) problems.push(`${name} has an alarm`);
      for (const [group, { keys }] of groupsOf(machine.member!)) {
        const { length } = [...live.values()].filter((key) => routing.groupOf(key) === group);
        if (length !== keys.store.keyCount) problems.push(`${name} has other keys in ${group}`);
      }
    }
    if (problems.length > 0) throw new Violation("answer", problems.slice(0, 5).join("\n"));
  }

  #until(what: string, isDone: () => boolean): void {
    for (let passedMs = 0; !isDone(); passedMs += 100) {
      const [wrong] = this.#checker.problems;
      if (wrong !== undefined) throw new Violation("answer", wrong);
      if (passedMs >= CONVERGENCE_MS)
        throw new Violation("liveness", `no ${what}\n${this.#show()}`);
      this.#nemesis.followRemedies();
      this.cluster.run(100);
    }
  }

  #show(): string {
    const { machines } = this.cluster;
    if (isSound(this.cluster))
      return String(placementProblem(machines.map((it) => it.machine.member!)));
    const lines = machines.map((host) => {
      if (!host.isServing) return `${host.name}: ${host.exit?.message ?? "starting"}`;
      const groups = raftOf(host)
        .groups()
        .map((group) => {
          const { applied, commit, leader, lost } = raftOf(host).status(group)!;
          return `${group}: ${applied}/${commit} led ${leader !== null} lost ${lost.length}`;
        });
      return `${host.name}: ${groups.join("; ")}`;
    });
    return lines.join("\n");
  }
}

/** Runs one simulation. The plan determines everything that happens. */
export function runPlan(plan: Plan): Outcome {
  const simulation = new DamageSimulation(plan);
  const { cluster, executions } = simulation;
  const nowMs = (): number => cluster.clock.monotonicMs();
  return outcomeOf(cluster, () => executions.during(nowMs, () => simulation.live()));
}

/** Runs `live`, and reports its violation or its exception. */
export function outcomeOf(cluster: RepairCluster, live: () => void): Outcome {
  const { clock, tally } = cluster;
  let wrong: ViolationKind | null = null;
  let message = "";
  try {
    live();
  } catch (error) {
    wrong = error instanceof Violation ? error.wrong : "crash";
    message = error instanceof Violation ? error.message : String((error as Error).stack);
  }
  const { hash } = cluster;
  return { wrong, message, atMs: clock.monotonicMs(), counts: [...tally.counts], hash };
}
