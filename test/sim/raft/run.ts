import { Prng } from "../../../src/base/prng.ts";
import { ReadOnlyOption } from "../../../src/raft/config.ts";
import { stateName, StateType } from "../../../src/raft/types.ts";
import { calm } from "../../../src/sim/cluster/nemesis-target.ts";
import { allFaults } from "../../../src/sim/workload/all-faults.ts";
import { type Fault, LATE_MS_MAX } from "../../../src/sim/workload/nemeses.ts";
import { every, merge, type Timeline } from "../../../src/sim/workload/timeline.ts";
import { VirtualClock } from "../../../src/sim/world/clock.ts";
import { catchUpMs } from "./catch-up.ts";
import { ClientPool } from "./client-pool.ts";
import { crashAheadOfDisk } from "./crash-ahead.ts";
import { callAsDriver, DRIVER_CALLS } from "./driver-calls.ts";
import { Group } from "./group.ts";
import { History } from "./history.ts";
import { SafetyChecker } from "./safety-checker.ts";
import type { Member } from "./member.ts";
import { Operator } from "./operator.ts";
import type { Outcome, Plan } from "../seeds/plan.ts";
import { Tally } from "../seeds/tally.ts";
import { Violation, type ViolationKind } from "../seeds/violation.ts";
import { drawTuning, type Tuning } from "./tuning.ts";

/** The time of faults lasts until all of these are reached. */
const TROUBLE_MS = 60_000;
const OPERATIONS_MIN = 2000;
const FAULTS_MIN = 20;
/** Longest time of faults, in ms. If a run needs more, the group has hardly worked. */
export const TROUBLE_MS_MAX = 400_000;

const POOLS = 4;
const CLIENTS_PER_POOL = 4;
const FAULT_GAP_MS = { minMs: 200, maxMs: 2400 } as const;
const DRIVER_GAP_MS = { minMs: 10, maxMs: 300 } as const;
const CRASH_AHEAD_GAP_MS = { minMs: 50, maxMs: 800 } as const;
const OPERATOR_GAP_MS = { minMs: 300, maxMs: 2500 } as const;
/**
 * After the last fault, the group must have a leader and equal logs within this many election
 * timeouts.
 */
const CONVERGENCE_TIMEOUTS = 10;
/** The smallest number of voters that still has a majority without one of them. */
const QUORUM_WITHOUT_ONE = 3;
/**
 * How old a read by lease may be, in addition to two election timeouts, in ms. As in etcd, an
 * isolated leader may rely on its lease for that long, and its answers may be delayed by slow
 * links.
 */
const LEASE_SLACK_MS = 1300;
/**
 * Faults that break leases: clocks differ, or old answers count as new. They are left out when
 * reads rely on a lease.
 */
const BREAKS_LEASES: ReadonlySet<string> = new Set(["stall", "skew", "reorder", "short terms"]);

/** One simulated life of a group. */
class Run {
  readonly #plan: Plan;
  readonly #prng: Prng;
  readonly #clock = new VirtualClock();
  readonly #tally = new Tally();
  readonly #tuning: Tuning;
  readonly #checker: SafetyChecker;
  readonly #group: Group;
  readonly #history: History;
  readonly #operator: Operator;
  readonly #isLeaseBased: boolean;
  /** Functions that end the faults which are in flight. */
  readonly #ends = new Set<() => void>();
  #faults = 0;
  #isCalm = false;
  #hash = 0;

  constructor(plan: Plan) {
    this.#plan = plan;
    this.#prng = new Prng(plan.seed);
    const prng = this.#prng;
    this.#tuning = drawTuning(prng, plan.seed);
    this.#checker = new SafetyChecker(this.#tally);
    this.#group = new Group({
      clock: this.#clock,
      prng: prng.fork(),
      tuning: this.#tuning,
      tally: this.#tally,
      voters: prng.chance(0.7) ? 3 : 5,
      onCrash: (name) => this.#checker.forget(name),
    });
    this.#isLeaseBased = this.#tuning.switches.readOnly === ReadOnlyOption.leaseBased;
    const timeoutMs = this.#tuning.electionTicks * this.#tuning.tickMs;
    this.#history = new History(this.#isLeaseBased ? 2 * timeoutMs + LEASE_SLACK_MS : 0);
    this.#operator = new Operator(this.#group, prng.fork(), this.#tally);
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
    const atMs = this.#clock.monotonicMs();
    return { wrong, message, atMs, counts: [...this.#tally.counts], hash: this.#hash };
  }

  #live(): void {
    const prng = this.#prng;
    this.#tally.count(this.#tuning.variant ?? "library");
    const pools = Array.from({ length: POOLS }, (_, at) => this.#pool(at));
    const acts = every(prng.fork(), OPERATOR_GAP_MS, () => () => this.#operate());
    const faults = every(prng.fork(), FAULT_GAP_MS, allFaults<Member>());
    this.#play(merge<Fault<Member> | (() => void)>(faults, acts));
    if (this.#tuning.hasDriverCalls) this.#playDriverCalls(prng.fork());
    if (this.#tuning.switches.applyUnstableEntries) {
      this.#play(every(prng.fork(), CRASH_AHEAD_GAP_MS, crashAheadOfDisk));
    }
    const { troubleMsMax } = this.#plan;
    if (!this.#runUntil(() => this.#hadEnough(), troubleMsMax) && troubleMsMax === TROUBLE_MS_MAX) {
      throw new Violation("liveness", `only ${this.#history.answered} operations were answered`);
    }
    this.#isCalm = true;
    for (const pool of pools) pool.stop();
    for (const end of this.#ends) end();
    this.#ends.clear();
    calm(this.#group);
    const calmMs = this.#clock.monotonicMs();
    this.#converge(pools);
    this.#staySettled(calmMs);
    this.#stepDownAlone();
    this.#tally.count("operations", this.#history.answered);
    this.#tally.count("without answer", this.#history.unanswered);
    this.#history.check();
    this.#checker.checkAcknowledged(this.#history.acknowledged);
  }

  #pool(number: number): ClientPool {
    const first = number * CLIENTS_PER_POOL + 1;
    return new ClientPool({
      name: `c${number}`,
      ids: Array.from({ length: CLIENTS_PER_POOL }, (_, at) => first + at),
      clock: this.#clock,
      hub: this.#group.hub,
      prng: this.#prng.fork(),
      history: this.#history,
      keys: 8,
      committed: () => this.#checker.committed,
      hosts: () => this.#group.machines.map(({ name }) => name),
    });
  }

  #hadEnough(): boolean {
    return (
      this.#clock.monotonicMs() >= TROUBLE_MS &&
      this.#history.answered >= OPERATIONS_MIN &&
      this.#faults >= FAULTS_MIN
    );
  }

  /** Begins faults and operations one after another until the time of faults is over. */
  #play(timeline: Timeline<Fault<Member> | (() => void)>): void {
    const moment = timeline.next().value;
    if (!moment) return;
    const { atMs, what } = moment;
    this.#clock.startTimer(atMs - this.#clock.monotonicMs(), () => {
      if (this.#isCalm) return;
      if (typeof what === "function") what();
      else this.#fault(what);
      this.#play(timeline);
    });
  }

  #playDriverCalls(prng: Prng): void {
    if (this.#plan.without.includes(DRIVER_CALLS)) return;
    const call = (): void => {
      this.#tally.count(DRIVER_CALLS);
      callAsDriver(this.#group, prng, this.#tuning);
    };
    this.#play(every(prng.fork(), DRIVER_GAP_MS, () => call));
  }

  #operate(): void {
    if (!this.#plan.without.includes("operator")) this.#operator.act();
  }

  #fault({ kind, forMs, begin }: Fault<Member>): void {
    if (this.#plan.without.includes(kind)) return;
    if (this.#isLeaseBased && BREAKS_LEASES.has(kind)) return;
    const end = begin(this.#group);
    if (end === null) return;
    this.#faults += 1;
    this.#tally.count(kind);
    this.#ends.add(end);
    this.#clock.startTimer(forMs, () => {
      if (this.#ends.delete(end)) end();
    });
  }

  #converge(pools: readonly ClientPool[]): void {
    const { electionTicks, tickMs } = this.#tuning;
    const electionsMs = CONVERGENCE_TIMEOUTS * electionTicks * tickMs;
    const logs = this.#group.machines.flatMap(({ running }) => running?.node.core.log ?? []);
    const limitMs = electionsMs + this.#backlogMs() + catchUpMs(this.#tuning, logs);
    const startMs = this.#clock.monotonicMs();
    this.#settle(pools, limitMs, "after the last fault");
    this.#tally.count("ms to converge", Math.round(this.#clock.monotonicMs() - startMs));
  }

  /** Runs until `pools` are answered and all logs are equal, which must be within `limitMs`. */
  #settle(pools: readonly ClientPool[], limitMs: number, when: string): void {
    const { electionTicks, tickMs } = this.#tuning;
    const startMs = this.#clock.monotonicMs();
    let tidiedMs = startMs;
    const isDone = this.#runUntil(() => {
      const nowMs = this.#clock.monotonicMs();
      if (nowMs - tidiedMs > electionTicks * tickMs) {
        tidiedMs = nowMs;
        this.#operator.tidy();
      }
      return pools.every(({ isIdle }) => isIdle) && this.#isEqual();
    }, startMs + limitMs);
    if (!isDone) throw new Violation("liveness", `${limitMs} ms ${when}: ${this.#describe()}`);
  }

  /** The longest time, in ms, that the slowest member needs to apply its remaining entries. */
  #backlogMs(): number {
    const indexes = this.#group.machines.flatMap(({ running }) => {
      return running === null
        ? []
        : [[running.node.core.log.lastIndex(), running.registers.applied]];
    });
    const last = Math.max(...indexes.map(([index]) => index!));
    const applied = Math.min(...indexes.map(([, index]) => index!));
    return (last - applied) * this.#tuning.applyMs;
  }

  /**
   * Checks that a healthy leader keeps its role. A member that stood still must not cause an
   * election; nor must one that cannot hear the leader, if pre-vote and check-quorum are on.
   */
  #staySettled(calmMs: number): void {
    const { electionTicks, tickMs } = this.#tuning;
    const { preVote, checkQuorum } = this.#tuning.switches;
    const timeoutMs = electionTicks * tickMs;
    // A late message may still ask for a transfer of the leadership, or a change of the members.
    this.#runUntil(() => false, calmMs + LATE_MS_MAX + timeoutMs);
    this.#settle([], CONVERGENCE_TIMEOUTS * timeoutMs, "after the last late message");
    // A removed member may still campaign or lead until it is switched off.
    this.#operator.tidy();
    this.#runFor(2 * timeoutMs);
    this.#settle([], CONVERGENCE_TIMEOUTS * timeoutMs, "without the removed");
    const leader = this.#group.leader()!;
    // With two voters, a leader without its follower has no majority and must step down.
    if (leader.running!.confState.voters.length < QUORUM_WITHOUT_ONE) return;
    const { term } = leader.running!.node.core;
    const followers = this.#group.machines.filter((machine) => {
      const id = BigInt(machine.name.slice(1));
      return machine !== leader && leader.running!.confState.voters.includes(id);
    });
    const follower = followers[this.#prng.below(followers.length)]!;
    const check = (what: string): void => {
      this.#runFor(2 * timeoutMs);
      if (this.#group.leader() === leader && leader.running!.node.core.term === term) return;
      throw new Violation("liveness", `${what} ended the term ${term} of ${leader.name}`);
    };
    follower.stall();
    this.#runFor(2.5 * timeoutMs);
    follower.resume();
    check(`the pause of ${follower.name}`);
    if (!preVote || !checkQuorum) return;
    this.#group.hub.block(leader.name, follower.name);
    this.#runFor(3 * timeoutMs);
    this.#group.hub.unblock(leader.name, follower.name);
    check(`${follower.name}, which did not hear it,`);
  }

  /** Checks that an isolated leader steps down within two election timeouts. */
  #stepDownAlone(): void {
    const { electionTicks, tickMs } = this.#tuning;
    const { checkQuorum } = this.#tuning.switches;
    const leader = this.#group.leader();
    if (!checkQuorum || leader === null) return;
    const others = this.#group.machines.filter((machine) => machine !== leader);
    const names = others.map(({ name }) => name);
    this.#group.hub.partition([leader.name], names);
    this.#runFor((2 * electionTicks + 2) * tickMs);
    if (leader.running!.node.core.state !== StateType.leader) return;
    throw new Violation("liveness", `${leader.name} hears nobody and leads on`);
  }

  #runFor(ms: number): void {
    this.#runUntil(() => false, this.#clock.monotonicMs() + ms);
  }

  /** True when there is a leader, and all running members have applied the whole log. */
  #isEqual(): boolean {
    const leader = this.#group.leader()?.running;
    if (!leader || leader.node.core.tracker.config.voters.isJoint) return false;
    const last = leader.node.core.log.lastIndex();
    const running = this.#group.present(leader.confState);
    return running.every(({ registers, node }) => {
      return registers.applied === last && node.core.term === leader.node.core.term;
    });
  }

  #describe(): string {
    const lines = this.#group.machines.map(({ name, running }) => {
      if (running === null) return `${name} is down`;
      const { state, term, log, lead } = running.node.core;
      const { voters, learners, votersOutgoing } = running.confState;
      const group = `voters ${voters}, learners ${learners}, outgoing ${votersOutgoing}`;
      const role = `${stateName(state)} in term ${term} under ${lead}`;
      return `${name}: ${role}, ${log}, last=${log.lastIndex()}, ${group}`;
    });
    return lines.join("\n");
  }

  /**
   * Runs the world step by step and inspects each member that has changed. Returns false when the
   * time limit was reached.
   */
  #runUntil(isDone: () => boolean, limitMs: number): boolean {
    const clock = this.#clock;
    const { changed } = this.#group;
    while (!isDone()) {
      if (clock.monotonicMs() >= limitMs || !clock.step()) return false;
      const whenUs = Math.round(clock.monotonicMs() * 1000);
      this.#hash = (Math.imul(this.#hash, 31) + whenUs + clock.waiting) | 0;
      while (changed.size > 0) {
        const { name, running } = changed.shift()!;
        if (running !== null) this.#checker.look(name, running);
      }
    }
    return true;
  }
}

/** Runs `plan` to its end or to the first violation. */
export function runPlan(plan: Plan): Outcome {
  return new Run(plan).run();
}
