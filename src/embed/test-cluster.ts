// A cluster inside one process. Members reach each other over the simulator's network, in real
// time, so peers need no ports and can be cut off. Clients use real loopback sockets.

import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "../client/client.ts";
import { NodeClock } from "../platform/node/clock.ts";
import { VirtualSwitch } from "../sim/world/network.ts";
import { type EmbeddedMember, startEmbedded } from "./embedded-member.ts";
import { memoryDisk } from "./memory-disk.ts";
import type { MemberOptions } from "./options.ts";

/** One member of a `TestCluster`. */
export interface TestClusterMember {
  readonly name: string;
  /** Its client URL, which stays the same across restarts. */
  readonly endpoint: string;
  /** Shuts the member down gracefully. It keeps its data. */
  stop(): Promise<void>;
  /** Starts a stopped member. Resolves when it serves, which needs a quorum. */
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
   * Waits for a leader that a majority of the members follows, and that is not isolated.
   * @throws Error by rejection, if there is none within 30 s.
   */
  leader(): Promise<TestClusterMember>;
  /** Reconnects all isolated members. */
  heal(): void;
  /** Closes the client and all members, and discards the data. Idempotent. */
  close(): Promise<void>;
}

/** Half of the server's defaults. Shorter ones cause elections whenever a test blocks the loop. */
const TIMING_FLAGS = { "heartbeat-interval": 50, "election-timeout": 500 };
const LEADER_POLL_MS = 10;
/** Dozens of election timeouts: a cluster without a leader by then has no quorum. */
const LEADER_WAIT_MS = 30_000;

/** The host name of member `index` on the virtual network. */
function hostOf(index: number): string {
  return `127.0.1.${index + 1}`;
}

class ClusterMember implements TestClusterMember {
  readonly name: string;
  endpoint = "http://127.0.0.1:0";
  running: EmbeddedMember | null = null;
  isIsolated = false;
  readonly #host: string;
  readonly #options: MemberOptions;
  readonly #network: VirtualSwitch;
  readonly #disk = memoryDisk();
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
    const options: MemberOptions = {
      ...this.#options,
      name: this.name,
      inMemory: true,
      listenClientUrls: [this.endpoint],
      listenPeerUrls: [`http://${this.#host}:2380`],
      signal,
    };
    const network = this.#network.host(this.#host);
    this.running = await startEmbedded(options, { disk: this.#disk, network });
    this.endpoint = this.running.clientUrls[0]!;
  }

  stop(): Promise<void> {
    const starting = this.#starting;
    if (starting === null) return this.#stopping;
    this.#starting = null;
    this.#abort.abort(new Error(`member ${this.name} was stopped while it started`));
    // The caller of `start` gets the error of a failed start.
    this.#stopping = starting.then(
      () => {
        const { running } = this;
        this.running = null;
        return running?.close();
      },
      () => {},
    );
    return this.#stopping;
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

/** The implementation of `TestCluster`. */
export class InMemoryCluster implements TestCluster {
  readonly members: readonly ClusterMember[];
  readonly #clock = new NodeClock();
  readonly #network = new VirtualSwitch({ clock: this.#clock, seed: 1 });
  #client: Client | null = null;

  /** Starts `size` members, and resolves when all of them serve. */
  static async start(size: number, options: MemberOptions): Promise<InMemoryCluster> {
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

  async leader(): Promise<TestClusterMember> {
    for (let waitedMs = 0; waitedMs < LEADER_WAIT_MS; waitedMs += LEADER_POLL_MS) {
      const connected = this.members.filter((each) => each.running !== null && !each.isIsolated);
      const leader = connected.find((candidate) => {
        const { memberId } = candidate.running!.status();
        const followers = connected.filter((each) => each.running!.status().leader === memberId);
        return followers.includes(candidate) && followers.length > this.members.length / 2;
      });
      if (leader !== undefined) return leader;
      await sleep(LEADER_POLL_MS);
    }
    throw new Error("the cluster has no leader; start or heal a majority of its members");
  }

  heal(): void {
    for (const member of this.members) member.isIsolated = false;
    this.#network.heal();
  }

  async close(): Promise<void> {
    this.#client?.close();
    await Promise.all(this.members.map((member) => member.stop()));
    this.#clock.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
