import { Prng } from "../../../src/base/prng.ts";
import { GroupClient } from "../../../src/shards/api/group-client.ts";
import { WriteQueue } from "../../../src/shards/node/write-queue.ts";
import { Latches } from "../../../src/shards/protocol/direct-write.ts";
import { Routing } from "../../../src/shards/protocol/routing.ts";
import { AlarmType } from "../../../src/state/membership/alarms.ts";
import { calm } from "../../../src/sim/cluster/nemesis-target.ts";
import type { Fault } from "../../../src/sim/workload/nemeses.ts";
import { every, type Timeline } from "../../../src/sim/workload/timeline.ts";
import { Calls } from "../cluster/simulation/calls.ts";
import { HistoryChecker } from "../cluster/simulation/history-checker.ts";
import { Clients, type ClientContext } from "../cluster/simulation/clients.ts";
import { clusterFaults } from "../cluster/simulation/faults.ts";
import { DISK_MS, FaultTarget, type Host } from "../cluster/simulation/fault-target.ts";
import { Holders } from "../cluster/simulation/holders.ts";
import { LeaseChecker } from "../cluster/simulation/lease-checker.ts";
import { Watchers } from "../cluster/simulation/watchers.ts";
import type { ClusterWorld } from "../cluster/world.ts";
import type { Outcome, Plan } from "../seeds/plan.ts";
import { Tally } from "../seeds/tally.ts";
import { Violation, type ViolationKind } from "../seeds/violation.ts";
import type { SimMember } from "../sim-member.ts";
import { Backups } from "./backups.ts";
import { Bank } from "./bank.ts";
import { Bursts } from "./bursts.ts";
import { Executions } from "./executions.ts";
import { LeaseRaces } from "./lease-races.ts";
import { ShardOperator } from "./operator.ts";
import { placementProblem } from "./placement-check.ts";
import { Snapshots } from "./snapshots.ts";
import { SharedStreams } from "./watch/shared-streams.ts";
import { groupsOf, keySpaceOf, shardedWorld, shardingOf } from "./world.ts";

/** How long faults happen, in virtual ms. */
export const TROUBLE_MS = 10_000;
const FAULT_GAP_MS = { minMs: 300, maxMs: 2500 } as const;
const FAR_MS = { min: 1, max: 15 } as const;
/** On slow disks, requests over several shards queue up, and few get done. */
const FAST_DISK_MS = { min: 0.1, max: 1.5 } as const;
/** One shard makes every range local. */
const SHARDS = [1, 2, 3, 6, 8, 16] as const;
/** With more than three, some requests are for shards that their member does not hold. */
const MEMBERS = [3, 4, 4, 5] as const;
/** With fewer than three, every removal needs a drain. */
const REPLICAS = [1, 2, 3, 3, 3, 3, 3, 5] as const;
/** The share of runs in which an operator changes the members. */
const OPERATOR_SHARE = 0.6;
/** Reads go on while a shard takes no writes, so a rush could otherwise cost minutes. */
const RUSH_READS_MAX = 2000;
const ABORT_GAP_MS = 100;
const SPLIT_GAP_MS = 3000;
const CONVERGENCE_MS = 40_000;
/** Time for requests that clients have given up to take effect or get lost. */
const STRAGGLERS_MS = 8000;
const PROBLEMS_SHOWN = 5;

/** A sharded cluster of whole members under load, with one fault after another. */
class ShardSimulation {
  readonly #plan: Plan;
  readonly #prng: Prng;
  readonly #tally = new Tally();
  readonly #checker = new HistoryChecker(new LeaseChecker());
  readonly #world: ClusterWorld;
  readonly #faultTarget: FaultTarget;
  readonly #calls: Calls;
  readonly #executions: Executions;
  /** Ends each of the faults that are in flight. */
  readonly #ends = new Set<() => void>();
  #hash = 0;

  constructor(plan: Plan) {
    const prng = new Prng(plan.seed);
    const shards = SHARDS[prng.below(SHARDS.length)]!;
    this.#plan = plan;
    this.#prng = prng;
    // Short logs, so that members that were away need Raft snapshots of both kinds.
    this.#world = shardedWorld(prng.uint32(), {
      members: MEMBERS[prng.below(MEMBERS.length)]!,
      diskMs: prng.chance(0.5) ? DISK_MS : FAST_DISK_MS,
      shardLogTuning: { logBytes: prng.between(20, 400) * 1024, segmentBytes: 64 * 1024 },
      config: {
        shards,
        shardReplicas: REPLICAS[prng.below(REPLICAS.length)]!,
        // So short that many faults make replicas move.
        shardReplaceAfterMs: prng.between(300, 6000),
        // Under faults, the strict checks refuse most changes.
        strictReconfigCheck: prng.chance(0.3),
        snapshotCount: prng.between(50, 500),
        snapshotCatchupEntries: prng.between(10, 300),
        watchProgressNotifyIntervalMs: 2000,
      },
    });
    this.#world.hasColdReads = plan.seed % 3 === 0;
    if (prng.chance(0.2)) this.#world.network.latencyMs = FAR_MS;
    if (prng.chance(0.3)) this.#world.tuning = { ...this.#world.tuning, msPerRead: 0.02 };
    this.#faultTarget = new FaultTarget(this.#world, this.#tally);
    this.#checker.leases.keptUntilMs = (id) => this.#faultTarget.leaseEndMs(id);
    this.#calls = new Calls(this.#world, prng.fork());
    this.#executions = new Executions(this.#checker, Routing.even(shards, shards));
  }

  run(): Outcome {
    const nowMs = (): number => this.#world.clock.monotonicMs();
    let wrong: ViolationKind | null = null;
    let message = "";
    try {
      this.#executions.during(nowMs, () => this.#live());
    } catch (error) {
      wrong = error instanceof Violation ? error.wrong : "crash";
      message = error instanceof Violation ? error.message : String((error as Error).stack);
    }
    return { wrong, message, atMs: nowMs(), counts: [...this.#tally.counts], hash: this.#hash };
  }

  #live(): void {
    const prng = this.#prng;
    const faultTarget = this.#faultTarget;
    const { clock } = this.#world;
    const isSkewed = prng.chance(0.15);
    for (const host of faultTarget.machines) host.start();
    this.#until("first leader", () => faultTarget.leader() !== null);
    const clients = new Clients(this.#around());
    const holders = new Holders(this.#around());
    const bank = new Bank(this.#around());
    const races = new LeaseRaces(this.#around());
    const watchers = new Watchers(this.#around());
    const streams = new SharedStreams(this.#around());
    streams.start();
    streams.start();
    clients.start(3);
    bank.start(2);
    races.start();
    const bursts = new Bursts(this.#around());
    bursts.start();
    const snapshots = new Snapshots(this.#world, this.#around());
    snapshots.start();
    const backups = new Backups(this.#world, this.#around());
    using _states = backups.observeControl();
    backups.start();
    const operator = new ShardOperator(faultTarget, this.#around());
    if (!prng.chance(OPERATOR_SHARE) || this.#plan.without.includes("operator")) operator.stop();
    operator.start();
    // With skewed clocks no lease can be kept exactly.
    if (!isSkewed) holders.start(2);
    for (let at = 0; at < 4; at += 1)
      clock.startTimer(prng.below(TROUBLE_MS), () => watchers.add());
    if (prng.chance(0.25))
      clock.startTimer(prng.below(TROUBLE_MS), () => clients.rush(RUSH_READS_MAX));
    if (prng.chance(0.3) && !this.#plan.without.includes("early abort"))
      this.#abortEarly(prng.fork());
    if (prng.chance(0.7) && !this.#plan.without.includes("split")) this.#split(prng.fork());
    using patches = new DisposableStack();
    patches.use(this.#suspectGroups(prng.fork()));
    if (prng.chance(0.4)) patches.use(withoutLeaderLatches());
    this.#play(every(prng.fork(), FAULT_GAP_MS, clusterFaults(faultTarget, isSkewed)));
    this.#run(Math.min(TROUBLE_MS, this.#plan.troubleMsMax));

    faultTarget.isCalm = true;
    operator.stop();
    for (const end of this.#ends) end();
    this.#ends.clear();
    calm(faultTarget);
    for (const host of faultTarget.machines) host.mendDisk();
    const transfers = this.#tally.counts.get("transfer") ?? 0;
    this.#until("new transfer", () => (this.#tally.counts.get("transfer") ?? 0) > transfers);
    for (const each of [clients, holders, bank, races, bursts, snapshots, streams]) each.stop();
    this.#run(STRAGGLERS_MS);
    this.#until("end of the operator's task", () => operator.isIdle);
    this.#until("state at rest", () => this.#isAtRest() && this.#placementProblem() === null);
    this.#executions.publish(faultTarget.machines[0]!.running!.replica.store.currentRevision);
    snapshots.check(this.#executions.history);
    const { appliedIndex } = faultTarget.machines[0]!.running!.replica.group;
    this.#until("complete backup", () => backups.has(appliedIndex));
    backups.check(this.#executions.history);
    this.#until("watchers that know all", () => watchers.areThrough);
    this.#judge(watchers, streams);
  }

  #around(): ClientContext {
    const shared = { calls: this.#calls, checker: this.#checker, tally: this.#tally };
    return { ...shared, clock: this.#world.clock, prng: this.#prng.fork() };
  }

  #play(timeline: Timeline<Fault<SimMember>>): void {
    const { atMs, what } = timeline.next().value!;
    const { clock } = this.#world;
    clock.startTimer(Math.max(0, atMs - clock.monotonicMs()), () => {
      if (this.#faultTarget.isCalm) return;
      const end = this.#plan.without.includes(what.kind) ? null : what.begin(this.#faultTarget);
      this.#play(timeline);
      if (end === null) return;
      this.#tally.count(what.kind);
      this.#ends.add(end);
      clock.startTimer(what.forMs, () => {
        if (this.#ends.delete(end)) end();
      });
    });
  }

  /**
   * Any replica may abort a freeze at any time. Real ones wait so long that they almost never race
   * with the commit.
   */
  #abortEarly(prng: Prng): void {
    const { machines, isCalm } = this.#faultTarget;
    if (isCalm) return;
    this.#world.clock.startTimer(prng.float() * ABORT_GAP_MS, () => this.#abortEarly(prng));
    const { running, isStalled } = machines[prng.below(machines.length)]!;
    if (running?.host.isOpen !== true || isStalled) return;
    const frozen = [...groupsOf(running)].filter(([, { frozenSlot }]) => frozenSlot > 0);
    if (frozen.length === 0 || prng.chance(0.5)) return;
    const [group, { frozenSlot: slot }] = frozen[prng.below(frozen.length)]!;
    const { sequencer } = keySpaceOf(running);
    sequencer.propose({ case: "abort", value: { parts: [{ group, slot, steps: [] }] } });
    this.#tally.count("early abort");
  }

  /** The balancer splits groups only when the cluster has grown and is calm. This does not wait. */
  #split(prng: Prng): void {
    if (this.#faultTarget.isCalm) return;
    this.#world.clock.startTimer(prng.float() * SPLIT_GAP_MS, () => this.#split(prng));
    const { running, isStalled } = this.#faultTarget.leader() ?? {};
    if (running?.host.isOpen !== true || isStalled === true) return;
    const { sequencer, splitter } = keySpaceOf(running);
    const large = sequencer.ledger.routing.table.ranges.filter(({ first, end }) => end - first > 1);
    if (large.length > 0) splitter.split(large[prng.below(large.length)]!.group);
  }

  /** A healthy group may be taken for absent. Only then does a barrier race with many writes. */
  #suspectGroups(prng: Prng): Disposable {
    const { prototype } = GroupClient;
    const faultTarget = this.#faultTarget;
    // oxlint-disable-next-line typescript/unbound-method
    const { unconfirmed } = prototype;
    const share = prng.chance(0.4) && !this.#plan.without.includes("barrier") ? 0.15 : 0;
    prototype.unconfirmed = function* (groups, untilMs) {
      const silent = yield* unconfirmed.call(this, groups, untilMs);
      return groups.filter(
        (it) => silent.includes(it) || (!faultTarget.isCalm && prng.chance(share)),
      );
    };
    return { [Symbol.dispose]: () => void (prototype.unconfirmed = unconfirmed) };
  }

  /** No lease is left, every replica has executed everything, and no ledger keeps a resolution. */
  #isAtRest(): boolean {
    const commitIndex = this.#faultTarget.leader()?.running?.replica.group.commitIndex;
    return this.#faultTarget.machines.every(({ running }) => {
      if (running === null || !running.host.isOpen) return false;
      const { group, lessor } = running.replica;
      if (group.appliedIndex !== commitIndex || lessor.size > 0) return false;
      const { ledger } = shardingOf(running.host);
      return [...groupsOf(running)].every(([shard, { progress, pendingBytes }]) => {
        const isCurrent = progress.executed === ledger.count(shard).resolved;
        return isCurrent && pendingBytes === 0 && ledger.unlogged(shard).length === 0;
      });
    });
  }

  #placementProblem(): string | null {
    const members = this.#faultTarget.machines.flatMap(({ running }) => running ?? []);
    return placementProblem(members);
  }

  #judge(watchers: Watchers, streams: SharedStreams): void {
    const problems = [...this.#checker.check(), ...watchers.check(), ...streams.check()];
    const keyCounts = new Map<number, number>();
    for (const { name, running } of this.#faultTarget.machines) {
      if (running!.replica.alarms.list(AlarmType.corrupt).length > 0)
        problems.push(`${name}: CORRUPT`);
      const { ledger, node } = shardingOf(running!.host);
      for (const [shard, { keys, progress }] of groupsOf(running!)) {
        const cursor = keys.store.newCursor();
        const all = { bytes: Uint8Array.of(0), start: 0, end: 1 };
        for (cursor.open({ key: all, end: all }, keys.store.currentRevision); cursor.next();) {
          if (cursor.hasLease) problems.push(`the key of ${cursor.modRevision} outlives its lease`);
        }
        const known = keyCounts.get(shard) ?? keys.store.keyCount;
        keyCounts.set(shard, known);
        if (known !== keys.store.keyCount) problems.push(`${name} has other keys in ${shard}`);
        if (node.raft.stateMachine(shard)!.restores > 0) this.#tally.count("shard snapshot");
        if (ledger.count(shard).imported > 0) this.#tally.count("split");
        if (progress.barrier > 0) this.#tally.count("barrier");
        if (node.raft.status(shard)!.epoch > 0) this.#tally.count("replica of a moved shard");
      }
    }
    this.#tally.count("lease expired", this.#checker.leases.expired);
    this.#tally.count("control snapshot", this.#world.replaced);
    this.#tally.count("in doubt", this.#calls.inDoubt);
    this.#tally.count("refused", this.#calls.refused);
    if (problems.length > 0)
      throw new Violation("answer", problems.slice(0, PROBLEMS_SHOWN).join("\n"));
  }

  #until(what: string, isDone: () => boolean): void {
    for (let passedMs = 0; !isDone(); passedMs += 100) {
      if (passedMs >= CONVERGENCE_MS) {
        const states = [...this.#faultTarget.machines.map(show), this.#placementProblem()].join(
          "\n",
        );
        throw new Violation("liveness", `no ${what} within ${CONVERGENCE_MS} ms\n${states}`);
      }
      this.#run(100);
    }
  }

  #run(ms: number): void {
    const { clock } = this.#world;
    const untilMs = clock.monotonicMs() + ms;
    const crashes = this.#faultTarget.problems;
    const answers = this.#checker.problems;
    do {
      if (crashes.length > 0) throw new Violation("crash", crashes[0]!);
      if (answers.length > 0) throw new Violation("answer", answers[0]!);
      const whenUs = Math.round(clock.monotonicMs() * 1000);
      this.#hash = (Math.imul(this.#hash, 31) + whenUs + clock.waiting) | 0;
    } while (clock.step(untilMs));
  }
}

/** Safety must not depend on a leader's latches, which a new leader lacks for a moment. */
function withoutLeaderLatches(): Disposable {
  // oxlint-disable-next-line typescript/unbound-method
  const { step } = WriteQueue.prototype;
  const { holdsAny } = Latches.prototype;
  WriteQueue.prototype.step = function () {
    Latches.prototype.holdsAny = () => false;
    try {
      return step.call(this);
    } finally {
      Latches.prototype.holdsAny = holdsAny;
    }
  };
  return { [Symbol.dispose]: () => void (WriteQueue.prototype.step = step) };
}

function show({ name, running }: Host): string {
  if (running === null) return `${name} is down`;
  const { group, lessor, start, membership } = running.replica;
  const { ledger, node, placement } = shardingOf(running.host);
  const shards = [...groupsOf(running)].map(([shard, state]) => {
    const { resolved, logged } = ledger.count(shard);
    const { applied, commit, term, leader, voters, learners, epoch } = node.raft.status(shard)!;
    const log = `log ${applied}/${commit}, term ${term} under ${hex([leader ?? 0n])}`;
    const slots = `${state.progress.executed}/${state.slots}, frozen ${state.frozenSlot}`;
    const place = `epoch ${epoch}/${placement.epochOf(shard)}, ${hex(voters)} + ${hex(learners)}`;
    return `\n  shard ${shard}: ${log}; slots ${slots}; ledger ${logged}/${resolved}; ${place}`;
  });
  const control = `log ${group.appliedIndex}/${group.commitIndex}, term ${group.term}`;
  const who = `${name} (${hex([start.memberId])}; voters ${hex(membership.confState().voters)})`;
  return `${who}: ${control}, at ${ledger.revision}, ${lessor.size} leases${shards.join("")}`;
}

function hex(ids: readonly bigint[]): string {
  return ids.map((id) => id.toString(16).slice(0, 4)).join();
}

/** Runs one simulation of a sharded cluster. The plan determines everything that happens. */
export function runPlan(plan: Plan): Outcome {
  return new ShardSimulation(plan).run();
}
