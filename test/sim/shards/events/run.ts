// A sharded cluster whose operator wipes, rolls back and misconfigures two of five members. They
// are a majority of some groups, but a minority of the control group, which remembers every write.

import { Prng } from "../../../../src/base/prng.ts";
import * as pb from "../../../../src/proto/gen/etcdserverpb.ts";
import { putBytes } from "../../cluster/world.ts";
import { probe } from "../../probe.ts";
import { accidentSimulation } from "../../repair/accidents.ts";
import { RepairCluster } from "../../repair/cluster.ts";
import type { RepairHost } from "../../repair/host.ts";
import { Operator, type Volume } from "../../repair/operator.ts";
import type { Outcome, Plan } from "../../seeds/plan.ts";
import { Violation } from "../../seeds/violation.ts";
import { shardedWorld } from "../world.ts";
import { isSound } from "../damage/nemesis.ts";
import { outcomeOf } from "../damage/run.ts";
import { sometimesLarge } from "../../../value-sizes.ts";

/** The kinds of operators' events. Each can be left out. */
export const OPERATOR_EVENTS = ["roll back", "wipe", "rejoin", "wrong directory"] as const;
/** How long events happen, in virtual ms. */
export const TROUBLE_MS = 8000;
const MEMBERS = 5;
/** Enough puts to reach every group. */
const PUTS = 30;
/** About one of these puts has 4 KiB to 1 MiB. */
const LARGE_CHANCE = 0.03;
/** The time for a request in a healthy cluster. */
const REQUEST_MS = 100;
/** The time for elections and restarts. */
const SETTLE_MS = 3000;
const SETTLE_ROUNDS_MAX = 10;

/**
 * The cluster may stop serving. It must not give out a revision twice, deny an acknowledged write,
 * crash, or report a health that differs from what its clients get.
 */
class OperatorSimulation {
  readonly cluster: RepairCluster;
  readonly #plan: Plan;
  readonly #prng: Prng;
  readonly #operator: Operator;
  readonly #victims: readonly RepairHost[];
  /** The acknowledged keys, by revision. */
  readonly #keys = new Map<number, string>();
  readonly #values = new Map<string, string>();
  #puts = 0;

  constructor(plan: Plan) {
    const prng = (this.#prng = new Prng(plan.seed));
    const world = shardedWorld(prng.uint32(), { members: MEMBERS, config: { shards: MEMBERS } });
    this.#plan = plan;
    this.cluster = new RepairCluster(world);
    this.#operator = new Operator(this.cluster);
    this.#victims = this.cluster.machines.slice(prng.below(MEMBERS - 1)).slice(0, 2);
    for (const host of this.#victims) host.mayStop = true;
  }

  /** @throws Violation */
  live(): void {
    const { cluster } = this;
    const { clock, machines, tally } = cluster;
    for (const host of machines) host.start();
    cluster.run(2 * SETTLE_MS, () => isSound(cluster));
    this.#write(SETTLE_MS / 2);
    const endMs = clock.monotonicMs() + this.#plan.troubleMsMax;
    while (clock.monotonicMs() < endMs) this.#nextEvent();
    for (let round = 0; round < SETTLE_ROUNDS_MAX; round += 1) {
      this.#read();
      const isHealthy = this.#isAnyHealthy();
      const takesWrites = this.#write(SETTLE_MS);
      if (isHealthy === takesWrites) return tally.count(isHealthy ? "serves" : "stopped");
    }
    throw new Violation("answer", `/health is wrong: it is ${this.#isAnyHealthy()}`);
  }

  #nextEvent(): void {
    const cluster = this.cluster;
    const prng = this.#prng;
    const { machines } = cluster;
    const kind = prng.chance(0.6) ? "roll back" : this.#anyOf(OPERATOR_EVENTS);
    const victims = this.#victims.slice(Number(prng.chance(0.2)));
    const copies = victims.map((host) => this.#operator.copy(host));
    // The copies miss some terms, or writes whose resolutions are or are not in their groups' logs.
    if (prng.chance(0.3)) this.#restartAll();
    else this.#write(this.#anyOf([REQUEST_MS, SETTLE_MS / 2]));
    if (this.#plan.without.includes(kind)) return;
    cluster.tally.count(kind);
    // A new leader does not know what the victims had acknowledged.
    if (prng.chance(0.7)) for (const host of machines) host.crash("kill");
    const undoings = victims.map((host, at) => this.#apply(kind, host, copies[at]!));
    const absent = this.#anyOf(machines.filter((host) => !this.#victims.includes(host)));
    for (const host of machines) if (host !== absent) host.start();
    for (let round = 0; round < 8; round += 1) this.#write(SETTLE_MS / 6);
    for (const undo of undoings) undo?.();
    for (const host of machines) if (host !== absent || prng.chance(0.5)) host.start();
    this.#read();
  }

  /** Stops `host`, and changes its directory. May return a function that takes the change back. */
  #apply(kind: string, host: RepairHost, older: Volume): (() => void) | void {
    if (kind === "rejoin") return this.#operator.rejoin(host);
    const right = this.#operator.mount(host, kind === "roll back" ? older : undefined);
    if (kind === "wrong directory") return () => void this.#operator.mount(host, right);
  }

  #restartAll(): void {
    const { cluster } = this;
    for (const host of cluster.machines) host.crash("kill");
    for (const host of cluster.machines) host.start();
    cluster.run(2 * SETTLE_MS);
  }

  /** Puts new keys through the intact members. True if all are acknowledged within `waitMs`. */
  #write(waitMs: number): boolean {
    let left = PUTS;
    for (let count = 0; count < PUTS; count += 1) {
      const key = `k${(this.#puts += 1)}`;
      const value = sometimesLarge(this.#prng, LARGE_CHANCE, key);
      this.#values.set(key, value);
      this.#anyOf(this.#intact())?.machine.member!.call("Put", putBytes(key, value), (outcome) => {
        if (!outcome.ok) return;
        const { revision } = pb.decodePutResponse(
          outcome.message,
          0,
          outcome.message.length,
        ).header!;
        if (this.#keys.has(revision)) this.cluster.problems.push(`${key} reuses ${revision}`);
        this.#keys.set(revision, key);
        left -= 1;
      });
    }
    this.cluster.run(waitMs);
    return left === 0;
  }

  #read(): void {
    const serving = this.cluster.machines.filter(({ isServing }) => isServing);
    for (const [revision, key] of this.#keys) {
      const request = { ...pb.createRangeRequest(), key: Buffer.from(key) };
      const bytes = pb.encodeRangeRequestToBytes(request);
      this.#anyOf(serving)?.machine.member!.call("Range", bytes, (outcome) => {
        if (!outcome.ok) return;
        const [found] = pb.decodeRangeResponse(outcome.message, 0, outcome.message.length).kvs;
        if (found?.modRevision !== revision) this.cluster.problems.push(`${key} is lost`);
        else if (Buffer.from(found.value).toString() !== this.#values.get(key)) {
          this.cluster.problems.push(`${key} has a wrong value`);
        }
      });
    }
    this.cluster.run(SETTLE_MS / 3);
  }

  #isAnyHealthy(): boolean {
    let isHealthy = false;
    for (const { machine } of this.#intact()) {
      probe(machine.run!, "/health", (got) => (isHealthy ||= got.startsWith("200")));
    }
    this.cluster.run(REQUEST_MS);
    return isHealthy;
  }

  #intact(): RepairHost[] {
    return this.cluster.machines.filter((host) => host.isServing && !this.#victims.includes(host));
  }

  #anyOf<T>(items: readonly T[]): T {
    return items[this.#prng.below(Math.max(1, items.length))]!;
  }
}

function newAccidents(plan: Plan): ReturnType<typeof accidentSimulation> {
  const prng = new Prng(plan.seed);
  const shape = { members: prng.between(3, MEMBERS), config: { shards: prng.between(2, 16) } };
  return accidentSimulation(plan, prng, shardedWorld(prng.uint32(), shape));
}

/**
 * Runs one simulation. Every eighth seed has accidents of one member at a time instead. The plan
 * determines everything that happens.
 */
export function runPlan(plan: Plan): Outcome {
  const simulation = plan.seed % 8 === 0 ? newAccidents(plan) : new OperatorSimulation(plan);
  return outcomeOf(simulation.cluster, () => simulation.live());
}
