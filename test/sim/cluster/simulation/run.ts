import { Prng } from "../../../../src/base/prng.ts";
import { DEFAULT_FEATURE_GATES, type MemberConfig } from "../../../../src/replica/config.ts";
import type { Entry } from "../../../../src/raft/types.ts";
import type { Replica } from "../../../../src/replica/replica.ts";
import { BACKOFF_MS_MAX } from "../../../../src/replica/peers/transfer-backoff.ts";
import { calm } from "../../../../src/sim/cluster/nemesis-target.ts";
import type { Fault } from "../../../../src/sim/workload/nemeses.ts";
import { every, mix, type Timeline } from "../../../../src/sim/workload/timeline.ts";
import type { Outcome, Plan } from "../../seeds/plan.ts";
import { Tally } from "../../seeds/tally.ts";
import { Violation, type ViolationKind } from "../../seeds/violation.ts";
import type { SimMember } from "../../sim-member.ts";
import { ClusterWorld } from "../world.ts";
import { type AvailabilityJudge, Calls } from "./calls.ts";
import { HistoryChecker } from "./history-checker.ts";
import { Clients } from "./clients.ts";
import { runConsumerPlan } from "./consumers/run.ts";
import { clusterFaults, unnoticedSuccessor } from "./faults.ts";
import { DISK_MS, FaultTarget, type Host } from "./fault-target.ts";
import { Holders } from "./holders.ts";
import { LeaseChecker } from "./lease-checker.ts";
import { beginLongOutage, LONG_OUTAGES } from "./long-outages.ts";
import { Operator } from "./operator.ts";
import { probeMember } from "./final-probe.ts";
import { SickMember, SICKNESSES } from "./sick-member.ts";
import { SickMinority } from "./sick-minority.ts";
import { boundTraffic } from "./traffic-checker.ts";
import { Watchers } from "./watchers.ts";

/** How long faults happen, in virtual ms. */
export const TROUBLE_MS = 12_000;
/** The same with priorities, whose transfers each need five calm seconds. */
export const PRIORITY_TROUBLE_MS = 40_000;
const FAULT_GAP_MS = { minMs: 200, maxMs: 2200 } as const;
const LOOK_MS = 0.2;
const COUNT_MS = 20;
/**
 * Network delay between members that are far from each other, in ms. More entries are then under
 * way at a time.
 */
const FAR_MS = { min: 1, max: 80 } as const;
const CLIENTS = 4;
const HOLDERS = 6;
const WATCHERS = 3;
const RUSHES = 2;
/**
 * Time limit for the cluster to reach one state after the faults, in ms. It may need elections and
 * Raft snapshots.
 */
const CONVERGENCE_MS = 30_000;
/**
 * Time for requests that clients have given up to arrive or get lost. A lost message to a peer can
 * delay those behind it for 5 s (`transport/pipeline.ts`).
 */
const STRAGGLERS_MS = 6000;
/**
 * Time limit for the end of all leases, in ms: the longest time to live, an election, and some time
 * for the disk.
 */
const LEASES_MS = 12_000;
const CALL_MS = 10_000;
/**
 * Without requests, members only send heartbeats and look at the clock. In `REST_MS`, the world may
 * take at most `REST_STEPS_MAX` steps.
 */
const REST_MS = 500;
const REST_STEPS_MAX = 2000;
const PROBLEMS_SHOWN = 5;
/** With priorities, faults are rarer, so that transfers begin and faults meet them. */
const PRIORITY_FAULT_GAP_MS = { minMs: 200, maxMs: 9000 } as const;
/** After the leadership has reached the highest priority, it must stay there for this long. */
const SETTLED_MS = 20_000;
/** The scenario of each seed, by the remainder of its division by the length of this list. */
const SCENARIOS: readonly Scenario[] = [
  ...(["sick minority", "any faults", "any faults", "any faults"] as const),
  ...(["sick minority", "long outage", "sick member", "any faults"] as const),
];
/** One seed in this many also runs the consumers through a fault, in a cluster of their own. */
const CONSUMERS_EVERY = 3;
/** The election timeouts of members whose flags differ, as they do during a rollout. */
const MIXED_TIMEOUTS_MS = [500, 1000, 2500] as const;
/** What a sync of each queue takes in addition, on members whose disks differ. */
const MIXED_SYNCS_MS = [0, 0, 20, 100] as const;

/**
 * The faults of a run:
 * - any faults: all kinds of faults overlap, and any request may fail.
 * - sick minority: only a minority has faults, and no request may fail at the other members.
 * - long outage: one fault outlasts the members' time-out for a request.
 * - sick member: one member has such a fault, and a client of all members must get past it.
 * - read replicas: any faults, with lasting learners, many gets and many changes of the leader.
 */
type Scenario = "any faults" | "sick minority" | "long outage" | "sick member" | "read replicas";

/** What distinguishes one kind of cluster simulation from another. */
interface Variant {
  readonly config?: Partial<MemberConfig>;
  /** Each machine gets a random --leader-priority. */
  readonly hasPriorities?: boolean;
  readonly scenario?: Scenario;
}

/** One cluster simulation: a cluster of whole members under load, with one fault after another. */
class ClusterSimulation {
  readonly #plan: Plan;
  readonly #hasPriorities: boolean;
  readonly #scenario: Scenario;
  readonly #prng: Prng;
  readonly #tally = new Tally();
  readonly #world: ClusterWorld;
  readonly #faultTarget: FaultTarget;
  readonly #checker = new HistoryChecker(new LeaseChecker());
  readonly #calls: Calls;
  readonly #clients: Clients;
  readonly #holders: Holders;
  readonly #watchers: Watchers;
  readonly #operator: Operator;
  /**
   * True when clocks may run at different speeds. Leases cannot be kept exactly then, so nobody
   * holds any.
   */
  readonly #isSkewed: boolean;
  /** Ends each of the faults that are in flight. */
  readonly #ends = new Set<() => void>();
  #minority: SickMinority | null = null;
  #hash = 0;
  /** Number of steps that the world has taken. */
  #steps = 0;

  constructor(plan: Plan, variant: Variant) {
    const { config = {}, hasPriorities = false, scenario = "any faults" } = variant;
    const hasSickMinority = scenario === "sick minority";
    const isJudged = hasSickMinority || scenario === "sick member";
    this.#scenario = scenario;
    this.#plan = plan;
    this.#hasPriorities = hasPriorities;
    this.#prng = new Prng(plan.seed);
    const prng = this.#prng;
    this.#isSkewed = !isJudged && prng.chance(0.2);
    const isLarge = scenario === "read replicas" || (hasSickMinority && prng.chance(0.5));
    this.#world = newWorld(prng, isLarge ? 5 : 3);
    if (!isJudged && prng.chance(0.25)) this.#mixTimeouts(prng.fork());
    if (!isJudged && prng.chance(0.3)) this.#mixDisks(prng.fork());
    Object.assign(this.#world.config, config);
    if (hasPriorities) this.#world.leaderPriorityOf = randomPriorities(prng.fork());
    if (prng.chance(0.25)) this.#world.network.latencyMs = FAR_MS;
    this.#world.tuning = {
      walSegmentBytes: 64 * 1024,
      // In half of the runs, code takes time, so that long work is done in slices.
      ...(prng.chance(0.5) ? { msPerRead: LOOK_MS } : {}),
      beforeRun: (replica, _surroundings, run) => {
        this.#observe(replica);
        run();
      },
    };
    this.#faultTarget = new FaultTarget(this.#world, this.#tally);
    this.#checker.leases.keptUntilMs = (id) => this.#faultTarget.leaseEndMs(id);
    const judge: AvailabilityJudge = {
      isHealthy: (machine, sinceMs) => this.#minority?.isHealthy(machine, sinceMs) ?? true,
      onFailure: (problem) => this.#checker.problems.push(problem),
    };
    this.#calls = new Calls(this.#world, prng.fork(), hasSickMinority ? judge : null);
    const { clock } = this.#world;
    const shared = { clock, calls: this.#calls, checker: this.#checker, tally: this.#tally };
    this.#clients = new Clients({ ...shared, prng: prng.fork() });
    this.#holders = new Holders({ ...shared, prng: prng.fork() });
    this.#watchers = new Watchers({ ...shared, prng: prng.fork() });
    this.#operator = new Operator(this.#faultTarget, { ...shared, prng: prng.fork() });
  }

  /** Gives each start of a member its own election timeout. */
  #mixTimeouts(prng: Prng): void {
    this.#tally.count("mixed timeouts");
    this.#world.flagsOf = () => ({
      electionTimeoutMs: MIXED_TIMEOUTS_MS[prng.below(MIXED_TIMEOUTS_MS.length)]!,
    });
  }

  /** Gives the WAL and the database of each first member a speed of its own. */
  #mixDisks(prng: Prng): void {
    this.#tally.count("mixed disks");
    for (const { disk } of this.#world.machines) {
      disk.faults.syncDelayMs.log = MIXED_SYNCS_MS[prng.below(MIXED_SYNCS_MS.length)]!;
      disk.faults.syncDelayMs.data = MIXED_SYNCS_MS[prng.below(MIXED_SYNCS_MS.length)]!;
    }
  }

  /** Shows the checker each entry and each revision that `replica` applies. */
  #observe({ service, history, start, store, group }: Replica): void {
    boundTraffic(group, this.#world.clock, this.#checker.problems);
    const { watch } = service;
    const published = watch.published.bind(watch);
    watch.published = () => {
      this.#checker.published(start.memberId.toString(16), store, this.#world.clock.monotonicMs());
      published();
    };
    const add = history.add.bind(history);
    history.add = (entry: Entry) => {
      this.#checker.applied(entry);
      if (entry.index > group.durableIndex) this.#tally.count("applied ahead of the disk");
      add(entry);
    };
  }

  run(): Outcome {
    let wrong: ViolationKind | null = null;
    let message = "";
    try {
      this.#live();
    } catch (error) {
      wrong = error instanceof Violation ? error.wrong : "crash";
      message = error instanceof Violation ? error.message : String((error as Error).stack);
    }
    const atMs = this.#world.clock.monotonicMs();
    return { wrong, message, atMs, counts: [...this.#tally.counts], hash: this.#hash };
  }

  #live(): void {
    const prng = this.#prng;
    for (const host of this.#faultTarget.machines) host.start();
    this.#count();
    this.#until("a first leader", CONVERGENCE_MS, () => this.#faultTarget.leader() !== null);
    if (this.#scenario === "read replicas") this.#makeLearners();
    this.#clients.start(CLIENTS);
    if (!this.#isSkewed) this.#holders.start(HOLDERS);
    for (let at = 0; at < WATCHERS; at += 1) {
      this.#world.clock.startTimer(prng.below(TROUBLE_MS), () => this.#watchers.add());
    }
    for (let at = 0; at < RUSHES; at += 1) {
      this.#world.clock.startTimer(prng.below(TROUBLE_MS), () => this.#clients.rush());
    }
    if (this.#scenario === "sick minority") this.#startSickMinority();
    else if (this.#scenario === "long outage") this.#startLongOutage();
    else if (this.#scenario === "sick member") this.#startSickMember();
    else if (this.#scenario === "read replicas") this.#startReadReplicas();
    else this.#startAnyFaults();
    const troubleMs = this.#hasPriorities ? PRIORITY_TROUBLE_MS : TROUBLE_MS;
    this.#runFor(Math.min(troubleMs, this.#plan.troubleMsMax));
    this.#faultTarget.isCalm = true;
    for (const end of this.#ends) end();
    this.#ends.clear();
    calm(this.#faultTarget);
    for (const host of this.#faultTarget.machines) host.mendDisk();
    this.#converge();
    this.#judge();
  }

  #startAnyFaults(): void {
    if (!this.#plan.without.includes("operator")) this.#operator.start();
    const gap = this.#hasPriorities ? PRIORITY_FAULT_GAP_MS : FAULT_GAP_MS;
    this.#play(every(this.#prng.fork(), gap, clusterFaults(this.#faultTarget, this.#isSkewed)));
  }

  #makeLearners(): void {
    const hosts = this.#faultTarget.machines.slice(3);
    this.#operator.demoteFirst(hosts);
    this.#operator.start();
    this.#until("learners", CONVERGENCE_MS, () => hosts.every(({ isLearner }) => isLearner));
    if (this.#plan.without.includes("operator")) this.#operator.stop();
  }

  #startReadReplicas(): void {
    const target = this.#faultTarget;
    const faults = mix([2, unnoticedSuccessor(target)], [1, clusterFaults(target, this.#isSkewed)]);
    this.#clients.startSteady();
    this.#clients.startSteadyGets();
    this.#play(every(this.#prng.fork(), FAULT_GAP_MS, faults));
  }

  #startSickMinority(): void {
    const { without } = this.#plan;
    this.#minority = new SickMinority(this.#faultTarget, this.#prng.fork(), this.#tally, without);
    this.#ends.add(this.#minority.start());
  }

  #startLongOutage(): void {
    const kind = LONG_OUTAGES[this.#prng.below(LONG_OUTAGES.length)]!;
    this.#clients.startSteady();
    if (this.#plan.without.includes(kind)) return;
    this.#tally.count(kind);
    beginLongOutage(this.#faultTarget, this.#prng.fork(), kind);
  }

  #startSickMember(): void {
    const kind = SICKNESSES[this.#prng.below(SICKNESSES.length)]!;
    if (this.#plan.without.includes(kind)) return;
    this.#runFor(this.#prng.between(1000, 2000));
    this.#tally.count(kind);
    const sick = new SickMember(this.#faultTarget, this.#prng.fork(), kind);
    this.#ends.add(sick.cure);
    this.#calls.onEnd = (end) => {
      const problem = sick.problemOf(end);
      if (problem !== null) this.#checker.problems.push(problem);
    };
    this.#clients.startSteady();
  }

  #count(): void {
    this.#faultTarget.countLeaders();
    this.#world.clock.startTimer(COUNT_MS, () => this.#count());
  }

  /** Begins faults one after another until the time of faults is over. */
  #play(timeline: Timeline<Fault<SimMember>>): void {
    const { atMs, what } = timeline.next().value!;
    const { clock } = this.#world;
    clock.startTimer(Math.max(0, atMs - clock.monotonicMs()), () => {
      if (this.#faultTarget.isCalm) return;
      this.#fault(what);
      this.#play(timeline);
    });
  }

  #fault({ kind, forMs, begin }: Fault<SimMember>): void {
    if (this.#plan.without.includes(kind)) return;
    const end = begin(this.#faultTarget);
    if (end === null) return;
    this.#tally.count(kind);
    this.#ends.add(end);
    this.#world.clock.startTimer(forMs, () => {
      if (this.#ends.delete(end)) end();
    });
  }

  /**
   * Checks that everything works again: requests are answered, and all members reach the same
   * state.
   */
  #converge(): void {
    this.#operator.stop();
    const before = this.#checker.shown;
    this.#until("new writes", CONVERGENCE_MS, () => this.#checker.shown > before);
    this.#until("an idle operator", CONVERGENCE_MS, () => this.#operator.isIdle);
    this.#holders.stop();
    this.#clients.stop();
    this.#until("answers to all", CONVERGENCE_MS, () => this.#clients.busy === 0);
    this.#runFor(STRAGGLERS_MS);
    if (this.#hasPriorities) this.#settleLeader();
    this.#until("one state", CONVERGENCE_MS, () => this.#isOne());
    this.#until("the end of all leases", LEASES_MS, () =>
      this.#faultTarget.machines.every(({ running }) => running?.replica.lessor.size === 0),
    );
    this.#until("one state without leases", CONVERGENCE_MS, () => this.#isOne());
    this.#until("watchers that know all", CONVERGENCE_MS, () => this.#watchers.areThrough);
    this.#rest();
  }

  /** Checks that a voter of the highest priority becomes the leader, and stays it. */
  #settleLeader(): void {
    const { leaderPriorityOf } = this.#world;
    const isHighest = (): boolean => {
      const leader = this.#faultTarget.leader();
      if (leader === null) return false;
      const voters = leader.running!.replica.membership.list().filter((each) => !each.isLearner);
      return voters.every(({ name }) => leaderPriorityOf(name) <= leaderPriorityOf(leader.name));
    };
    if (!isHighest()) this.#tally.count("leader of a lower priority");
    this.#until("leader of the highest priority", BACKOFF_MS_MAX + CONVERGENCE_MS, isHighest);
    const { group } = this.#faultTarget.leader()!.running!.replica;
    const { term } = group;
    this.#runFor(SETTLED_MS);
    if (group.isLeader && group.term === term) return;
    throw new Violation("liveness", "the leader of the highest priority did not stay");
  }

  /** Checks that the members come to rest when there is nothing to do. */
  #rest(): void {
    const before = this.#steps;
    this.#runFor(REST_MS);
    const steps = this.#steps - before;
    if (steps <= REST_STEPS_MAX) return;
    throw new Violation("liveness", `no rest: ${steps} steps in ${REST_MS} ms`);
  }

  #judge(): void {
    const members = this.#faultTarget.machines.map(({ running }) => running!);
    const { alarms } = members[0]!.replica;
    const problems = [...this.#checker.check(), ...this.#watchers.check()];
    if (alarms.list(0).length > 0) problems.push("a member was taken for damaged");
    const answers = members.map(probeMember);
    const isComplete = (): boolean =>
      answers.every(({ hash, ttl }) => hash !== null && ttl !== null);
    this.#until("answer of each member", CALL_MS, isComplete);
    const hashes = answers.map(({ hash }) => hash);
    if (new Set(hashes).size > 1) problems.push(`hashes differ: ${hashes.join(", ")}`);
    if (answers.some(({ ttl }) => ttl !== 0)) problems.push("a lease that nobody has was renewed");
    this.#tally.count("lease expired", this.#checker.leases.expired);
    this.#tally.count("Raft snapshot", this.#world.replaced);
    for (const { group } of members.map(({ replica }) => replica)) {
      this.#tally.count("proposal repeated", group.repeatedProposals);
      this.#tally.count("leader refused", group.earlyElections.refused);
      this.#tally.count("leader silent", group.earlyElections.silent);
    }
    this.#tally.count("call repeated", this.#calls.repeated);
    this.#tally.count("in doubt", this.#calls.inDoubt);
    this.#tally.count("read on a learner", this.#calls.learnerReads);
    this.#tally.count("refused", this.#calls.refused);
    if (problems.length === 0) return;
    throw new Violation("answer", problems.slice(0, PROBLEMS_SHOWN).join("\n"));
  }

  #isOne(): boolean {
    const leader = this.#faultTarget.leader()?.running ?? null;
    if (leader === null) return false;
    const { commitIndex } = leader.replica.group;
    const { finishedCompactRevision } = leader.replica.store;
    return this.#faultTarget.machines.every(({ running }) => {
      if (running?.replica.group.appliedIndex !== commitIndex) return false;
      const { store } = running.replica;
      return (
        store.finishedCompactRevision === finishedCompactRevision &&
        store.compactRevision === finishedCompactRevision
      );
    });
  }

  #until(what: string, limitMs: number, isDone: () => boolean): void {
    if (this.#run(limitMs, isDone)) return;
    const states = this.#faultTarget.machines.map(show).join("\n");
    throw new Violation("liveness", `no ${what} within ${limitMs} ms\n${states}`);
  }

  #runFor(ms: number): void {
    this.#run(ms, () => false);
  }

  /**
   * Runs the world step by step until `isDone`, at most for `limitMs`. Returns false when that was
   * not reached.
   */
  #run(limitMs: number, isDone: () => boolean): boolean {
    const { clock } = this.#world;
    const untilMs = clock.monotonicMs() + limitMs;
    const { problems } = this.#faultTarget;
    const answers = this.#checker.problems;
    while (!isDone()) {
      if (!clock.step(untilMs)) return false;
      this.#steps += 1;
      const whenUs = Math.round(clock.monotonicMs() * 1000);
      this.#hash = (Math.imul(this.#hash, 31) + whenUs + clock.waiting) | 0;
      if (problems.length > 0) throw new Violation("crash", problems[0]!);
      // Members that have gone wrong may do anything next, which would hide this finding.
      if (answers.length > 0) throw new Violation("answer", answers[0]!);
    }
    return true;
  }
}

/**
 * A cluster with few and small snapshots, segments and kept entries, so that logs are often too
 * short for members that were away.
 */
function newWorld(prng: Prng, size: number): ClusterWorld {
  const config = {
    snapshotCount: prng.between(15, 100),
    snapshotCatchupEntries: prng.between(1, 40),
    compactionBatchLimitRevisions: prng.between(2, 50),
    strictReconfigCheck: prng.chance(0.3),
    // Leaders compare the members' hashes all the time. No member may be reported as damaged.
    corruptCheckTimeMs: prng.chance(0.4) ? 1000 : 0,
    compactHashCheckTimeMs: 1000,
    featureGates: { ...DEFAULT_FEATURE_GATES, CompactHashCheck: prng.chance(0.4) },
    watchProgressNotifyIntervalMs: 2000,
  };
  const seed = prng.uint32();
  const world = new ClusterWorld(seed, size, { config, diskMs: DISK_MS });
  world.hasColdReads = seed % 3 === 0;
  return world;
}

/** Gives each machine a priority from -1 to 2, which it keeps. So some priorities are equal. */
function randomPriorities(prng: Prng): (name: string) => number {
  const priorities = new Map<string, number>();
  return (name) => {
    if (!priorities.has(name)) priorities.set(name, prng.below(4) - 1);
    return priorities.get(name)!;
  };
}

function show({ name, running }: Host): string {
  if (running === null) return `${name} is down`;
  const { group, store, lessor } = running.replica;
  const { appliedIndex, commitIndex, lastIndex, term, leader } = group;
  const log = `log ${appliedIndex}/${commitIndex}/${lastIndex}, term ${term} under ${leader}`;
  const { currentRevision, compactRevision, finishedCompactRevision } = store;
  const compacted = `${finishedCompactRevision}/${compactRevision}`;
  const keys = `revision ${currentRevision}, compacted ${compacted}, ${lessor.size} leases`;
  return `${name}: ${log}, ${keys}`;
}

/** Runs one cluster simulation. The plan determines everything that happens. */
export function runPlan(plan: Plan): Outcome {
  const consumers = plan.seed % CONSUMERS_EVERY === 0 ? runConsumerPlan(plan) : null;
  if (consumers !== null && consumers.wrong !== null) return consumers;
  const scenario = SCENARIOS[plan.seed % SCENARIOS.length]!;
  const outcome = new ClusterSimulation(plan, { scenario }).run();
  if (consumers === null) return outcome;
  const counts = [...outcome.counts, ...consumers.counts];
  return { ...outcome, counts, hash: outcome.hash ^ consumers.hash };
}

/** The same with learners that serve reads and promote themselves, and with demotions. */
export function runLearnerPlan(plan: Plan): Outcome {
  const config = { learnerReads: true, learnerAutoPromote: true, maxLearners: 5 };
  return new ClusterSimulation(plan, { config }).run();
}

/** The same with learners that serve reads, and stay learners until the operator promotes them. */
export function runReadReplicaPlan(plan: Plan): Outcome {
  const config = { learnerReads: true, maxLearners: 5, strictReconfigCheck: false };
  return new ClusterSimulation(plan, { config, scenario: "read replicas" }).run();
}

/** The same with a random --leader-priority for each member. */
export function runPriorityPlan(plan: Plan): Outcome {
  return new ClusterSimulation(plan, { hasPriorities: true }).run();
}
