import { Prng } from "../../../src/base/prng.ts";
import type { Done, MultiRaft } from "../../../src/consensus/multi/index.ts";
import { calm } from "../../../src/sim/cluster/nemesis-target.ts";
import { allFaults, FAULT_KINDS } from "../../../src/sim/workload/all-faults.ts";
import { type Fault, fault } from "../../../src/sim/workload/nemeses.ts";
import { isEncryptedSeed } from "../encryption.ts";
import type { Outcome, Plan } from "../seeds/plan.ts";
import { Violation, type ViolationKind } from "../seeds/violation.ts";
import { commandOf, type Journal } from "./journal.ts";
import { type Process, World } from "./world.ts";

/** The time of faults, in virtual ms. */
export const TROUBLE_MS = 30_000;
/** A transport must not duplicate frames. */
export const FAULTS = [...FAULT_KINDS.filter((kind) => kind !== "duplication"), "snapshot cut off"];
/** What must happen besides the faults in a sample of seeds. */
export const HAPPENINGS = [
  ...["acknowledged", "read", "election", "snapshot", "restore", "paused", "asleep in trouble"],
  ...["sent a Raft snapshot", "added a replica", "removed a replica", "moved", "transferred"],
  ...["interrupted", "superseded", "group removed", "woke after the leader's death"],
];

const NODES: readonly bigint[] = [1n, 2n, 3n, 4n, 5n];
/** Groups that live through the whole run, and whose replicas move. */
const LASTING_GROUPS = 4;
/** Small, so that every run truncates logs and reclaims segments many times. */
const SEGMENT_BYTES = 4096;
/** After the faults, all moves must end and all groups sleep within this time. */
const SETTLE_MS = 40_000;
/** An election after a silence of one timeout, with time for several split votes. */
const FAILOVER_MS = 10_000;

type Node = MultiRaft<Journal>;

/** One simulated life of five nodes. */
class Run {
  readonly #plan: Plan;
  readonly #prng: Prng;
  readonly #world: World;
  readonly #logBytes: number;
  /** The first nodes of each group that exists. */
  readonly #groups = new Map<number, readonly bigint[]>();
  readonly #removed: number[] = [];
  /** The groups that get requests at the moment. The others can fall asleep. */
  #busy: number[] = [];
  readonly #ends = new Set<() => void>();
  #nextGroup = 0;
  #nextCommand = 1;
  #isCalm = false;

  constructor(plan: Plan) {
    this.#plan = plan;
    const prng = (this.#prng = new Prng(plan.seed));
    this.#logBytes = prng.chance(0.7) ? 16_000 : 200_000;
    const isPadded = prng.chance(0.3);
    this.#world = new World({
      seed: prng.uint32(),
      nodes: NODES.length,
      isEncrypted: isEncryptedSeed(plan.seed, []),
      hasStorage: (group) => group % 2 === 1,
      isPadded: (group) => isPadded && group === 1,
      pauseChance: prng.chance(0.5) ? 0.01 : 0,
      options: {
        logBytes: this.#logBytes,
        segmentBytes: SEGMENT_BYTES,
        sleepTicks: prng.between(1, 6),
        requestTimeoutMs: prng.chance(0.5) ? 1000 : 6000,
      },
      onStart: (node) => this.#configure(node),
      onSnapshot: (node) => this.#cutOffSnapshot(node),
    });
  }

  run(): Outcome {
    let wrong: ViolationKind | null = null;
    let message = "";
    try {
      this.#trouble();
      this.#settle();
      this.#checkFiles();
      this.#failOver();
    } catch (error) {
      wrong = error instanceof Violation ? error.wrong : "crash";
      message = error instanceof Violation ? error.message : String((error as Error).stack);
    }
    const { clock, tally, traffic } = this.#world;
    const atMs = clock.monotonicMs();
    return { wrong, message, atMs, counts: [...tally.counts], hash: traffic.hash };
  }

  #trouble(): void {
    const world = this.#world;
    const prng = this.#prng;
    while (this.#nextGroup < LASTING_GROUPS) this.#groups.set(this.#nextGroup++, this.#someNodes());
    world.start();
    const faultPrng = prng.fork();
    const faults = allFaults<Process>();
    this.#every(2000, () => this.#fault(faults(faultPrng)), faultPrng);
    this.#every(3000, () => (this.#busy = [...this.#groups.keys()].filter(() => prng.chance(0.5))));
    this.#every(50, () => this.#request());
    if (!this.#plan.without.includes("operator")) this.#every(1000, () => this.#operate());
    world.clock.runFor(this.#plan.troubleMsMax);
    this.#isCalm = true;
    for (const end of this.#ends) end();
    this.#ends.clear();
    calm(world);
    for (const node of world.nodes) this.#configure(node);
  }

  /** Calls `act` at random intervals of up to `gapMs`, until the faults end. */
  #every(gapMs: number, act: () => void, prng = this.#prng): void {
    this.#world.clock.startTimer(prng.float() * gapMs, () => {
      if (this.#isCalm) return;
      act();
      this.#every(gapMs, act, prng);
    });
  }

  #fault({ kind, forMs, begin }: Fault<Process>): void {
    const world = this.#world;
    if (!FAULTS.includes(kind) || this.#plan.without.includes(kind)) return;
    world.focus = this.#pick(this.#busy) ?? 0;
    if (world.nodes.some((node) => node.status(0)?.isAsleep))
      world.tally.count("asleep in trouble");
    const end = begin(world);
    if (end === null) return;
    world.tally.count(kind);
    this.#ends.add(end);
    world.clock.startTimer(forMs, () => {
      if (this.#ends.delete(end)) end();
    });
  }

  /** Faults at random times would rarely hit the few disk operations that switch snapshots. */
  #cutOffSnapshot(node: bigint): void {
    const prng = this.#prng;
    if (!prng.chance(0.1)) return;
    const machine = this.#world.machine(node);
    const crash = fault<Process>("snapshot cut off", () => {
      if (machine.running === null) return null;
      machine.crash(prng.chance(0.5) ? "kill" : "power");
      return () => {
        if (machine.running === null) machine.start();
      };
    })(prng);
    this.#world.clock.startTimer(prng.float() * 15, () => {
      if (!this.#isCalm) this.#fault({ ...crash, forMs: 50 });
    });
  }

  #configure(node: Node): void {
    for (const [group, nodes] of this.#groups) node.createGroup(group, nodes, () => {});
    for (const group of this.#removed) node.removeGroup(group, () => {});
  }

  #request(): void {
    const group = this.#pick(this.#busy);
    const node = group === undefined ? undefined : this.#pick(this.#hostsOf(group));
    if (group === undefined || node === undefined) return;
    if (this.#prng.chance(0.3)) return this.#read(node, group);
    for (let left = this.#prng.between(1, 3); left > 0; left -= 1) this.#propose(node, group);
  }

  #propose(node: Node, group: number, done?: Done): void {
    const { tally } = this.#world;
    const ledger = this.#world.ledger(group);
    const id = this.#nextCommand++;
    ledger.proposed(id);
    node.propose(group, commandOf(id, this.#prng.between(4, 400)), (error, position) => {
      tally.count(error?.code ?? "acknowledged");
      if (error === null) ledger.acknowledged(id, position!);
      else if (!error.mayHaveApplied) ledger.refused(id);
      done?.(error);
    });
  }

  #read(node: Node, group: number): void {
    const ledger = this.#world.ledger(group);
    const count = ledger.commands.length;
    node.readIndex(group, (error) => {
      if (error !== null) return;
      this.#world.tally.count("read");
      ledger.read(count, node.stateMachine(group)!.ids.length);
    });
  }

  #operate(): void {
    const prng = this.#prng;
    const { tally } = this.#world;
    const counted =
      (what: string): Done =>
      (error) =>
        tally.count(error?.code ?? what);
    const group = prng.below(LASTING_GROUPS);
    const node = this.#pick(this.#hostsOf(group));
    const choice = prng.float();
    if (choice < 0.55) return node?.setReplicas(group, this.#someNodes(), counted("moved"));
    if (choice < 0.85) {
      return node?.transferLeader(group, this.#pick(NODES)!, counted("transferred"));
    }
    const newest = this.#nextGroup - 1;
    if (newest >= LASTING_GROUPS && this.#groups.delete(newest)) {
      this.#removed.push(newest);
      tally.count("group removed");
    } else {
      this.#groups.set(this.#nextGroup++, this.#someNodes());
    }
    for (const each of this.#world.nodes) this.#configure(each);
  }

  /** Without any request, every group must finish its move, agree on everything, and sleep. */
  #settle(): void {
    const groups = [...this.#groups.keys()];
    this.#await(SETTLE_MS, "to settle", groups, (group) => this.#isSettled(group));
    for (const group of this.#removed) {
      if (this.#hostsOf(group).length > 0) throw new Violation("answer", `group ${group} is back`);
    }
    const served = new Set<number>();
    // A proposal can time out behind a paused state machine.
    const write = (group: number): void =>
      this.#propose(this.#pick(this.#hostsOf(group))!, group, (error) =>
        error === null ? served.add(group) : write(group),
      );
    for (const group of groups) write(group);
    const isServed = (group: number): boolean => served.has(group) && this.#isSettled(group);
    this.#await(SETTLE_MS, "to write", groups, isServed);
  }

  /** Exactly the target nodes have a replica, and each has every command that was ever applied. */
  #isSettled(group: number): boolean {
    const hosts = this.#hostsOf(group);
    const { length } = this.#world.ledger(group).commands;
    const isSettled = (node: Node): boolean => {
      const { isAsleep, isMoving, target, applied, commit } = node.status(group)!;
      return (
        isAsleep &&
        !isMoving &&
        applied === commit &&
        String(target) === String(hosts.map(({ id }) => id)) &&
        node.stateMachine(group)!.ids.length === length
      );
    };
    return hosts.length > 0 && hosts.every(isSettled);
  }

  /** The log is bounded, and nothing is left of old snapshots and removed replicas. */
  #checkFiles(): void {
    const world = this.#world;
    world.clock.runFor(4000);
    const bytesMax = 2 * (this.#logBytes + 1024 * this.#nextGroup) + 4 * SEGMENT_BYTES;
    for (const node of world.nodes) {
      const groups = node.groups();
      const bytes = world.files(node.id, ".log").reduce((sum, size) => sum + size, 0);
      const inMemory = groups.filter((group) => node.stateMachine(group)!.storage === undefined);
      const stored = [...world.stores[Number(node.id) - 1]!.keys()];
      const problem =
        (bytes > bytesMax && `${bytes} bytes of log`) ||
        (world.files(node.id, ".snap").length > inMemory.length && "too many snapshots") ||
        (stored.some((group) => !groups.includes(group)) && "the state of a removed replica");
      if (problem !== false) throw new Violation("liveness", `node ${node.id} has ${problem}`);
    }
  }

  /** The node of a sleeping leader dies or restarts. No request tells the followers. */
  #failOver(): void {
    const world = this.#world;
    const groups = [...this.#groups.keys()];
    this.#await(SETTLE_MS, "to sleep", groups, (group) => this.#isSettled(group));
    const victim = this.#hostsOf(0)[0]!.status(0)!.leader!;
    const led = groups.filter((group) => {
      const status = world.node(victim).status(group);
      return status?.leader === victim && status.voters.length >= 3;
    });
    world.machine(victim).crash("power");
    if (this.#prng.chance(0.3)) world.machine(victim).start();
    const hasLeader = (group: number): boolean =>
      this.#hostsOf(group).some((node) => node.status(group)!.leader === node.id);
    this.#await(FAILOVER_MS, "to elect a leader", led, hasLeader);
    world.tally.count("woke after the leader's death", led.length);
    // Everything that was acknowledged must also survive a power loss on all nodes.
    for (const machine of world.machines) if (machine.running !== null) machine.crash("power");
    world.start();
    this.#await(SETTLE_MS, "to recover", groups, (group) => this.#isSettled(group));
  }

  #await(
    limitMs: number,
    what: string,
    groups: number[],
    isDone: (group: number) => boolean,
  ): void {
    for (let ms = 0; ms < limitMs; ms += 200) {
      this.#world.clock.runFor(200);
      if (groups.every(isDone)) return;
    }
    const group = groups.find((each) => !isDone(each))!;
    const statuses = this.#hostsOf(group).map((node) => {
      const fields = Object.entries(node.status(group)!).map(([name, value]) => `${name}=${value}`);
      return `\n  node ${node.id}: ${fields.join(" ")}`;
    });
    throw new Violation("liveness", `group ${group} failed ${what}:${statuses.join("")}`);
  }

  #hostsOf(group: number): Node[] {
    return this.#world.nodes.filter((node) => node.stateMachine(group) !== undefined);
  }

  #someNodes(): bigint[] {
    const left = [...NODES];
    const length = this.#prng.chance(0.6) ? 3 : this.#prng.between(1, NODES.length);
    return Array.from({ length }, () => left.splice(this.#prng.below(left.length), 1)[0]!);
  }

  #pick<T>(items: readonly T[]): T | undefined {
    return items.length === 0 ? undefined : items[this.#prng.below(items.length)];
  }
}

/** Runs a plan to its end or to the first violation. */
export function runPlan(plan: Plan): Outcome {
  return new Run(plan).run();
}
