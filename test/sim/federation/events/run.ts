import { Prng } from "../../../../src/base/prng.ts";
import {
  decodePromoteResponse,
  encodePromoteRequestToBytes,
  SynchronousState,
} from "../../../../src/proto/gen/skeinpb.ts";
import { probe } from "../../probe.ts";
import type { Outcome, Plan } from "../../seeds/plan.ts";
import { Tally } from "../../seeds/tally.ts";
import { Violation, type ViolationKind } from "../../seeds/violation.ts";
import { Calls, decoded, getRequest, putRequest } from "../calls.ts";
import { type Copy, copyOf } from "../directories.ts";
import { FAULTS, pick, primaryOf, WITNESS_TTL_S } from "../faults.ts";
import { FederationWorld, type Host, serves, stateOf, statusOf } from "../world.ts";
import { appliedKeys, Checker, wrong } from "./checker.ts";
import { type EventField, EVENTS } from "./events.ts";
import { awaitsNamesake, freeName, isSettled, recover } from "./operator.ts";

/** How long events happen in each round, in virtual ms. */
export const TROUBLE_MS = 7000;
const ROUNDS = 2;
const GAP_MS = { min: 50, max: 3000 } as const;
const DURATION_MS = { min: 200, max: 7000 } as const;
/** Longer than the silence after which a standby counts as gone, with time for a seed. */
const NAMESAKE_MS = 8000;
/** These events last for `NAMESAKE_MS`, and end together with all others. */
const LONG_EVENTS = ["namesake", "roll back two", "restart while fenced"];
/** After the last event: time for elections, the witness's lease, and seeds with their retries. */
const STEADY_MS = 20_000;
/** After the last event, a cluster that must stop has done so within this time. */
const FENCED_MS = 8000;
/** Longer than the time limit of a request. */
const ANSWER_MS = 8000;
const ORDINARY_FAULTS = [
  "member crash",
  "cluster crash",
  "cluster cut off",
  "link cut",
  "switchover",
];
export const KINDS = [...Object.keys(EVENTS), ...ORDINARY_FAULTS];

/** Rounds of operators' events under load. Each ends with a steady state and a recovery. */
class EventSimulation {
  readonly #plan: Plan;
  readonly #faultTarget: EventField;
  readonly #calls: Calls;
  #writes = 0;

  constructor(plan: Plan) {
    this.#plan = plan;
    this.#faultTarget = newField(plan.seed);
    const { world, clusters, checker } = this.#faultTarget;
    this.#calls = new Calls(world);
    world.tuning = (host) => ({
      walSegmentBytes: 32 * 1024,
      beforeRun: (replica, _surroundings, run) => {
        if (clusters.includes(host.cluster)) checker.observe(host, replica);
        run();
      },
    });
  }

  run(): Outcome {
    const { world, tally } = this.#faultTarget;
    let kind: ViolationKind | null = null;
    let message: string = "";
    try {
      this.#setUp();
      for (let round = 1; round <= ROUNDS && this.#round(round === ROUNDS); round += 1);
    } catch (thrown) {
      const error = thrown as Error;
      const isStuck = error.message.startsWith("never happened");
      kind = error instanceof Violation ? error.wrong : isStuck ? "liveness" : "crash";
      message = kind === "crash" ? String(error.stack) : error.message;
      if (kind === "answer") message += `\n${world.describe()}`;
    }
    const atMs = world.clock.monotonicMs();
    return { wrong: kind, message, atMs, counts: [...tally.counts], hash: atMs + this.#writes };
  }

  #setUp(): void {
    const { world, clusters, witness, usesWitness, isSynchronous, checker } = this.#faultTarget;
    const [primary, ...standbys] = clusters;
    world.start(primary!.hosts);
    world.until("a first cluster", () =>
      primary!.hosts.every((host) => host.member?.host.isServing),
    );
    this.#faultTarget.beginning.set(primary!, copyOf(world, primary!));
    world.start([...clusters.flatMap(({ hosts }) => hosts), ...(usesWitness ? witness.hosts : [])]);
    const isReady = (): boolean => standbys.every((cluster) => serves(cluster, "STANDBY"));
    world.until("standbys", () => isReady() && serves(primary!, "PRIMARY"));
    if (usesWitness) this.#calls.useWitness(primary!, witness, WITNESS_TTL_S);
    if (isSynchronous) this.#calls.useSynchronous(primary!, standbys[0]!);
    checker.settled();
    this.#takeCopies();
  }

  /** Returns false if no cluster remembers the federation any more. */
  #round(isLast: boolean): boolean {
    const faultTarget = this.#faultTarget;
    const { world, prng, clusters, checker } = faultTarget;
    this.#trouble();
    world.clock.runFor(FENCED_MS);
    if (!clusters.some((each) => checker.hasLineage(each))) return false;
    this.#checkFences();
    this.#settle(STEADY_MS - FENCED_MS);
    this.#checkHealth();
    if (!isSettled(faultTarget)) recover(faultTarget);
    // The next events then hit the recovery.
    if (!isLast && prng.chance(0.4)) return true;
    // A witness that is set up again may remember more than all clusters, and fence the primary.
    this.#settle(STEADY_MS, () => this.#freeName());
    if (
      clusters.some(({ hosts }) =>
        /the witness (knows|remembers)/u.test(statusOf(hosts[0]!)?.problem ?? ""),
      ) ||
      awaitsNamesake(faultTarget)
    )
      recover(faultTarget);
    this.#settle(STEADY_MS, () => this.#freeName());
    world.until("the recovery", () => isSettled(faultTarget), 2 * STEADY_MS);
    const hosts = clusters.flatMap((each) => each.hosts);
    const texts = (): string[] =>
      hosts.map(
        (host) =>
          `${statusOf(host)?.header!.revision} ${statusOf(host) && appliedKeys(host).join()}`,
      );
    this.#calls.put(hosts[0]!, "last", "");
    world.until("equal data", () => new Set(texts()).size === 1);
    const isActive = (): boolean =>
      statusOf(hosts[0]!)?.synchronousState === SynchronousState.ACTIVE;
    if (statusOf(hosts[0]!)!.synchronous !== "") world.until("synchronous mode", isActive);
    checker.settled();
    return true;
  }

  #settle(limitMs: number, step = (): void => {}): void {
    for (let ms = 0; ms < limitMs && !isSettled(this.#faultTarget); ms += 500) {
      step();
      this.#faultTarget.world.clock.runFor(500);
    }
  }

  /** The write shows whether synchronous mode holds while the name has no cluster. */
  #freeName(): void {
    freeName(this.#faultTarget);
    this.#put(primaryOf(this.#faultTarget).hosts[0]!);
  }

  #previewPromotion(host: Host): void {
    const request = encodePromoteRequestToBytes({ dryRun: true, force: false });
    host.member?.call("skeinpb.Federation/Promote", request, (outcome) => {
      const { world, checker } = this.#faultTarget;
      if (outcome.ok)
        world.clock.defer(() => checker.foretold(host, decoded(outcome, decodePromoteResponse)));
    });
  }

  #takeCopies(): void {
    const { world, copies } = this.#faultTarget;
    for (const [cluster, list] of copies) {
      if (cluster.hosts.every((host) => host.member?.host.isServing))
        list.push(copyOf(world, cluster));
    }
  }

  #trouble(): void {
    const faultTarget = this.#faultTarget;
    const { world, prng, tally, clusters, usesWitness, checker } = faultTarget;
    const { clock } = world;
    checker.quietMs = Number.POSITIVE_INFINITY;
    const endMs = clock.monotonicMs() + this.#plan.troubleMsMax;
    const ends = new Set<() => void>();
    const repeat = (min: number, max: number, untilMs: number, step: () => void): void => {
      clock.startTimer(prng.between(min, max), () => {
        if (clock.monotonicMs() >= untilMs) return;
        step();
        repeat(min, max, untilMs, step);
      });
    };
    const anyHost = (): Host => pick(faultTarget, pick(faultTarget, clusters).hosts);
    let overMs = endMs;
    repeat(5, 250, endMs + 3000, () => this.#put(anyHost()));
    repeat(500, 2000, endMs + NAMESAKE_MS, () => this.#previewPromotion(anyHost()));
    repeat(500, 4000, endMs, () => freeName(faultTarget));
    repeat(500, 4000, endMs, () => this.#takeCopies());
    repeat(GAP_MS.min, GAP_MS.max, endMs, () => {
      const kinds = KINDS.filter((each) => usesWitness || !each.startsWith("witness"));
      const kind = pick(faultTarget, [...kinds, "roll back", "force"]);
      const end = this.#plan.without.includes(kind)
        ? null
        : (EVENTS[kind] ?? FAULTS[kind]!)(faultTarget);
      if (end === null) return;
      world.logger?.log("info", `fault: ${kind}`);
      tally.count(kind);
      const own = (): void => {
        if (ends.delete(own)) end();
      };
      ends.add(own);
      if (LONG_EVENTS.includes(kind)) overMs = clock.monotonicMs() + NAMESAKE_MS;
      else clock.startTimer(prng.between(DURATION_MS.min, DURATION_MS.max), own);
    });
    clock.runFor(this.#plan.troubleMsMax);
    clock.runFor(Math.max(0, overMs - endMs));
    for (const end of ends) end();
    checker.quietMs = clock.monotonicMs();
  }

  /** Returns the key. */
  #put(host: Host, done: (isAcknowledged: boolean) => void = () => {}): string {
    const key = `<w${this.#writes++}>`;
    host.member?.call("Put", putRequest(key, ""), ({ ok }) => {
      const { world, checker } = this.#faultTarget;
      // The entry that begins an epoch answers queued writes, and these count for the new epoch.
      if (ok) world.clock.defer(() => checker.acknowledged(host, key));
      done(ok);
    });
    return key;
  }

  /** A cluster that answers a linearizable read must have all that any other one remembers. */
  #checkFences(): void {
    const { world, clusters, checker, tally } = this.#faultTarget;
    const hosts = clusters.map((each) => each.hosts[0]!).filter((host) => statusOf(host) !== null);
    const remembered = hosts
      .filter(({ cluster }) => checker.hasLineage(cluster))
      .map((host) => ({ name: host.name, epoch: stateOf(host)!.epoch!, keys: appliedKeys(host) }));
    let isOver = false;
    const judge = (host: Host): void => {
      if (!checker.hasLineage(host.cluster)) {
        // No hello goes to a standby that the operator has removed, so it is a cluster of its own.
        if (!checker.isExpected(host.cluster)) return tally.count("removed standby on its own");
        if (checker.hasReplacedAll(host)) return tally.count("restored with new standbys");
        wrong(`${host.name} serves, although it has lost its state`);
      }
      const { epoch: own, shared } = stateOf(host)!;
      if (checker.isWitnessWiped && shared!.witness)
        wrong(`${host.name} serves with a wiped witness`);
      const present = new Set(appliedKeys(host));
      for (const { name, epoch, keys } of remembered.filter(
        (each) => each.epoch.number >= own!.number,
      )) {
        if (epoch.id !== own!.id) wrong(`${host.name} serves beside the epoch of ${name}`);
        const missing = keys.find((key) => !present.has(key));
        if (missing !== undefined)
          wrong(`${host.name} serves, and lacks ${missing} that ${name} has`);
      }
    };
    for (const host of hosts) {
      if (statusOf(host)!.fenced) tally.count("fenced");
      host.member!.call("Range", getRequest("any"), ({ ok }) => ok && !isOver && judge(host));
    }
    world.clock.runFor(500);
    isOver = true;
  }

  /** In a steady state, the probes say what a client gets, and name the reason. */
  #checkHealth(): void {
    const { world, clusters, tally } = this.#faultTarget;
    const results = clusters.map((cluster) => {
      const host = pick(this.#faultTarget, cluster.hosts);
      const member = host.member!;
      const found: { health?: string; ready?: string; writes?: boolean; reads?: boolean } = {};
      probe(member, "/health", (answer) => void (found.health = answer));
      probe(member, "/readyz", (answer) => void (found.ready = answer));
      this.#put(host, (isAcknowledged) => void (found.writes = isAcknowledged));
      member.call("Range", getRequest("any"), ({ ok }) => void (found.reads = ok));
      return { host, found };
    });
    world.until(
      "all answers",
      () => results.every(({ found }) => Object.keys(found).length === 4),
      ANSWER_MS,
    );
    for (const { host, found } of results) {
      const { health, ready, writes, reads } = found;
      const isExplained = writes! || /"[A-Z_]+: /u.test(health!);
      if (
        health!.startsWith("200") !== writes ||
        ready!.startsWith("200") !== reads ||
        !isExplained
      )
        wrong(`the probes of ${host.name} are wrong: ${JSON.stringify(found)}`);
      tally.count(writes ? "healthy" : "unhealthy");
    }
  }
}

function newField(seed: number): EventField {
  const prng = new Prng(seed);
  const world = new FederationWorld(seed);
  world.usesStartSequence = true;
  const config = prng.chance(0.3)
    ? { snapshotCount: 40, snapshotCatchupEntries: 10, maxWals: 2 }
    : {};
  const east = world.add("east", prng.chance(0.3) ? 3 : 1, undefined, config);
  const clusters = [east, world.add("west", prng.chance(0.15) ? 3 : 1, east, config)];
  if (prng.chance(0.3)) clusters.push(world.add("north", 1, east, config));
  if (prng.chance(0.5)) world.network.latencyMs = { min: 2, max: 20 };
  const faultTarget = {
    world,
    prng,
    tally: new Tally(),
    clusters,
    witness: world.add("witness", 1),
    usesWitness: prng.chance(0.5),
    isSynchronous: prng.chance(0.65),
    shunned: new Set<never>(),
  };
  const copies = new Map(world.clusters.map((cluster) => [cluster, [] as Copy[]]));
  return { ...faultTarget, checker: new Checker(faultTarget), copies, beginning: new Map() };
}

/** Runs one seed. */
export function runPlan(plan: Plan): Outcome {
  return new EventSimulation(plan).run();
}
