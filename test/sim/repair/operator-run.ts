// A cluster under load whose operator wipes, rolls back, restores, forces and misconfigures
// members.

import type { Prng } from "../../../src/base/prng.ts";
import { calm } from "../../../src/sim/cluster/nemesis-target.ts";
import { crash, isolate } from "../../../src/sim/workload/nemeses.ts";
import { type ClusterWorld, putBytes } from "../cluster/world.ts";
import { probe } from "../probe.ts";
import type { Plan } from "../seeds/plan.ts";
import { Violation } from "../seeds/violation.ts";
import { RepairCluster, replicaOf } from "./cluster.ts";
import { deleteDatabase } from "./damage.ts";
import { DATABASE, DIRECTORIES } from "./files.ts";
import type { RepairHost } from "./host.ts";
import { keysOf, OperatorChecks } from "./operator-checks.ts";
import { BUMPS, Operator, type Volume } from "./operator.ts";

/** The kinds of operators' events. Each can be left out. */
export const OPERATOR_EVENTS = [
  "wipe",
  "rejoin",
  "roll back",
  "restore",
  "wrong directory",
  "deleted files",
  "force",
] as const;
type OperatorEvent = (typeof OPERATOR_EVENTS)[number];

const WRITE_GAP_MS = 80;
/** Time for elections, restarts and hash comparisons after the last event. */
const SETTLE_MS = 6000;
/** Limit for reaching a steady state, in such times. A refused repair alone takes four. */
const SETTLE_ROUNDS_MAX = 12;

/** One run. In a third of the runs all events hit one member, and the remedy must cure it. */
export class OperatorSimulation {
  readonly cluster: RepairCluster;
  readonly #plan: Plan;
  readonly #prng: Prng;
  readonly #operator: Operator;
  readonly #checks: OperatorChecks;
  readonly #onlyVictim: RepairHost | null;
  readonly #copies = new Map<RepairHost, Volume>();
  #snapshot: Uint8Array = new Uint8Array();
  readonly #acknowledged: string[] = [];
  #writes = 0;
  #restoreVariant = 0;
  #isCalm = false;

  constructor(plan: Plan, prng: Prng, world: ClusterWorld) {
    this.#plan = plan;
    this.#prng = prng;
    world.tuning = { walSegmentBytes: 32 * 1024 };
    this.cluster = new RepairCluster(world);
    this.#operator = new Operator(this.cluster);
    this.#checks = new OperatorChecks(this.cluster, this.#operator);
    this.#onlyVictim = prng.chance(1 / 3) ? anyOf(prng, this.cluster.machines) : null;
    this.#checks.mayMissPeers = this.#onlyVictim === null && prng.chance(0.4);
  }

  /** @throws Violation */
  live(): void {
    const { cluster } = this;
    const { machines, clock } = cluster;
    if (this.#onlyVictim === null && this.#prng.chance(0.3)) this.#operator.grow(() => {});
    for (const host of machines) host.start();
    cluster.run(SETTLE_MS, () => machines.every(({ isServing }) => isServing));
    this.#keepWriting(this.#prng.fork());
    cluster.run(500);
    this.#backUp();
    cluster.run(this.#prng.between(100, 2000));
    const endMs = clock.monotonicMs() + this.#plan.troubleMsMax;
    while (clock.monotonicMs() < endMs) this.#nextEvent(this.#prng.fork());
    calm(cluster);
    cluster.run(SETTLE_MS / 2);
    this.#isCalm = true;
    if (this.#onlyVictim !== null) this.#followRemedy(this.#onlyVictim);
    this.#checkSteadyState();
  }

  #keepWriting(prng: Prng): void {
    if (this.#isCalm) return;
    this.#write(anyOf(prng, this.cluster.machines));
    this.cluster.clock.startTimer(WRITE_GAP_MS, () => this.#keepWriting(prng));
  }

  #write({ isServing, machine }: RepairHost): string {
    const key = `k${(this.#writes += 1)}`;
    if (!isServing) return key;
    machine.member!.call("Put", putBytes(key, ""), ({ ok }) => ok && this.#acknowledged.push(key));
    return key;
  }

  #backUp(): void {
    const { machines } = this.cluster;
    for (const host of machines) this.#copies.set(host, this.#operator.copy(host));
    const source = machines.find(({ isServing }) => isServing);
    if (source !== undefined) this.#snapshot = this.#operator.snapshot(source);
  }

  /** One event on one member, a majority or all: at once, or member by member. */
  #nextEvent(prng: Prng): void {
    const { cluster } = this;
    const { machines, quorum, tally } = cluster;
    const kind = anyOf(prng, OPERATOR_EVENTS);
    const count = kind === "force" ? 1 : anyOf(prng, [1, quorum, quorum, machines.length]);
    const from = prng.below(machines.length);
    const chosen = [...machines, ...machines].slice(from, from + count);
    const victims = this.#onlyVictim === null ? chosen : [this.#onlyVictim];
    if (kind === "force" && this.#onlyVictim !== null) return;
    if (this.#plan.without.includes(kind)) return cluster.run(1000);
    tally.count(kind);
    if (kind === "restore") this.#restoreVariant = prng.below(BUMPS.length);
    if (victims.some(({ isRepairing }) => isRepairing)) tally.count("event during a repair");
    const fault = anyOf(prng, [isolate<object>(), crash<object>("power")])(prng);
    const endFault = this.#checks.mayMissPeers ? fault.begin(cluster) : null;
    const isRolling = prng.chance(0.3);
    // The other members are often stopped too, so that nobody remembers.
    const stopsAll = this.#onlyVictim === null && !isRolling && prng.chance(0.6);
    if (stopsAll) for (const host of machines) host.crash("kill");
    const state = prng.chance(0.7) ? "new" : "existing";
    const undoings = victims.map((host) => {
      const undo = this.#apply(kind, host, prng);
      host.machine.state = state;
      host.start();
      if (isRolling) cluster.run(prng.between(100, 1500));
      return undo;
    });
    // After a short pause, the next event meets a start or a repair.
    const pause = (): void => cluster.run(prng.between(0, prng.chance(0.5) ? 400 : 4000));
    pause();
    endFault?.();
    for (const undo of undoings) undo?.();
    for (const host of machines) host.start();
    if (stopsAll) pause();
    if (prng.chance(0.3)) this.#backUp();
  }

  /** Stops `host`, and changes it. May return a function that takes the change back. */
  #apply(kind: OperatorEvent, host: RepairHost, prng: Prng): (() => void) | void {
    const operator = this.#operator;
    host.crash("kill");
    switch (kind) {
      case "wipe":
        return void operator.mount(host);
      case "rejoin":
        return operator.rejoin(host);
      case "roll back":
        operator.mount(host, this.#copies.get(host));
        return void this.#copies.set(host, operator.copy(host));
      case "restore":
        return operator.restore(host, this.#snapshot, BUMPS[this.#restoreVariant]);
      case "wrong directory": {
        const right = operator.mount(host);
        return () => void operator.mount(host, right);
      }
      case "deleted files":
        return this.#deleteFiles(host, prng);
      case "force":
        this.#checks.hasGoneBack = true;
        operator.force(host);
        return () => void (host.flags = {});
    }
  }

  #deleteFiles(host: RepairHost, prng: Prng): void {
    const { disk } = host.machine;
    const volume = this.#operator.volumeOf(host);
    if (!disk.existsSync(DATABASE) || !disk.existsSync(DIRECTORIES.walDir)) return;
    volume.mayRepair = true;
    if (prng.chance(0.5)) {
      volume.keys = [];
      return deleteDatabase(host);
    }
    disk.removeTreeSync(DIRECTORIES.walDir);
    disk.syncDirSync("data/member");
    host.setAside.clear();
  }

  /** Beside a healthy majority, --rejoin on a new directory makes a listed member a voter. */
  #followRemedy(host: RepairHost): void {
    const { cluster } = this;
    let hasRejoined = false;
    for (let round = 0; round < SETTLE_ROUNDS_MAX; round += 1) {
      cluster.run(SETTLE_MS, () => cluster.isWhole() && host.isServing);
      if (cluster.isWhole() && host.isServing) return cluster.tally.count("remedy followed");
      // It has lost its directory between its removal and its addition, and so all proof.
      if (host.exit?.message.includes("does not list") && this.#operator.add(host)) {
        hasRejoined = false;
      }
      if (hasRejoined || (host.exit === null && !replicaOf(host)?.forks.isOutnumbered)) continue;
      hasRejoined = true;
      this.#operator.rejoin(host);
      host.start();
    }
    throw new Violation("liveness", `${host.name} is no voter again: ${host.exit?.message}`);
  }

  #checkSteadyState(): void {
    let problem: string | null = null;
    for (let round = 0; round < SETTLE_ROUNDS_MAX; round += 1) {
      problem = this.#problemOfRound();
      if (problem === null) return;
    }
    throw new Violation("answer", problem!);
  }

  /** Writes at each member, and compares the outcome with its health and its peers' data. */
  #problemOfRound(): string | null {
    const { cluster } = this;
    const healthy = new Set<RepairHost>();
    const written = cluster.machines.map((host) => {
      const { run } = host.machine;
      if (run !== null) probe(run, "/health", (got) => got.startsWith("200") && healthy.add(host));
      return this.#write(host);
    });
    cluster.run(SETTLE_MS / 3);
    for (const [at, host] of cluster.machines.entries()) {
      const replica = replicaOf(host);
      const takesWrites = this.#acknowledged.includes(written[at]!);
      // As in etcd, a learner is healthy although it takes no writes.
      if (replica === null || replica.service.cluster.isRestricted) continue;
      if (replica.forks.isOutnumbered) cluster.tally.count("other history refused");
      if (takesWrites !== healthy.has(host)) return `/health of ${host.name} is wrong`;
      if (!takesWrites) continue;
      const keys = new Set(keysOf(replica));
      const lost = this.#acknowledged.find((key) => !keys.has(key));
      if (lost !== undefined && !this.#checks.hasGoneBack) return `${host.name} lacks ${lost}`;
      for (const peer of cluster.machines.flatMap((other) => replicaOf(other) ?? [])) {
        if (!replica.membership.get(peer.group.id) || !peer.membership.get(host.id)) continue;
        const only = keysOf(peer).find((key) => !keys.has(key));
        if (only !== undefined) return `${host.name} takes writes, but only a peer has ${only}`;
      }
    }
    return null;
  }
}

function anyOf<T>(prng: Prng, items: readonly T[]): T {
  return items[prng.below(items.length)]!;
}
