import assert from "node:assert/strict";
import { httpUrl, type MemberConfig } from "../../../src/replica/config.ts";
import type { Disk } from "../../../src/platform/disk.ts";
import type { Logger } from "../../../src/platform/logger.ts";
import {
  createPutRequest,
  createRangeRequest,
  decodeRangeResponse,
  encodePutRequestToBytes,
  encodeRangeRequestToBytes,
} from "../../../src/proto/gen/etcdserverpb.ts";
import { VirtualClock } from "../../../src/sim/world/clock.ts";
import { VirtualDisk } from "../../../src/sim/world/disk.ts";
import { VirtualSwitch } from "../../../src/sim/world/network.ts";
import { VirtualResolver } from "../../../src/sim/world/resolver.ts";
import { memberDisk } from "../encryption.ts";
import { type Outcome, SimMember, type SimMemberOptions } from "../sim-member.ts";
import { type ProcessEvents, startProcess } from "../sim-process.ts";

const CALL_LIMIT_MS = 30_000;
const CLIENT_PORT = 2379;
const PEER_PORT = 2380;

/** A machine of the world. Its disk outlives the processes of its member. */
export interface Machine {
  readonly name: string;
  /** Names of the members in its flag `--initial-cluster`. */
  cluster: readonly string[];
  disk: VirtualDisk;
  /** Null while the machine has no process, or its process has not opened a replica yet. */
  member: SimMember | null;
  /** The newest run of a process from `boot`, in any phase. */
  run: SimMember | null;
  isStalled: boolean;
  /** Duration of a disk operation in ms; may be changed at any time. */
  readonly diskMs: { min: number; max: number };
  /** Speed of its clock: seconds that it counts per second of the world. */
  rate: number;
  /** Value of its flag `--initial-cluster-state`. */
  state: "new" | "existing";
}

/** Longer than a tick, at which a commit looks for the pages that it has waited for. */
const EVICTION_MS = 150;

interface ClusterOptions {
  readonly logger?: Logger;
  readonly config?: Partial<MemberConfig>;
  /** Duration of a disk operation in ms. */
  readonly diskMs?: { readonly min: number; readonly max: number };
  /** Size of each disk; default: no limit. */
  readonly diskBytes?: number;
}

/** A cluster of whole members in virtual time. Logs, databases and messages are the real ones. */
export class ClusterWorld {
  readonly clock = new VirtualClock();
  readonly network: VirtualSwitch;
  readonly machines: Machine[] = [];
  readonly fatal: Error[] = [];
  /** Is called when a member cannot go on. By default, the error is added to `fatal`. */
  onFatal = (_machine: Machine, error: Error): void => void this.fatal.push(error);
  /** Ends a member that has saved a Raft snapshot, instead of letting it reopen its replica. */
  stopsAtSnapshot = false;
  /** Members use encryption at rest. Set it before the first start. */
  isEncrypted = false;
  /** The machines keep files in their caches only briefly, so reads have to wait for the disk. */
  hasColdReads = false;
  /** Number of members that installed a Raft snapshot. */
  replaced = 0;
  /** The --leader-priority of each machine, from its next start on. */
  leaderPriorityOf = (_name: string): number => 0;
  /** Further flags for the next start of each machine. */
  flagsOf = (_name: string): Partial<MemberConfig> => ({});
  /** Options for members from their next start on. */
  tuning: Partial<SimMemberOptions> = {};
  readonly #seed: number;
  readonly logger: Logger | undefined;
  #lives = 0;
  readonly #memberDisks = new WeakMap<VirtualDisk, Disk>();

  /** Configuration of all members from their next start on. */
  config: Partial<MemberConfig>;
  readonly #diskMs: { readonly min: number; readonly max: number };
  readonly #diskBytes: number;

  constructor(seed: number, size: number, options: ClusterOptions = {}) {
    const { logger, config = {}, diskMs = { min: 0.1, max: 1 } } = options;
    this.config = config;
    this.#diskBytes = options.diskBytes ?? Number.POSITIVE_INFINITY;
    this.#diskMs = diskMs;
    this.#seed = seed;
    this.logger = logger;
    this.network = new VirtualSwitch({ clock: this.clock, seed });
    const cluster = Array.from({ length: size }, (_, at) => `m${at}`);
    for (let at = 0; at < size; at += 1) this.newMachine(cluster);
  }

  /**
   * Adds a machine without starting it. By default, its flags name itself and all running members.
   */
  newMachine(cluster?: readonly string[]): Machine {
    const { machines } = this;
    const at = machines.length;
    const running = machines.filter(({ member }) => member !== null).map(({ name }) => name);
    const plain = {
      name: `m${at}`,
      cluster: cluster ?? [...running, `m${at}`],
      member: null,
      run: null,
      isStalled: false,
      diskMs: { ...this.#diskMs },
      rate: 1,
      state: "new" as const,
    };
    const machine: Machine = Object.assign(plain, {
      disk: this.#newDisk(plain, this.#seed + at),
    });
    machines.push(machine);
    return machine;
  }

  #newDisk(machine: Pick<Machine, "member" | "run" | "diskMs">, seed: number): VirtualDisk {
    const complete = (callback: () => void): void => {
      const member = machine.member ?? machine.run;
      if (member === null) callback();
      else member.process.complete(callback);
    };
    const options = { seed, latencyMs: machine.diskMs, capacityBytes: this.#diskBytes, complete };
    return new VirtualDisk({ clock: this.clock, ...options });
  }

  /** The files of `machine` as its member sees them. */
  diskOf({ disk }: Machine): Disk {
    const known = this.#memberDisks.get(disk);
    const seen = known ?? memberDisk(disk, this.isEncrypted, this.#seed + this.#lives);
    this.#memberDisks.set(disk, seen);
    return seen;
  }

  /**
   * Starts a member for the first time; by default, one that was added to a running cluster.
   * Returns the error when it cannot start.
   */
  join(machine: Machine, state: "new" | "existing" = "existing"): string | undefined {
    machine.state = state;
    let refusal: string | undefined;
    this.boot(machine, { onExit: ({ message }) => void (refusal = message) });
    const isDecided = (): boolean => machine.member !== null || refusal !== undefined;
    assert.ok(this.clock.runUntil(isDecided, CALL_LIMIT_MS), "nobody decided");
    return refusal;
  }

  /** Like `join`, in steps. It starts the process again until the cluster lets the member in. */
  *joining(machine: Machine): Generator<void, void> {
    machine.state = "existing";
    while (machine.member === null) {
      if (machine.run === null) this.boot(machine);
      yield;
    }
  }

  /** Starts a process with the real start sequence. `flags` apply to this process only. */
  boot(
    machine: Machine,
    events: Partial<ProcessEvents> & { readonly onOpen?: () => void } = {},
    flags: Partial<MemberConfig> = {},
  ): void {
    const options = this.#optionsOf(machine);
    const beforeRun: SimMemberOptions["beforeRun"] = (replica, context, run) => {
      if (machine.member === null) {
        machine.member = machine.run;
        events.onOpen?.();
      }
      if (options.beforeRun === undefined) run();
      else options.beforeRun(replica, context, run);
    };
    const onRun = (member: SimMember): void => {
      machine.member = null;
      machine.run = member;
      member.process.setRate(machine.rate);
    };
    const onExit = (error: Error): void => {
      this.kill(machine, "kill");
      events.onExit?.(error);
    };
    const config = { ...options.config, ...flags };
    startProcess({ ...options, config, beforeRun }, { ...events, onRun, onExit });
  }

  /** Waits until `machine` has caught up and published its name in the cluster. */
  publish(machine: Machine): void {
    const publishing = this.publishing(machine);
    const isDone = (): boolean => publishing.next().done === true;
    assert.ok(this.clock.runUntil(isDone, CALL_LIMIT_MS), `${machine.name} published itself`);
  }

  /** The same in steps, so that a caller can do other things between them. */
  *publishing(machine: Machine): Generator<void, void> {
    let asked = machine.run;
    let isDone = false;
    while (!isDone && machine.run?.host.isServing !== true) {
      if (machine.member !== asked) machine.member?.publish(() => void (isDone = true));
      asked = machine.member;
      yield;
    }
  }

  /** Opens the replicas of `machines` at once, without the start sequence; by default, of all. */
  start(machines: readonly Machine[] = this.machines, state?: "new" | "existing"): void {
    for (const machine of machines) {
      machine.state = state ?? machine.state;
      machine.member = new SimMember(this.#optionsOf(machine));
      machine.member.process.setRate(machine.rate);
    }
  }

  #optionsOf(machine: Machine): SimMemberOptions {
    this.#lives += 1;
    if (this.hasColdReads) machine.disk.cache.evictsAfterMs = EVICTION_MS;
    const resolver = new VirtualResolver(this.clock);
    for (let at = 0; at < 10; at += 1) resolver.hosts.set(`m${at}`, `10.0.0.${at}`);
    return {
      resolver,
      clock: this.clock,
      disk: this.diskOf(machine),
      network: this.network.host(machine.name),
      seed: this.#seed * 1000 + this.#lives,
      onFatal: (error) => this.onFatal(machine, error),
      onSnapshotInstalled: () => this.#snapshotInstalled(machine),
      ...(this.logger === undefined ? {} : { logger: this.logger.with({ m: machine.name }) }),
      ...this.tuning,
      config: this.configOf(machine),
    };
  }

  /** The settings with which the member of a machine starts. */
  configOf({ name, cluster, state }: Machine) {
    const url = {
      scheme: "http" as const,
      address: { kind: "tcp" as const, host: name, port: PEER_PORT },
      text: peerUrl(name),
    };
    return {
      leaderPriority: this.leaderPriorityOf(name),
      ...this.config,
      ...this.flagsOf(name),
      name,
      initialClusterState: state,
      initialCluster: cluster.map((each) => ({ name: each, peerUrls: [peerUrl(each)] })),
      initialAdvertisePeerUrls: [url],
      listenPeerUrls: [url],
      advertiseClientUrls: [httpUrl(name, CLIENT_PORT)],
    };
  }

  #snapshotInstalled(machine: Machine): void {
    const { member } = machine;
    this.replaced += 1;
    if (!this.stopsAtSnapshot) return;
    member!.host.close(() => {
      if (machine.member === member) this.kill(machine, "kill");
    });
  }

  /** Stops the process without its noticing, until `resume` is called. */
  stall(machine: Machine): void {
    if (machine.member === null || machine.isStalled) return;
    machine.isStalled = true;
    machine.member.process.stall();
    this.network.stall(machine.name);
  }

  resume(machine: Machine): void {
    if (!machine.isStalled) return;
    machine.isStalled = false;
    machine.member!.process.resume();
    this.network.resume(machine.name);
  }

  /** Replaces the disk by a new, empty one. */
  loseDisk(machine: Machine): void {
    this.kill(machine, "power");
    this.#lives += 1;
    machine.disk = this.#newDisk(machine, this.#seed * 1000 + this.#lives);
  }

  /** Ends the process, or lets the machine lose power. */
  kill(machine: Machine, mode: "kill" | "power"): void {
    machine.member?.die();
    machine.run?.die();
    machine.member = null;
    machine.run = null;
    machine.isStalled = false;
    this.network.crash(machine.name);
    machine.disk = machine.disk.crash(mode);
  }

  /** Stops a member in order, and returns the virtual time that this took, in ms. */
  stop(machine: Machine): number {
    const { host } = machine.member!;
    const startMs = this.clock.monotonicMs();
    let isClosed = false;
    host.stopServing();
    host.close(() => (isClosed = true));
    assert.ok(this.clock.runUntil(() => isClosed, 60_000));
    this.kill(machine, "kill");
    return this.clock.monotonicMs() - startMs;
  }

  /** The first machine whose member considers itself the leader; undefined when there is none. */
  get leader(): Machine | undefined {
    return this.machines.find(({ member }) => member?.replica.group.isLeader === true);
  }

  /** Waits for a leader other than `old` and returns it. */
  newLeader(old?: Machine): Machine {
    const found = (): boolean => this.leader !== undefined && this.leader !== old;
    assert.ok(this.clock.runUntil(found, CALL_LIMIT_MS), "a leader");
    return this.leader!;
  }

  /** Makes a call and waits for its outcome. */
  call({ member }: Machine, method: string, request: Uint8Array): Outcome {
    let outcome: Outcome | null = null;
    member!.call(method, request, (result) => {
      outcome = result;
    });
    this.clock.runUntil(() => outcome !== null, CALL_LIMIT_MS);
    assert.ok(outcome !== null, `${method} was not answered`);
    return outcome;
  }

  put(machine: Machine, key: string, value: string): Outcome {
    return this.call(machine, "Put", putBytes(key, value));
  }

  /** Reads `key` through `machine`; undefined when it does not exist. */
  get(machine: Machine, key: string, serializable = false): string | undefined {
    const request = { ...createRangeRequest(), key: Buffer.from(key), serializable };
    const outcome = this.call(machine, "Range", encodeRangeRequestToBytes(request));
    assert.ok(outcome.ok, JSON.stringify(outcome));
    const { message } = outcome;
    const [kv] = decodeRangeResponse(message, 0, message.length).kvs;
    return kv === undefined ? undefined : Buffer.from(kv.value).toString();
  }
}

/** The URL at which the machine `name` listens for other members. */
export function peerUrl(name: string): string {
  return `http://${name}:${PEER_PORT}`;
}

export function putBytes(key: string, value: string): Uint8Array {
  const request = { ...createPutRequest(), key: Buffer.from(key), value: Buffer.from(value) };
  return encodePutRequestToBytes(request);
}
