/** Three members on the hosts of network.ts. */
import {
  mkdtempSync,
  readFileSync,
  realpathSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, type ClientOptions } from "../../src/client/index.ts";
import { Relay } from "../../test/integration/federation/relay.ts";
import { waitFor } from "../../test/until.ts";
import { type Server, spawnMember, type StartOptions } from "../servers.ts";
import type { StoredKey } from "./figures.ts";
import { clientIpOf, HOSTS, onHost, OWN_IP, peerIpOf } from "./network.ts";

/** A cluster that has not recovered within this time has failed. */
const RECOVERY_MS_MAX = 60_000;
/** A new member first receives the whole database, which may have several gigabytes. */
const JOIN_MS_MAX = 600_000;
const POLL_MS = 50;
const PEER_PORT = 2380;
/** With `tls`, a member also serves clients on this port. The benchmark's own calls stay plain. */
export const TLS_PORT = 2382;
/** Only a guard against a defragmentation that hangs. */
const DEFRAG_MS_MAX = 600_000;

/** How the members of a cluster are started. */
export interface ClusterOptions extends StartOptions {
  /** The compiled slow-sync.c, for a cluster whose disks will be slowed. */
  readonly slowSync?: string | undefined;
  /** The members reach each other through relays, which add this much to each round trip. */
  readonly roundTripMs?: number | undefined;
  /** The benchmark's own login, for a cluster in which it will enable authentication. */
  readonly auth?: { readonly username: string; readonly password: string };
  /** Keeps the logs and the data directories after the run. */
  readonly isKept?: boolean;
}

function peerUrlOf(ip: string, { tls }: ClusterOptions): string {
  return `${tls === undefined ? "http" : "https"}://${ip}:${PEER_PORT}`;
}

/** Polls `find` until it returns something. @throws Error if that takes too long. */
async function until<T>(
  what: string,
  find: () => Promise<T | undefined>,
  msMax = RECOVERY_MS_MAX,
): Promise<T> {
  const deadline = performance.now() + msMax;
  while (performance.now() < deadline) {
    const found = await find();
    if (found !== undefined) return found;
    await sleep(POLL_MS);
  }
  throw new Error(`waited in vain for ${what}`);
}

/** One member, which keeps its data across restarts. */
export class HostedMember {
  readonly host: number;
  /** The client address, as `host:port`. */
  readonly address: string;
  /** The client URL with mutual TLS, which is served only in a cluster with `tls`. */
  readonly tlsUrl: string;
  readonly #options: ClusterOptions;
  readonly #delayFile: string;
  readonly #dataDir: string;
  readonly #peerUrls: ReadonlyMap<number, string>;
  #server: Omit<Server, "address">;

  /** Starts the member's process. `peerUrls` has the advertised URL of each host. */
  constructor(host: number, options: ClusterOptions, peerUrls: ReadonlyMap<number, string>) {
    this.host = host;
    this.address = `${clientIpOf(host)}:2379`;
    this.tlsUrl = `https://${clientIpOf(host)}:${TLS_PORT}`;
    this.#options = options;
    this.#delayFile = path.join(options.baseDir, `sync-delay-${host}`);
    this.#dataDir = path.join(options.baseDir, `m${host}`);
    this.#peerUrls = peerUrls;
    this.#server = this.#spawn();
  }

  #spawn({ joins = false } = {}): Omit<Server, "address"> {
    const { slowSync, tls } = this.#options;
    const clientUrls = [`http://${this.address}`];
    if (tls !== undefined) clientUrls.push(this.tlsUrl);
    const wrapper = onHost(this.host);
    if (slowSync !== undefined) wrapper.push(slowSync, this.#delayFile);
    return spawnMember(
      { ...this.#options, wrapper, dataDir: this.#dataDir },
      {
        member: `m${this.host}`,
        client: clientUrls.join(),
        peer: this.#peerUrls.get(this.host)!,
        listenPeer: peerUrlOf("0.0.0.0", this.#options),
        joins,
        cluster: HOSTS.map((host) => `m${host}=${this.#peerUrls.get(host)}`).join(),
      },
    );
  }

  /** A client of this member only. */
  connect(options: ClientOptions = {}): Client {
    const { auth } = this.#options;
    return new Client({ endpoints: [this.address], ...(auth && { auth }), ...options });
  }

  signal(signal: NodeJS.Signals): void {
    if (this.#server.alive()) process.kill(this.#server.pid, signal);
  }

  /** Stops the process gracefully if it still runs, and waits for its end. */
  stop(): Promise<void> {
    return this.#server.stop(true);
  }

  /** Stops the process, starts another, and waits until that one serves. */
  async restart(): Promise<void> {
    await this.stop();
    this.#server = this.#spawn();
    await this.untilReady();
  }

  /** Stops this member, deletes its data, and asks `leader` to add a new member in its place. */
  async replace(leader: HostedMember): Promise<void> {
    const { id } = await this.status();
    await this.stop();
    rmSync(this.#dataDir, { recursive: true });
    using client = leader.connect();
    // A cluster refuses these changes until its members have been connected for some seconds.
    await waitFor("the removal", () => client.cluster.memberRemove(id));
    await waitFor("the addition", () => client.cluster.memberAdd([this.#peerUrls.get(this.host)!]));
  }

  /** Starts the new member after `replace`, and waits until it serves. */
  async join(): Promise<void> {
    this.#server = this.#spawn({ joins: true });
    await this.untilReady(JOIN_MS_MAX);
  }

  /** From now on, adds `delayMs` to each sync of a file whose path contains `pathPart`. */
  delaySyncs(delayMs: number, pathPart = ""): void {
    // A sync that found the file half written would not wait.
    writeFileSync(`${this.#delayFile}.new`, `${delayMs} ${pathPart}`);
    renameSync(`${this.#delayFile}.new`, this.#delayFile);
  }

  /** For each sync that begins during `work`, the file's path from the data directory. */
  async syncsDuring(work: () => Promise<unknown>): Promise<string[]> {
    const log = `${this.#delayFile}.log`;
    writeFileSync(log, "");
    await work();
    const files = readFileSync(log, "utf8").split("\n").slice(0, -1);
    rmSync(log);
    const dataDir = realpathSync(this.#dataDir);
    return files.map((file) => path.relative(dataDir, file) || ".");
  }

  /** Waits until the member answers a linearizable read. @throws Error if it has ended. */
  async untilReady(msMax?: number): Promise<void> {
    const probe = async () => {
      if (!this.#server.alive()) throw new Error(`a member has ended:\n${this.#server.logTail()}`);
      const signal = AbortSignal.timeout(1000);
      // Refused connections and time-outs are expected while the member recovers.
      const response = await fetch(`http://${this.address}/readyz`, { signal }).catch(() => null);
      await response?.body?.cancel();
      return response?.ok === true ? true : undefined;
    };
    await until(`m${this.host} to serve`, probe, msMax);
  }

  /** The member's id, and whether it considers itself the leader. */
  async status(): Promise<{ id: bigint; isLeader: boolean }> {
    using client = this.connect();
    const { header, leader } = await client.maintenance.status();
    return { id: header.memberId, isLeader: leader === header.memberId };
  }

  /** Asks this member, which must lead, to transfer the leadership. */
  async moveLeader(to: HostedMember): Promise<void> {
    using client = this.connect();
    await client.maintenance.moveLeader((await to.status()).id);
  }

  /** Defragments the member's database, and waits for the end. */
  async defragment(): Promise<void> {
    using client = this.connect({ timeoutMs: DEFRAG_MS_MAX });
    await client.maintenance.defragment();
  }

  /** The sum of the series of a metric; NaN if the server lacks the metric. */
  async metric(name: string): Promise<number> {
    const page = await (await fetch(`http://${this.address}/metrics`)).text();
    const series = [...page.matchAll(new RegExp(`^${name}(?:\\{.*\\})? (.+)$`, "gm"))];
    return series.length === 0 ? NaN : series.reduce((sum, match) => sum + Number(match[1]), 0);
  }

  /** All keys of this member, from a linearizable read. */
  async keys(): Promise<Map<string, StoredKey>> {
    await this.untilReady();
    using client = this.connect();
    const kvs = await client.kv.getAll("/", { keysOnly: true });
    return new Map(
      kvs.map((kv) => [kv.keyText(), { version: kv.version, createRevision: kv.createRevision }]),
    );
  }
}

/** Waits until exactly one of `members` leads, and returns it. */
export function leaderOf(members: readonly HostedMember[]): Promise<HostedMember> {
  return until("a leader", async () => {
    const statuses = await Promise.all(members.map((member) => member.status()));
    const leaders = members.filter((_, at) => statuses[at]!.isLeader);
    return leaders.length === 1 ? leaders[0] : undefined;
  });
}

/** Runs `work` on a fresh cluster, and then removes the cluster. */
export async function withCluster<T>(
  options: ClusterOptions,
  work: (members: readonly HostedMember[]) => Promise<T>,
): Promise<T> {
  const baseDir = mkdtempSync(path.join(options.baseDir, "skein-outage-"));
  using relays = new DisposableStack();
  const peerUrls = new Map(HOSTS.map((host) => [host, peerUrlOf(peerIpOf(host), options)]));
  if (options.roundTripMs !== undefined) {
    // Many kernels lack netem, which could delay the packets themselves.
    for (const host of HOSTS) {
      const relay = await Relay.start(options.roundTripMs / 2, OWN_IP);
      relays.defer(() => relay.close());
      relay.route(`${clientIpOf(host)}:${PEER_PORT}`);
      peerUrls.set(host, `http://${relay.endpoint}`);
    }
  }
  const members = HOSTS.map((host) => new HostedMember(host, { ...options, baseDir }, peerUrls));
  try {
    for (const member of members) await member.untilReady();
    return await work(members);
  } finally {
    for (const member of members) member.signal("SIGKILL");
    await Promise.all(members.map((member) => member.stop()));
    if (options.isKept === true) console.log(`The members' logs and data are in ${baseDir}`);
    else rmSync(baseDir, { recursive: true });
  }
}
