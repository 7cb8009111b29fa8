// A cluster inside one process. Members reach each other over the simulator's network, in real
// time, so peers need no ports and can be cut off. Clients use real loopback sockets.

import { Client } from "../client/client.ts";
import { KeptLease } from "../client/lease/kept-lease.ts";
import type { LeaseRef } from "../client/types.ts";
import { localClient } from "../member/local-client.ts";
import type { Member } from "../member/member.ts";
import { NodeClock } from "../platform/node/clock.ts";
import { requireMemberNode } from "../platform/node/platform.ts";
import { VirtualSwitch } from "../sim/world/network.ts";
import { startEmbedded } from "./embedded-member.ts";
import { MemberProcess } from "./member-process.ts";
import { memoryDisk } from "./memory-disk.ts";
import type { MemberOptions } from "./options.ts";
import { setTimeout } from "../base/node/real-time.ts";

/** A lease or its id, or what has one: a session, a lock, a leadership or a key. */
export type LeaseHolder = LeaseRef | { readonly lease: LeaseRef };

/** One member of a `TestCluster`. */
export interface TestClusterMember {
  readonly name: string;
  /** Its client URL, which stays the same across restarts. */
  readonly endpoint: string;
  /** Shuts the member down gracefully. It keeps its data. */
  stop(): Promise<void>;
  /** Ends the member at once, like SIGKILL. It keeps its data. */
  crash(): Promise<void>;
  /** Suspends the member, like SIGSTOP. Its connections stay open, but it answers nothing. */
  freeze(): void;
  /** Lets a frozen member continue, like SIGCONT. */
  unfreeze(): void;
  /** Starts a stopped or crashed member. Resolves when it serves, which needs a quorum. */
  start(): Promise<void>;
  /** Cuts it off from the other members until `heal`. Clients still reach it. */
  isolate(): void;
}

/** A cluster with its data in memory. */
export interface TestCluster extends AsyncDisposable {
  /** A client of all members. */
  readonly client: Client;
  /** The members' URLs on free loopback ports, for any other etcd client or program. */
  readonly endpoints: readonly string[];
  readonly members: readonly TestClusterMember[];
  /**
   * Waits for a leader that a majority of the members follows. Isolated and frozen members do not
   * count.
   * @throws Error by rejection, if there is none within 30 s.
   */
  leader(): Promise<TestClusterMember>;
  /** Reconnects all isolated members, and unfreezes all frozen ones. */
  heal(): void;
  /**
   * Ends a lease now, which deletes its keys. A kept lease, session, lock or leadership that is
   * passed here learns of that at once; any other holder learns of it at its next renewal.
   * @throws EtcdError by rejection, with `LeaseNotFound` if there is no such lease.
   */
  expireLease(lease: LeaseHolder): Promise<void>;
  /** Closes the client and all members at once, and discards the data. Idempotent. */
  close(): Promise<void>;
}

/** Half of the server's defaults. Shorter ones cause elections whenever a test blocks the loop. */
const TIMING_FLAGS = { "heartbeat-interval": 50, "election-timeout": 500 };
const LEADER_POLL_MS = 10;
/** Dozens of election timeouts: a cluster without a leader by then has no quorum. */
const LEADER_WAIT_MS = 30_000;
/** A renewal fails at a frozen or isolated member. A quorum of nine leaves four of those. */
const REFRESHES_MAX = 5;

/** The host name of member `index` on the virtual network. */
function hostOf(index: number): string {
  return `127.0.1.${index + 1}`;
}

class ClusterMember implements TestClusterMember {
  readonly name: string;
  endpoint = "http://127.0.0.1:0";
  running: Member | null = null;
  process = new MemberProcess();
  isIsolated = false;
  readonly #host: string;
  readonly #options: MemberOptions;
  readonly #network: VirtualSwitch;
  #disk = memoryDisk();
  #starting: Promise<void> | null = null;
  #stopping: Promise<void> = Promise.resolve();
  #abort = new AbortController();

  constructor(index: number, network: VirtualSwitch, options: MemberOptions) {
    this.name = Object.keys(options.initialCluster!)[index]!;
    this.#host = hostOf(index);
    this.#network = network;
    this.#options = options;
  }

  start(): Promise<void> {
    this.#starting ??= this.#start((this.#abort = new AbortController()).signal, this.#stopping);
    return this.#starting;
  }

  async #start(signal: AbortSignal, stopped: Promise<void>): Promise<void> {
    await stopped;
    signal.throwIfAborted();
    const options: MemberOptions = {
      ...this.#options,
      name: this.name,
      inMemory: true,
      listenClientUrls: [this.endpoint],
      listenPeerUrls: [`http://${this.#host}:2380`],
      signal,
    };
    const network = this.#network.host(this.#host);
    const process = (this.process = new MemberProcess());
    const starting = startEmbedded(options, {
      disk: this.#disk,
      adapt: (platform) => process.adapt({ ...platform, network }),
    });
    const killed = process.killed.then(() => Promise.reject(signal.reason));
    this.running = (await Promise.race([starting, killed])).member;
    this.endpoint = this.running.clientUrls[0]!;
  }

  stop(): Promise<void> {
    const starting = this.#starting;
    if (starting === null) return this.#stopping;
    this.#starting = null;
    this.unfreeze();
    this.#abort.abort(new Error(`member ${this.name} was stopped while it started`));
    // The caller of `start` gets the error of a failed start.
    this.#stopping = starting.then(
      () => {
        const { running } = this;
        this.running = null;
        return this.process.isKilled
          ? undefined
          : Promise.race([running?.close(), this.process.killed]);
      },
      () => {},
    );
    return this.#stopping;
  }

  crash(): Promise<void> {
    const stopping = this.stop();
    this.process.kill();
    this.#disk = this.#disk.crash("kill");
    return stopping;
  }

  freeze(): void {
    this.process.freeze();
  }

  unfreeze(): void {
    this.process.unfreeze();
  }

  isolate(): void {
    this.isIsolated = true;
    const hosts = Object.keys(this.#options.initialCluster!).map((_, index) => hostOf(index));
    this.#network.partition(
      [this.#host],
      hosts.filter((host) => host !== this.#host),
    );
  }
}

/** See `TestCluster.expireLease`. A leader ends an expired lease in the same way: it revokes it. */
export async function expireLease(member: Member, holder: LeaseHolder): Promise<void> {
  const lease = typeof holder === "object" && "lease" in holder ? holder.lease : holder;
  using root = localClient({ connect: () => member.connect("root") });
  await root.lease.revoke(lease);
  if (!(lease instanceof KeptLease)) return;
  for (let attempt = 0; attempt < REFRESHES_MAX && lease.lost === null; attempt++) {
    await lease.refresh();
  }
}

/** The implementation of `TestCluster`. */
export class InMemoryCluster implements TestCluster {
  readonly members: readonly ClusterMember[];
  readonly #clock = new NodeClock();
  readonly #network = new VirtualSwitch({ clock: this.#clock, seed: 1 });
  #client: Client | null = null;

  /** Starts `size` members, and resolves when all of them serve. */
  static async start(size: number, options: MemberOptions): Promise<InMemoryCluster> {
    requireMemberNode("in memory");
    const cluster = new InMemoryCluster(size, options);
    try {
      await Promise.all(cluster.members.map((member) => member.start()));
    } catch (error) {
      await cluster.close();
      throw error;
    }
    return cluster;
  }

  private constructor(size: number, options: MemberOptions) {
    const indexes = Array.from({ length: size }, (_, index) => index);
    const initialCluster = Object.fromEntries(
      indexes.map((index) => [`m${index + 1}`, `http://${hostOf(index)}:2380`]),
    );
    const shared = { ...options, initialCluster, flags: { ...TIMING_FLAGS, ...options.flags } };
    this.members = indexes.map((index) => new ClusterMember(index, this.#network, shared));
  }

  get endpoints(): readonly string[] {
    return this.members.map(({ endpoint }) => endpoint);
  }

  get client(): Client {
    return (this.#client ??= new Client({ endpoints: this.endpoints }));
  }

  async leader(): Promise<ClusterMember> {
    for (let waitedMs = 0; waitedMs < LEADER_WAIT_MS; waitedMs += LEADER_POLL_MS) {
      const connected = this.members.filter(
        (each) => each.running !== null && !each.isIsolated && !each.process.isFrozen,
      );
      const leader = connected.find((candidate) => {
        const { memberId } = candidate.running!.status();
        const followers = connected.filter((each) => each.running!.status().leader === memberId);
        return followers.includes(candidate) && followers.length > this.members.length / 2;
      });
      if (leader !== undefined) return leader;
      await new Promise<void>((resolve) => setTimeout(resolve, LEADER_POLL_MS));
    }
    throw new Error("the cluster has no leader; start or heal a majority of its members");
  }

  heal(): void {
    for (const member of this.members) {
      member.isIsolated = false;
      member.unfreeze();
    }
    this.#network.heal();
  }

  async expireLease(lease: LeaseHolder): Promise<void> {
    await expireLease((await this.leader()).running!, lease);
  }

  async close(): Promise<void> {
    this.#client?.close();
    await Promise.all(this.members.map((member) => member.crash()));
    this.#clock.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
