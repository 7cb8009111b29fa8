import type { CrashMode } from "../../../../src/sim/world/disk.ts";
import {
  type NemesisTarget,
  noMessageFaults,
  type Victim,
} from "../../../../src/sim/cluster/nemesis-target.ts";
import { NO_SLOT } from "../../../../src/state/lease/lease-table.ts";
import type { Tally } from "../../seeds/tally.ts";
import type { SimMember } from "../../sim-member.ts";
import type { ClusterWorld, Machine } from "../world.ts";

/** Number of failures that no run reaches: once the disk fails, all later writes fail, too. */
const FOR_GOOD = 1e9;

/** A machine of the cluster, with what faults can do to it. */
export class Host implements Victim<SimMember> {
  readonly machine: Machine;
  readonly #world: ClusterWorld;
  /** True when it was switched off for good. */
  isRetired = false;
  /** True while it is being removed from the cluster; it may then stop by itself. */
  isLeaving = false;
  /** True while its process shuts down gracefully. */
  isStopping = false;
  /** Number of disk failures before the current process was started. */
  #hitsBefore = 0;

  constructor(world: ClusterWorld, machine: Machine) {
    this.#world = world;
    this.machine = machine;
  }

  get name(): string {
    return this.machine.name;
  }

  get running(): SimMember | null {
    return this.machine.member;
  }

  get isStalled(): boolean {
    return this.machine.isStalled;
  }

  /** True if its member runs, and knows that it is a learner. */
  get isLearner(): boolean {
    return this.running?.replica.service.cluster.isLearner === true;
  }

  /** True when the disk has failed in this process. */
  get hasDiskFailed(): boolean {
    return this.machine.disk.faults.hits > this.#hitsBefore;
  }

  crash(mode: CrashMode): void {
    this.#world.kill(this.machine, mode);
  }

  retire(): void {
    this.isRetired = true;
    this.crash("power");
  }

  /**
   * Starts the member. It stays down when its disk fails, or when it was removed from the cluster.
   */
  start(): void {
    if (this.isRetired || this.running !== null) return;
    this.#hitsBefore = this.machine.disk.faults.hits;
    try {
      this.#world.start([this.machine]);
    } catch (error) {
      if (!this.hasDiskFailed && !this.isLeaving) throw error;
      this.crash("kill");
    }
  }

  stall(): void {
    this.#world.stall(this.machine);
  }

  resume(): void {
    this.#world.resume(this.machine);
  }

  setRate(rate: number): void {
    this.machine.rate = rate;
    this.running?.process.setRate(rate);
  }

  slowDisk(times: number): void {
    const { diskMs } = this.machine;
    diskMs.min = DISK_MS.min * times;
    diskMs.max = DISK_MS.max * times;
  }

  /** Lets all writes of the disk fail, after `after` more operations. */
  breakDisk(code: string, after: number): void {
    this.machine.disk.faults.add({ code, after, times: FOR_GOOD });
  }

  mendDisk(): void {
    this.machine.disk.faults.clear();
    this.start();
  }
}

/**
 * Time of a disk operation in ms. The disks are slow, so that a crash often finds data that is not
 * synced yet.
 */
export const DISK_MS = { min: 0.5, max: 8 } as const;

/** All machines of a cluster simulation, with the operations that faults need. */
export class FaultTarget implements NemesisTarget<SimMember> {
  readonly world: ClusterWorld;
  readonly messageFaults = noMessageFaults();
  readonly #tally: Tally;
  #hosts: Host[];
  /** The leader of each term. */
  readonly #leaders = new Map<number, string>();
  /** Unexpected ends of members, and terms with two leaders. */
  readonly problems: string[] = [];
  /** True when the time of faults is over. */
  isCalm = false;

  constructor(world: ClusterWorld, tally: Tally) {
    this.world = world;
    this.#tally = tally;
    this.#hosts = world.machines.map((machine) => new Host(world, machine));
    world.onFatal = (machine, error) => this.#ended(machine, error);
  }

  get clock(): ClusterWorld["clock"] {
    return this.world.clock;
  }

  get hub(): ClusterWorld["network"] {
    return this.world.network;
  }

  get machines(): readonly Host[] {
    return this.#hosts.filter(({ isRetired }) => !isRetired);
  }

  leader(): Host | null {
    return this.machines.find(({ running }) => running?.replica.group.isLeader === true) ?? null;
  }

  /** To be called regularly. Checks that each term has only one leader. */
  countLeaders(): void {
    for (const { name, running } of this.machines) {
      if (running?.replica.group.isLeader !== true) continue;
      const { term } = running.replica.group;
      const known = this.#leaders.get(term) ?? name;
      this.#leaders.set(term, known);
      if (known !== name) this.problems.push(`${known} and ${name} led in term ${term}`);
    }
  }

  /** Adds a machine and starts it for the first time. */
  join(machine: Machine): Host {
    const host = new Host(this.world, machine);
    this.#hosts.push(host);
    host.start();
    return host;
  }

  /**
   * The time until which the current leader keeps a lease; undefined when it has none, or when
   * there is no leader.
   */
  leaseEndMs(id: bigint): number | undefined {
    const replicas = this.machines.flatMap(({ running }) =>
      running === null ? [] : [running.replica],
    );
    const term = Math.max(...replicas.map(({ group }) => group.term));
    const keeper = replicas.find(({ group, lessor }) => group.term === term && lessor.isPrimary);
    const slot = keeper?.lessor.find(id) ?? NO_SLOT;
    return slot === NO_SLOT ? undefined : keeper!.lessor.expiryMsOf(slot);
  }

  #hostOf(machine: Machine): Host {
    return this.#hosts.find((host) => host.machine === machine)!;
  }

  #ended(machine: Machine, error: Error): void {
    const host = this.#hostOf(machine);
    const { member } = machine;
    if (host.hasDiskFailed) this.#tally.count("stopped by its disk");
    else if (host.isLeaving) this.#tally.count("stopped when removed");
    else this.problems.push(`${host.name} ended: ${error.stack}`);
    // In a later step, not while the member's own code is running.
    this.clock.startTimer(0, () => {
      if (member !== null && machine.member === member) host.crash("kill");
    });
  }
}
