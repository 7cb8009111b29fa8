// Whole members and whole instances of `skein zookeeper` on simulated hosts.

import { MetricsRegistry } from "../../../src/base/metrics/registry.ts";
import { Prng } from "../../../src/base/prng.ts";
import { Client, type ClientOptions, type TxnParts } from "../../../src/client/index.ts";
import type { TxnResult } from "../../../src/client/types.ts";
import { startMember } from "../../../src/member/member.ts";
import type { LogFields, Logger } from "../../../src/platform/logger.ts";
import type { ByteSocket } from "../../../src/platform/network.ts";
import { nodeCrypto } from "../../../src/platform/node/crypto.ts";
import type { Platform } from "../../../src/platform/platform.ts";
import { withResources } from "../../../src/platform/sched/resources.ts";
import { SETTINGS, ZkPeer } from "../../../src/programs/zookeeper/testing/peer.ts";
import { ZooKeeperServer } from "../../../src/programs/zookeeper/zookeeper.ts";
import { type MemberConfig, memberConfig } from "../../../src/replica/config.ts";
import { Machine, type SimPlatform } from "../../../src/sim/cluster/machine.ts";
import { VirtualClock } from "../../../src/sim/world/clock.ts";
import { VirtualSwitch } from "../../../src/sim/world/network.ts";
import { virtualPasswords } from "../../../src/sim/world/passwords.ts";
import { VirtualResolver } from "../../../src/sim/world/resolver.ts";
import { clusterId, memberId } from "../../../src/state/membership/identity.ts";
import { restore } from "../../../src/storage/restore/restore.ts";
import { newDigest } from "../../../src/storage/restore/testing/rig.ts";
import { clusterOf, NAMES, url } from "../client/three-members.ts";
import { virtualPlatform } from "../../../src/sim/world/client-platform.ts";
import { nextIteration } from "../client/world.ts";
import { Violation } from "../seeds/violation.ts";

export const PREFIX = "zk/";
const PORT = 2181;

/** The members `m0`, `m1`…, which are started, and the instances `z0` to `z2`, which are not. */
export class ZkWorld {
  readonly clock = new VirtualClock();
  readonly net: VirtualSwitch;
  readonly prng: Prng;
  readonly members: Machine<unknown>[];
  readonly instances: Machine<ZooKeeperServer>[];
  /** A client of the cluster that no fault touches. */
  readonly admin: Client;
  /** By client host: what stands between that host and its sockets. */
  readonly links = new Map<string, (socket: ByteSocket) => ByteSocket>();
  /** For instances that start later. */
  clientOptions: ClientOptions = {};
  treeBytesMax: number | undefined;
  /** By host of an instance: how far its wall clock is ahead. */
  readonly skewsMs = new Map<string, number>();
  /** Gets each log line of an instance. */
  onLog: (message: string, fields: LogFields) => void = () => {};
  /** Stands between the instances and the cluster. */
  onTxn = (send: () => Promise<TxnResult>, _txn: TxnParts, _host: string) => send();
  #backup: { readonly snapshot: Buffer; readonly bumpRevision: number | null } | null = null;
  #failure: unknown = null;

  constructor(seed: number, size: number, flags: Partial<MemberConfig> = {}) {
    const { clock } = this;
    const prng = (this.prng = new Prng(seed));
    const hub = (this.net = new VirtualSwitch({ clock, seed }));
    const machine = <P>(name: string, program: (outside: SimPlatform) => P): Machine<P> =>
      new Machine({ name, clock, hub, prng, program, diskMs: { min: 0.5, max: 3 } });
    this.members = NAMES.slice(0, size).map((name) =>
      machine(name, (outside) => this.#startMember(name, outside, flags).catch(this.fail)),
    );
    this.instances = ["z0", "z1", "z2"].map((name) =>
      machine(name, (outside) => this.#startInstance(name, outside)),
    );
    for (const member of this.members) member.start();
    this.admin = new Client({
      endpoints: this.#endpoints,
      platform: virtualPlatform(this, "admin"),
    });
  }

  /** Makes `run` throw this error. */
  readonly fail = (error: unknown): void => void (this.#failure ??= error);

  /** Lets time pass until `scenario` has ended. */
  async run(scenario: () => Promise<void>): Promise<void> {
    const state = { isDone: false };
    scenario().then(() => (state.isDone = true), this.fail);
    for (;;) {
      await nextIteration();
      if (this.#failure !== null) throw this.#failure;
      if (state.isDone) return;
      if (!this.clock.step(600_000)) throw new Violation("liveness", "the scenario does not end");
    }
  }

  sleep(delayMs: number): Promise<void> {
    return new Promise((resolve) => void this.clock.startTimer(delayMs, resolve));
  }

  async until(condition: () => boolean | Promise<boolean>, limitMs = 60_000): Promise<void> {
    for (const endMs = this.clock.monotonicMs() + limitMs; !(await condition());) {
      if (this.clock.monotonicMs() > endMs) throw new Violation("liveness", String(condition));
      await this.sleep(50);
    }
  }

  /** Opens a connection from a host to an instance; null if that fails. */
  dial(from: string, host: string): Promise<ZkPeer | null> {
    return new Promise((resolve) => {
      this.net.host(from).connect(
        { kind: "tcp", host, port: PORT },
        (socket) => resolve(new ZkPeer(this.links.get(from)?.(socket) ?? socket)),
        () => resolve(null),
      );
    });
  }

  async snapshot(): Promise<Buffer> {
    const pieces: Buffer[] = [];
    for await (const { blob } of this.admin.maintenance.snapshot()) pieces.push(Buffer.from(blob));
    return Buffer.concat(pieces);
  }

  /** Starts the members, which must be down, from a snapshot. */
  restore(snapshot: Buffer, bumpRevision: number | null): void {
    this.#backup = { snapshot, bumpRevision };
    for (const member of this.members) member.start();
    this.#backup = null;
  }

  get #endpoints(): string[] {
    return this.members.map(({ name }) => `${name}:2379`);
  }

  async #startMember(name: string, outside: SimPlatform, flags: Partial<MemberConfig>) {
    if (this.#backup !== null) this.#restoreDirectory(name, outside);
    const config = memberConfig({
      dataDir: "data",
      name,
      initialCluster: clusterOf(this.members.length),
      initialAdvertisePeerUrls: [url(name, 2380)],
      listenPeerUrls: [url(name, 2380)],
      listenClientUrls: [url(name, 2379)],
      advertiseClientUrls: [url(name, 2379)],
      ...flags,
    });
    await startMember(config, platformOf(outside));
  }

  #restoreDirectory(own: string, { disk, clock }: SimPlatform): void {
    const { snapshot, bumpRevision } = this.#backup!;
    const members = clusterOf(this.members.length).map(({ name, peerUrls }) => {
      const id = memberId(nodeCrypto, peerUrls, "etcd-cluster");
      return { id, name, peerUrls, clientUrls: [], isLearner: false };
    });
    const { id } = members.find(({ name }) => name === own)!;
    const ids = members.sort((a, b) => (a.id < b.id ? -1 : 1)).map((each) => each.id);
    const file = disk.openSync("snapshot", { write: true, create: true });
    disk.writeSync(file, snapshot, 0);
    disk.closeSync(file);
    disk.removeTreeSync("data");
    restore({
      disk,
      clock,
      newDigest,
      source: "snapshot",
      dataDir: "data",
      walDir: "data/member/wal",
      cluster: { clusterId: clusterId(nodeCrypto, ids), memberId: id, members },
      skipDigest: false,
      bumpRevision,
      onProgress: () => {},
    });
    disk.unlinkSync("snapshot");
  }

  #startInstance(host: string, outside: SimPlatform): ZooKeeperServer {
    const { net, prng, treeBytesMax } = this;
    outside.clock.wallMs = () => this.clock.wallMs() + (this.skewsMs.get(host) ?? 0);
    const client = new Client({
      endpoints: this.#endpoints,
      platform: virtualPlatform({ clock: outside.clock, net, prng }, host),
      ...this.clientOptions,
    });
    const view = client.namespace(PREFIX);
    const runTxn = view.kv.runTxn.bind(view.kv);
    view.kv.runTxn = (txn, options) => this.onTxn(() => runTxn(txn, options), txn, host);
    client.namespace = () => view;
    const server = new ZooKeeperServer({
      platform: withResources(
        platformOf(outside, (_, text, fields = {}) => this.onLog(text, fields)),
      ),
      client,
      prefix: PREFIX,
      settings: SETTINGS,
      treeBytesMax,
    });
    outside.network.listen({ kind: "tcp", host, port: PORT }, server.port.accept, () => {});
    server.start().catch(this.fail);
    return server;
  }
}

function platformOf(outside: SimPlatform, log: Logger["log"] = () => {}): Platform {
  const logger: Logger = { enabled: () => false, log, with: () => logger };
  return {
    ...outside,
    resolver: new VirtualResolver(outside.clock),
    crypto: { ...nodeCrypto, passwords: virtualPasswords(outside.clock) },
    logger,
    metrics: new MetricsRegistry(),
  };
}
