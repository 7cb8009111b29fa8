/** Three members on the hosts of network.ts. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "../../src/client/index.ts";
import { type Server, spawnMember, type StartOptions } from "../servers.ts";
import type { StoredKey } from "./figures.ts";
import { clientIpOf, HOSTS, onHost, peerIpOf } from "./network.ts";

/** A cluster that has not recovered within this time has failed. */
const RECOVERY_MS_MAX = 60_000;
const POLL_MS = 50;

/** How the members of a cluster are started. */
export interface ClusterOptions extends StartOptions {
  /** The compiled slow-sync.c, for a cluster whose disks will be slowed. */
  readonly slowSync?: string | undefined;
  /** Keeps the logs and the data directories after the run. */
  readonly isKept?: boolean;
}

/** Polls `find` until it returns something. @throws Error if that takes too long. */
async function until<T>(what: string, find: () => Promise<T | undefined>): Promise<T> {
  const deadline = performance.now() + RECOVERY_MS_MAX;
  while (performance.now() < deadline) {
    const found = await find();
    if (found !== undefined) return found;
    await sleep(POLL_MS);
  }
  throw new Error(`waited in vain for ${what}`);
}

function peerUrlOf(host: number): string {
  return `http://${peerIpOf(host)}:2380`;
}

/** One member, which keeps its data across restarts. */
export class HostedMember {
  readonly host: number;
  /** The client address, as `host:port`. */
  readonly address: string;
  readonly #options: ClusterOptions;
  readonly #delayFile: string;
  #server: Omit<Server, "address">;

  /** Starts the member's process. */
  constructor(host: number, options: ClusterOptions) {
    this.host = host;
    this.address = `${clientIpOf(host)}:2379`;
    this.#options = options;
    this.#delayFile = path.join(options.baseDir, `sync-delay-${host}`);
    this.#server = this.#spawn();
  }

  #spawn(): Omit<Server, "address"> {
    const { baseDir, slowSync } = this.#options;
    const wrapper = onHost(this.host);
    if (slowSync !== undefined) wrapper.push(slowSync, this.#delayFile);
    return spawnMember(
      { ...this.#options, wrapper, dataDir: path.join(baseDir, `m${this.host}`) },
      {
        member: `m${this.host}`,
        client: `http://${this.address}`,
        peer: peerUrlOf(this.host),
        cluster: HOSTS.map((host) => `m${host}=${peerUrlOf(host)}`).join(),
      },
    );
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

  /** Adds `delayMs` to each sync from now on. */
  delaySyncs(delayMs: number): void {
    writeFileSync(this.#delayFile, String(delayMs));
  }

  /** Waits until the member answers a linearizable read. @throws Error if it has ended. */
  async untilReady(): Promise<void> {
    await until(`m${this.host} to serve`, async () => {
      if (!this.#server.alive()) throw new Error(`a member has ended:\n${this.#server.logTail()}`);
      const signal = AbortSignal.timeout(1000);
      // Refused connections and time-outs are expected while the member recovers.
      const response = await fetch(`http://${this.address}/readyz`, { signal }).catch(() => null);
      await response?.body?.cancel();
      return response?.ok === true ? true : undefined;
    });
  }

  /** The member's id, and whether it considers itself the leader. */
  async status(): Promise<{ id: bigint; isLeader: boolean }> {
    using client = new Client({ endpoints: [this.address] });
    const { header, leader } = await client.maintenance.status();
    return { id: header.memberId, isLeader: leader === header.memberId };
  }

  /** Asks this member, which must lead, to transfer the leadership. */
  async moveLeader(to: HostedMember): Promise<void> {
    using client = new Client({ endpoints: [this.address] });
    await client.maintenance.moveLeader((await to.status()).id);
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
    const body = JSON.stringify({ key: btoa("/"), range_end: btoa("0"), keys_only: true });
    const response = await fetch(`http://${this.address}/v3/kv/range`, { method: "POST", body });
    if (!response.ok) throw new Error(`cannot list the keys: ${await response.text()}`);
    type Listed = Record<"key" | "version" | "create_revision", string>;
    const { kvs = [] } = (await response.json()) as { kvs?: Listed[] };
    return new Map(
      kvs.map((kv) => [
        atob(kv.key),
        { version: Number(kv.version), createRevision: Number(kv.create_revision) },
      ]),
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
  const members = HOSTS.map((host) => new HostedMember(host, { ...options, baseDir }));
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
