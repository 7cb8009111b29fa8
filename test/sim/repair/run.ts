import { Prng } from "../../../src/base/prng.ts";
import type { Logger } from "../../../src/platform/logger.ts";
import { encodeAlarmRequestToBytes } from "../../../src/proto/gen/etcdserverpb.ts";
import { calm } from "../../../src/sim/cluster/nemesis-target.ts";
import { blackout, crash, type Fault, isolate, stall } from "../../../src/sim/workload/nemeses.ts";
import { every, mix, type Timeline } from "../../../src/sim/workload/timeline.ts";
import { Calls } from "../cluster/simulation/calls.ts";
import { HistoryChecker } from "../cluster/simulation/history-checker.ts";
import { Clients } from "../cluster/simulation/clients.ts";
import { LeaseChecker } from "../cluster/simulation/lease-checker.ts";
import { probeMember } from "../cluster/simulation/final-probe.ts";
import { ClusterWorld } from "../cluster/world.ts";
import { isEncryptedSeed } from "../encryption.ts";
import type { Outcome, Plan } from "../seeds/plan.ts";
import { Violation, type ViolationKind } from "../seeds/violation.ts";
import { SILENT } from "../sim-member.ts";
import { accidentSimulation } from "./accidents.ts";
import { RepairCluster, replicaOf } from "./cluster.ts";
import { CANARY, readableFiles } from "./damage.ts";
import { witnessSimulation } from "./damaged-witness.ts";
import { DamageFaults } from "./faults.ts";
import { OperatorSimulation } from "./operator-run.ts";
import { supervisorSimulation } from "./supervisor.ts";

/** How long faults happen, in virtual ms. */
export const TROUBLE_MS = 10_000;
const DAMAGE_GAP_MS = { minMs: 200, maxMs: 1200 } as const;
const FAULT_GAP_MS = { minMs: 1500, maxMs: 7000 } as const;
/** Time limit for all repairs after the faults. Each may need a refused attempt and a restart. */
const CONVERGENCE_MS = 60_000;
/** A run ends after this long without a healthy majority: longer than a repair waits for one. */
const HOPELESS_MS = 22_000;
const LOOK_MS = 50;
const CLIENTS = 2;

/** A cluster under load whose members' files are damaged, amid crashes and partitions. */
class RepairSimulation {
  readonly #plan: Plan;
  readonly #prng: Prng;
  readonly cluster: RepairCluster;
  readonly #checker = new HistoryChecker(new LeaseChecker());
  readonly #calls: Calls;
  readonly #clients: Clients;
  readonly #damage: DamageFaults;
  readonly #ends = new Set<() => void>();
  readonly #leaders = new Map<number, bigint>();
  #isCalm = false;
  /** Ordinary Raft snapshots have spread the wrong value to every member that could object. */
  #isWrongEverywhere = false;

  constructor(plan: Plan, prng: Prng, world: ClusterWorld) {
    this.#plan = plan;
    this.#prng = prng;
    world.tuning = {
      walSegmentBytes: 32 * 1024,
      ...(prng.chance(0.3) ? { msPerRead: 0.2 } : {}),
      beforeRun: ({ service: { watch }, start, store }, _surroundings, run) => {
        const published = watch.published.bind(watch);
        watch.published = () => {
          this.#checker.published(start.memberId.toString(16), store, world.clock.monotonicMs());
          published();
        };
        run();
      },
    };
    this.cluster = new RepairCluster(world);
    this.#calls = new Calls(world, prng.fork());
    const { clock, tally } = this.cluster;
    const shared = { clock, calls: this.#calls, checker: this.#checker, tally };
    this.#clients = new Clients({ ...shared, prng: prng.fork() });
    this.#damage = new DamageFaults(this.cluster, prng.fork());
  }

  /** @throws Violation */
  live(): void {
    const { cluster } = this;
    for (const host of cluster.machines) {
      host.start();
      host.onRepaired = () => {
        if (cluster.canaryOf(host) !== "wrong" || this.#isWrongEverywhere) return;
        cluster.problems.push(`the repair of ${host.name} has copied the wrong value`);
      };
    }
    this.#writeCanary();
    this.#look();
    this.#clients.start(CLIENTS);
    const others = [crash<object>("kill"), crash<object>("power"), stall(), isolate(), blackout()];
    this.#play(every(this.#prng.fork(), FAULT_GAP_MS, mix(...others.map((f) => [1, f] as const))));
    this.#play(every(this.#prng.fork(), DAMAGE_GAP_MS, this.#damage.draw));
    this.#run(Math.min(TROUBLE_MS, this.#plan.troubleMsMax), () => false);
    this.#isCalm = true;
    for (const end of this.#ends) end();
    this.#ends.clear();
    calm(cluster);
    this.#clients.stop();
    const isRepaired = this.#converge();
    const problems = this.#checker.check();
    if (problems.length > 0) throw new Violation("answer", problems.slice(0, 5).join("\n"));
    if (isRepaired) this.#judge();
    const leaks = cluster.world.isEncrypted ? cluster.machines.flatMap(readableFiles) : [];
    if (leaks.length > 0) throw new Violation("answer", `plain text in ${leaks.join(", ")}`);
    cluster.tally.count(isRepaired ? "whole again" : "left to the operator");
  }

  #writeCanary(): void {
    const { world } = this.cluster;
    const { key, value } = CANARY;
    const write = this.#checker.began("canary", () => [{ key, value, lease: 0n }]);
    if (!world.put(world.newLeader(), key, value).ok) throw new Error("no canary");
    this.cluster.canaryRevision = this.#checker.last;
    this.#checker.wrote(write, this.#checker.last, true);
    // Until all members have published their names, and have the canary in their files.
    this.#run(500, () => false);
  }

  /** Checks regularly that each term has one leader, and that no alarm is raised without cause. */
  #look(): void {
    const { cluster } = this;
    for (const replica of cluster.machines.flatMap((host) => replicaOf(host) ?? [])) {
      const { group, alarms } = replica;
      if (alarms.list(0).length > 0 && !this.#damage.hasDiverged) {
        cluster.problems.push("the alarm was raised, although no value is wrong");
      }
      if (!group.isLeader) continue;
      const known = this.#leaders.get(group.term) ?? group.id;
      this.#leaders.set(group.term, known);
      if (known !== group.id) cluster.problems.push(`two members led in term ${group.term}`);
    }
    if (this.#damage.hasDiverged) {
      this.#isWrongEverywhere ||= cluster.machines.every((h) => cluster.canaryOf(h) === "wrong");
    }
    cluster.clock.startTimer(LOOK_MS, () => this.#look());
  }

  #play(timeline: Timeline<Fault<object>>): void {
    const { atMs, what } = timeline.next().value!;
    const { clock, tally } = this.cluster;
    clock.startTimer(Math.max(0, atMs + 2000 - clock.monotonicMs()), () => {
      if (this.#isCalm) return;
      const end = this.#plan.without.includes(what.kind) ? null : what.begin(this.cluster);
      this.#play(timeline);
      if (end === null) return;
      tally.count(what.kind);
      this.#ends.add(end);
      clock.startTimer(what.forMs, () => {
        if (this.#ends.delete(end)) end();
      });
    });
  }

  /** Waits for all repairs. Returns false if none is possible, for want of a healthy majority. */
  #converge(): boolean {
    const { cluster } = this;
    const { machines, clock } = cluster;
    const hasRight = (host: (typeof machines)[number]): boolean =>
      cluster.canaryOf(host) === (this.#isWrongEverywhere ? "wrong" : "right");
    const isHealthy = (host: (typeof machines)[number]): boolean => {
      // A member with a damaged page serves, but it may have neither a hash nor a snapshot.
      if (replicaOf(host)?.storage.backend.damage) return false;
      const own = replicaOf(host)?.membership.get(host.id);
      return own?.isLearner === false && hasRight(host) && !host.marks.has("copied");
    };
    const endMs = clock.monotonicMs() + CONVERGENCE_MS;
    let healthyMs = clock.monotonicMs();
    while (clock.monotonicMs() < endMs) {
      this.#run(500, () => false);
      if (machines.filter(isHealthy).length >= cluster.quorum) healthyMs = clock.monotonicMs();
      // A member may start on a damaged value, and plan its repair only then.
      const isRepairDue = machines.some((host) => replicaOf(host)?.storage.backend.damage);
      const isIdle = this.#clients.busy === 0 && !isRepairDue;
      if (isIdle && cluster.isWhole() && machines.every(hasRight)) {
        // A restart finds the flipped bits that are still there.
        const damaged = machines.find((host) => host.isDamaged);
        if (damaged === undefined) return true;
        damaged.crash("kill");
        damaged.start();
      } else if (clock.monotonicMs() - healthyMs > HOPELESS_MS) return false;
    }
    const states = machines.map((host) => {
      const state = replicaOf(host)?.group.appliedIndex ?? "down";
      return `${host.name}: ${state}, canary ${cluster.canaryOf(host)}`;
    });
    throw new Violation("liveness", `a healthy majority repaired nothing\n${states.join("\n")}`);
  }

  /** All members have all acknowledged writes and one hash, and the cluster takes writes. */
  #judge(): void {
    const { world, machines, tally } = this.cluster;
    const leader = world.newLeader();
    for (const { memberId: memberID, type: alarm } of leader.member!.replica.alarms.list(0)) {
      tally.count("alarm");
      world.call(
        leader,
        "Maintenance/Alarm",
        encodeAlarmRequestToBytes({ action: 2, memberID, alarm }),
      );
    }
    const { store } = leader.member!.replica;
    if (store.currentRevision < this.#checker.shown) {
      throw new Violation("answer", `revision ${this.#checker.shown} is lost`);
    }
    const answers = machines.map(({ machine }) => probeMember(machine.member!));
    this.#run(CONVERGENCE_MS, () => answers.every(({ hash }) => hash !== null));
    const hashes = answers.map(({ hash }) => hash);
    const isRemembered = store.compactRevision === store.currentRevision;
    if (new Set(hashes).size > 1 && !isRemembered) {
      throw new Violation("answer", `hashes differ: ${hashes.join(", ")}`);
    }
  }

  #run(limitMs: number, isDone: () => boolean): void {
    const answers = this.#checker.problems;
    this.cluster.run(limitMs, () => answers.length > 0 || isDone());
    if (answers.length > 0) throw new Violation("answer", answers[0]!);
  }
}

function loggerOf(log: (line: string) => void, nowMs: () => number, own = {}): Logger {
  return {
    enabled: () => true,
    log: (_level, message, fields) => {
      log(`${nowMs().toFixed(0)} ${JSON.stringify({ ...own, ...fields })} ${message}`);
    },
    with: (fields) => loggerOf(log, nowMs, { ...own, ...fields }),
  };
}

/** In half of the runs, a member that was away for a second needs a Raft snapshot. */
function newWorld(prng: Prng, logger: Logger = SILENT): ClusterWorld {
  const config = {
    snapshotCount: prng.between(15, 100),
    snapshotCatchupEntries: prng.chance(0.5) ? prng.between(1, 10) : 500,
    selfRepairIntervalMs: prng.between(500, 4000),
  };
  const size = prng.chance(0.1) ? 5 : 3;
  return new ClusterWorld(prng.uint32(), size, { config, logger, diskMs: { min: 0.5, max: 8 } });
}

/** The simulations of particular accidents, by the remainder of the seed after a division by 12. */
const SCRIPTED: Readonly<Partial<Record<number, typeof accidentSimulation>>> = {
  0: accidentSimulation,
  6: accidentSimulation,
  8: witnessSimulation,
  10: supervisorSimulation,
};

/**
 * Runs one simulation: odd seeds have damage, and even seeds have operators' events. For some even
 * seeds, these are the accidents of SCRIPTED. The plan determines everything that
 * happens. `log` gets all log lines.
 */
export function runPlan(plan: Plan, log?: (line: string) => void): Outcome {
  const prng = new Prng(plan.seed);
  const world: ClusterWorld = newWorld(prng, log && loggerOf(log, () => world.clock.monotonicMs()));
  world.isEncrypted = isEncryptedSeed(plan.seed, []);
  const Simulation = plan.seed % 2 === 1 ? RepairSimulation : OperatorSimulation;
  const scripted = SCRIPTED[plan.seed % 12];
  const simulation = scripted?.(plan, prng, world) ?? new Simulation(plan, prng, world);
  let wrong: ViolationKind | null = null;
  let message = "";
  try {
    simulation.live();
  } catch (error) {
    wrong = error instanceof Violation ? error.wrong : "crash";
    message = error instanceof Violation ? error.message : String((error as Error).stack);
  }
  const { clock, tally, hash } = simulation.cluster;
  return { wrong, message, atMs: clock.monotonicMs(), counts: [...tally.counts], hash };
}
