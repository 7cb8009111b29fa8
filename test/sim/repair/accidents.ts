// Accidents of one member at a time. The other members are a majority that has lost nothing, so the
// oracle is strict: they keep taking writes, and keep every write that they have acknowledged.
// A force is no such accident, unless it is refused; see `forces.ts`.

import type { Prng } from "../../../src/base/prng.ts";
import { type ClusterWorld, putBytes } from "../cluster/world.ts";
import { probe } from "../probe.ts";
import type { Plan } from "../seeds/plan.ts";
import { Violation } from "../seeds/violation.ts";
import { RepairCluster, replicaOf } from "./cluster.ts";
import { drawForce, Forces } from "./forces.ts";
import type { RepairHost } from "./host.ts";
import { BUMPS, Operator, type Volume } from "./operator.ts";

/** What can happen to the member. A sharded cluster has only the first two. */
const ACCIDENTS = ["wipe", "roll back", "restore", "force"] as const;
export type Accident = Exclude<(typeof ACCIDENTS)[number], "force">;

/** Time for an election, and for every member to hear from the others. */
const SETTLE_MS = 3000;
/** The limit for a join, and for a write after an accident. */
const PATIENCE_MS = 40_000;
/** A rollout asks `/readyz` this often, which is far more often than Kubernetes does. */
const PROBE_MS = 20;
/** Enough puts to reach most groups of a sharded cluster. */
const PUTS = 8;

/** A cluster, its operator and the oracle. Every method throws a Violation if a check fails. */
export class Accidents {
  readonly cluster: RepairCluster;
  readonly operator: Operator;
  /** For each host, copies of its directory, the oldest first. */
  readonly #copies = new Map<RepairHost, Volume[]>();
  readonly #acknowledged: string[] = [];
  #puts = 0;

  constructor(cluster: RepairCluster, operator = new Operator(cluster)) {
    this.cluster = cluster;
    this.operator = operator;
  }

  /** Starts all members together, or grows the cluster from its first member. */
  found(isGrown: boolean): void {
    const { cluster, operator } = this;
    const backUp = (): void => {
      const serving = cluster.machines.filter(({ isServing }) => isServing);
      this.requireWrites(serving.slice(0, 1));
      for (const host of serving) {
        this.#copies.set(host, [...(this.#copies.get(host) ?? []), operator.copy(host)]);
      }
    };
    if (isGrown) operator.grow(backUp);
    for (const host of cluster.machines) host.start();
    for (const host of cluster.machines) this.awaitReady(host);
    backUp();
    this.requireWrites(cluster.machines);
  }

  /**
   * Lets `kind` happen to `host`. The other members are frozen during its next `frozenStarts`
   * starts, in each of which it may reach a higher term and acknowledge writes. `variant` chooses
   * the copy for a rollback, and one of BUMPS for a restore.
   */
  strike(host: RepairHost, kind: Accident, frozenStarts: number, variant = 0): void {
    const { cluster, operator } = this;
    const others = cluster.machines.filter((other) => other !== host);
    host.crash("kill");
    host.mayStop = true;
    if (kind === "restore") operator.restore(host, operator.snapshot(others[0]!), BUMPS[variant]);
    else if (kind === "wipe") operator.mount(host);
    else operator.mount(host, this.#copies.get(host)!.splice(variant, 1)[0]);
    for (let start = 0; start < frozenStarts; start += 1) this.#startUnheard(host, others);
    for (const other of others) other.resume();
    host.start();
    cluster.run(SETTLE_MS);
    this.requireWrites(others);
    // This is the operator's command to begin a new cluster, whose writes the old one lacks.
    if (kind === "restore" && frozenStarts > 0) return;
    // A write that the member acknowledges from now on must reach the cluster.
    this.#acknowledged.push(...this.#write([host]));
    if (host.exit !== null && frozenStarts > 0) {
      this.#acknowledged.push(...this.#startUnheard(host, others));
      for (const other of others) other.resume();
    }
    this.requireWrites(others);
    this.requireKeys(others[0]!);
  }

  /** Wipes `host`, and starts it with its usual flags and --rejoin. Waits only for `/readyz`. */
  rejoin(host: RepairHost): void {
    this.operator.rejoin(host);
    host.start();
    this.awaitReady(host);
  }

  awaitReady(host: RepairHost): void {
    let answer = "";
    let isReady = false;
    const onAnswer = (got: string): void => void (isReady ||= (answer = got).startsWith("200"));
    for (let waitedMs = 0; waitedMs < PATIENCE_MS; waitedMs += PROBE_MS) {
      if (host.machine.run !== null) probe(host.machine.run, "/readyz", onAnswer);
      // Virtual time advances only to a timer.
      this.cluster.clock.startTimer(PROBE_MS, () => {});
      this.cluster.run(PROBE_MS);
      if (isReady) return;
    }
    throw new Violation("liveness", `${host.name} is not ready: ${host.exit?.message ?? answer}`);
  }

  /** Waits until `hosts` acknowledge a whole round of puts. */
  requireWrites(hosts: readonly RepairHost[]): void {
    const { clock } = this.cluster;
    for (const endMs = clock.monotonicMs() + PATIENCE_MS; clock.monotonicMs() < endMs;) {
      const keys = this.#write(hosts);
      this.#acknowledged.push(...keys);
      if (keys.length === PUTS) return;
    }
    const alarms = replicaOf(hosts[0]!)?.alarms.list(0).length;
    throw new Violation("liveness", `the healthy majority takes no writes; alarms: ${alarms}`);
  }

  /** Reads all acknowledged keys through `host`. */
  requireKeys({ name, machine }: RepairHost): void {
    const lost = this.#acknowledged.find((key) => this.cluster.world.get(machine, key) !== "");
    if (lost !== undefined) throw new Violation("answer", `${name} lacks ${lost}`);
  }

  /** Freezes `others`, and restarts `host`. Returns the keys that it then acknowledges. */
  #startUnheard(host: RepairHost, others: readonly RepairHost[]): string[] {
    for (const other of others) other.stall();
    host.crash("kill");
    host.start();
    this.cluster.run(SETTLE_MS / 2, () => host.isServing);
    return this.#write([host]);
  }

  /** Puts new keys through `hosts`, and returns those that were acknowledged in time. */
  #write(hosts: readonly RepairHost[]): string[] {
    const keys: string[] = [];
    for (let at = 0; at < PUTS; at += 1) {
      const key = `k${(this.#puts += 1)}`;
      const host = hosts[at % hosts.length]!;
      if (!host.isServing) continue;
      host.machine.member!.call("Put", putBytes(key, ""), ({ ok }) => ok && keys.push(key));
    }
    this.cluster.clock.startTimer(SETTLE_MS / 6, () => {});
    this.cluster.run(SETTLE_MS / 6);
    return [...keys];
  }
}

/** One run: accidents with their remedy, and rollouts that wipe all members in turn. */
export function accidentSimulation(plan: Plan, prng: Prng, world: ClusterWorld) {
  world.tuning = { ...world.tuning, walSegmentBytes: 32 * 1024 };
  const cluster = new RepairCluster(world);
  return { cluster, live: () => live(cluster, plan, prng) };
}

function live(cluster: RepairCluster, plan: Plan, prng: Prng): void {
  const { machines, tally, world } = cluster;
  const accidents = new Accidents(cluster);
  accidents.found(prng.chance(0.6));
  const isSharded = world.config.shards !== undefined;
  // The second accident meets a cluster that has replaced a member. Shards make a run slow.
  for (let round = 0; round < (isSharded ? 1 : 2); round += 1) {
    // Only the first member of a grown cluster has flags that name no other member.
    const host = machines[prng.chance(0.7) ? 0 : prng.below(machines.length)]!;
    const kind = ACCIDENTS[prng.below(isSharded ? 2 : ACCIDENTS.length)]!;
    const frozenStarts = prng.below(4);
    const variant = prng.below(3);
    if (plan.without.includes(kind)) continue;
    if (kind === "force") {
      const forces = new Forces(accidents, host);
      if (frozenStarts > 0) return forces.play(drawForce(prng));
      forces.byMistake();
    } else accidents.strike(host, kind, frozenStarts, variant);
    accidents.rejoin(host);
    accidents.requireWrites(machines);
    tally.count("majority kept serving");
  }
  if (plan.without.includes("rejoin")) return;
  for (const host of machines) accidents.rejoin(host);
  accidents.requireWrites(machines);
  accidents.requireKeys(machines[0]!);
  tally.count("wiped in turn");
}
