import assert from "node:assert/strict";
import { prepareDirectories } from "../../../src/replica/storage/directories.ts";
import { type MemberConfig, memberConfig } from "../../../src/replica/config.ts";
import { joinCluster } from "../../../src/replica/bootstrap/join.ts";
import { OtherLayoutError } from "../../../src/replica/start-error.ts";
import type { Disk } from "../../../src/platform/disk.ts";
import type { Logger } from "../../../src/platform/logger.ts";
import {
  createPutRequest,
  createRangeRequest,
  decodeRangeResponse,
  encodePutRequestToBytes,
  encodeRangeRequestToBytes,
} from "../../../src/proto/gen/etcdserverpb.ts";
import { encodeClusterMemberAttrSetRequestToBytes } from "../../../src/proto/gen/membershippb.ts";
import { RequestField } from "../../../src/service/propose/proposer.ts";
import { nodeCrypto } from "../../../src/platform/node/crypto.ts";
import { VirtualClock } from "../../../src/sim/world/clock.ts";
import { VirtualDisk } from "../../../src/sim/world/disk.ts";
import { VirtualSwitch } from "../../../src/sim/world/network.ts";
import { VirtualResolver } from "../../../src/sim/world/resolver.ts";
import { memberDisk } from "../encryption.ts";
import { type Outcome, SILENT, SimMember, type SimMemberOptions } from "../sim-member.ts";

const CALL_LIMIT_MS = 30_000;
const PEER_PORT = 2380;

/** A machine of the world. Its disk outlives the processes of its member. */
export interface Machine {
  readonly name: string;
  /** Names of the members in its flag `--initial-cluster`. */
  cluster: readonly string[];
  disk: VirtualDisk;
  member: SimMember | null;
  isStalled: boolean;
  /** Duration of a disk operation in ms; may be changed at any time. */
  readonly diskMs: { min: number; max: number };
  /** Speed of its clock: seconds that it counts per second of the world. */
  rate: number;
  /** Value of its flag `--initial-cluster-state`. */
  state: "new" | "existing";
}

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
  /** Number of members that installed a Raft snapshot. */
  replaced = 0;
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

  #newDisk(machine: Pick<Machine, "member" | "diskMs">, seed: number): VirtualDisk {
    const complete = (callback: () => void): void => {
      if (machine.member === null) callback();
      else machine.member.process.complete(callback);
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
    let outcome: Error | null | undefined;
    this.identify(machine, (error) => {
      outcome = error;
    });
    assert.ok(
      this.clock.runUntil(() => outcome !== undefined, CALL_LIMIT_MS),
      "nobody decided",
    );
    if (outcome instanceof Error) return outcome.message;
    this.start([machine]);
    return undefined;
  }

  /** Lets a member ask the others about the cluster, as it does before its first start. */
  identify(machine: Machine, done: (error: Error | null) => void): void {
    const { clock } = this;
    const resolver = new VirtualResolver(clock);
    for (let at = 0; at < 10; at += 1) resolver.hosts.set(`m${at}`, `10.0.0.${at}`);
    const platform = {
      clock,
      disk: this.diskOf(machine),
      network: this.network.host(machine.name),
      resolver,
      crypto: nodeCrypto,
      logger: this.logger ?? SILENT,
    };
    const given = memberConfig({ dataDir: "data", ...this.configOf(machine) });
    const { shards } = this.tuning;
    const config = shards?.controlConfig(platform.disk, given) ?? given;
    prepareDirectories(platform.disk, config);
    joinCluster(platform, config, (error) => {
      if (!(error instanceof OtherLayoutError)) return done(error);
      shards!.adoptLayout(platform.disk, given, error);
      this.identify(machine, done);
    });
  }

  /** Waits until `machine` has caught up and published its name in the cluster. */
  publish(machine: Machine): void {
    const publishing = this.publishing(machine);
    const isDone = (): boolean => publishing.next().done === true;
    assert.ok(this.clock.runUntil(isDone, CALL_LIMIT_MS), `${machine.name} published itself`);
  }

  /** The same in steps, so that a caller can do other things between them. */
  *publishing(machine: Machine): Generator<void, void> {
    let asked: SimMember["replica"] | null = null;
    let isDone = false;
    while (!isDone) {
      const { member } = machine;
      // A member whose state was replaced has started anew and must publish its name again.
      if (member?.host.isOpen === true && member.replica !== asked && member.replica.isReady) {
        const { replica } = member;
        asked = replica;
        const { service, start } = replica;
        const attributes = encodeClusterMemberAttrSetRequestToBytes({
          memberID: start.memberId,
          memberAttributes: { name: machine.name, clientUrls: [`http://${machine.name}:2379`] },
        });
        service.proposer.proposeInternal(RequestField.clusterMemberAttrSet, attributes, (error) => {
          if (error === null) isDone = true;
          else if (asked === replica) asked = null;
        });
      }
      yield;
    }
  }

  /** Starts the processes of `machines`; by default, of all. */
  start(machines: readonly Machine[] = this.machines, state?: "new" | "existing"): void {
    for (const machine of machines) {
      this.#lives += 1;
      machine.state = state ?? machine.state;
      machine.member = new SimMember({
        clock: this.clock,
        disk: this.diskOf(machine),
        network: this.network.host(machine.name),
        seed: this.#seed * 1000 + this.#lives,
        onFatal: (error) => this.onFatal(machine, error),
        onSnapshotInstalled: () => this.#snapshotInstalled(machine),
        ...(this.logger === undefined ? {} : { logger: this.logger.with({ m: machine.name }) }),
        ...this.tuning,
        config: this.configOf(machine),
      });
      machine.member.process.setRate(machine.rate);
    }
  }

  /** The settings with which the member of a machine starts. */
  configOf({ name, cluster, state }: Machine) {
    const url = {
      scheme: "http" as const,
      address: { kind: "tcp" as const, host: name, port: PEER_PORT },
      text: peerUrl(name),
    };
    return {
      ...this.config,
      name,
      initialClusterState: state,
      initialCluster: cluster.map((each) => ({ name: each, peerUrls: [peerUrl(each)] })),
      initialAdvertisePeerUrls: [url],
      listenPeerUrls: [url],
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
    machine.member = null;
    machine.isStalled = false;
    this.network.crash(machine.name);
    machine.disk = machine.disk.crash(mode);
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
