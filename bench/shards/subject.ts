/** One running cluster, and the loads that are measured on it. */
import { setMaxListeners } from "node:events";
import net from "node:net";
import path from "node:path";
import { text } from "node:stream/consumers";
import { Client } from "../../src/client/index.ts";
import { shardOf } from "../../src/proto/shard-hash.ts";
import { waitFor } from "../../test/until.ts";
import { type ClusterTarget, startCluster } from "../cluster/members.ts";
import { load, type LoadFlags, type LoadResult } from "../loader.ts";
import { exactCpuMs } from "../proc.ts";
import { requireVerified } from "../round.ts";

/** The connections that the load opens to each member. */
const CONNECTIONS_PER_MEMBER = 4;
/** With four connections, each member has 512 requests in flight. */
const IN_FLIGHT_PER_CONNECTION = 128;
/** Puts choose among this many keys. Their routes must fit into one argument of 128 KiB. */
const PUT_KEYS = 100_000;
/** The keys of gets and updates: few enough that most updates find a previous value. */
const OTHER_KEYS = 12_000;
/** As in Kubernetes, each API server watches each resource, with previous values. */
const API_SERVERS = 3;
/** The kinds of resources that are watched. */
const RESOURCES = 12;
/** Gets and updates follow the warm-up with puts, so this part of it compiles the rest. */
const SECOND_WARMUP_PART = 1 / 8;
const LONE_PUTS = 1000;
/** A member that waits for a core of this machine must not cause an election. */
const ELECTION_TIMEOUT_MS = 3000;
/** A member that waits for a core of this machine must not make a call time out. */
const CALL_TIMEOUT_MS = 60_000;
/** A load ends by its count. One that takes much longer than this is killed. */
const LOAD_SECONDS_MAX = 300;
/** The voters of the control group. */
const VOTERS_MAX = 5;

/** An update is a compare-and-put with watches. */
export type Workload = "put" | "get" | "update";

export interface Settings {
  readonly baseDir: string;
  readonly packageDir: string;
  /** Puts for each member. */
  readonly warmup: number;
  readonly requests: number;
}

/** With 0 `shards` the cluster is an ordinary one. */
export interface Shape {
  readonly members: number;
  readonly shards: number;
}

/** What one request costs. */
export interface Cost {
  readonly busiestUs: number;
  readonly allUs: number;
  /** On the heaps of all members. */
  readonly garbageBytes: number;
}

/** The key that skein-load makes of an index. */
function keyOf(index: number): string {
  return `bench/${String(index).padStart(10, "0")}`;
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}

/** Call `warmUp` first. Each method throws if a request fails or has a wrong answer. */
export class Subject implements AsyncDisposable {
  readonly #cluster: ClusterTarget;
  readonly #settings: Settings;
  readonly #shape: Shape;
  /** One for each member, in the order of the addresses. */
  readonly #clients: readonly Client[];
  readonly #warm = new Set<Workload>(["put"]);
  #loads = 0;
  #unusedKey = PUT_KEYS;

  static async start(settings: Settings, shape: Shape): Promise<Subject> {
    const { baseDir, packageDir } = settings;
    const env: Record<string, string> = { ETCD_ELECTION_TIMEOUT: String(ELECTION_TIMEOUT_MS) };
    if (shape.shards > 0) env["ETCD_SHARDS"] = String(shape.shards);
    const nodeArgs = ["--require", path.join(import.meta.dirname, "allocation.cjs")];
    const options = { name: "skein", baseDir, packageDir, env, nodeArgs } as const;
    return new Subject(await startCluster(options, shape.members), settings, shape);
  }

  private constructor(cluster: ClusterTarget, settings: Settings, shape: Shape) {
    this.#cluster = cluster;
    this.#settings = settings;
    this.#shape = shape;
    this.#clients = cluster.address.split(",").map((endpoints) => new Client({ endpoints }));
  }

  /** Waits until the leaders and voters are in place, and lets V8 compile the path of a put. */
  async warmUp(): Promise<void> {
    const { members, shards } = this.#shape;
    if (shards > 0) await this.#settle();
    const half = Math.ceil((members * this.#settings.warmup) / 2);
    await this.#run("put", shards > 0, half);
    await this.#run("put", false, half);
  }

  /** If `isRouted`, each request goes where `ShardRouter` would send it. */
  async measure(workload: Workload, isRouted: boolean): Promise<Cost> {
    const { warmup, requests } = this.#settings;
    if (!this.#warm.has(workload)) {
      this.#warm.add(workload);
      if (workload === "get") {
        // A transaction with several keys would freeze the groups.
        await this.#load({ workload: "preload", keys: OTHER_KEYS, limit: 1, inflight: 64 });
      }
      const count = Math.ceil(this.#shape.members * warmup * SECOND_WARMUP_PART);
      await this.#run(workload, isRouted, count);
    }
    return this.#run(workload, isRouted, requests);
  }

  /** The median latency at the leader, which is the best case of an ordinary cluster. */
  async lonePutMs(): Promise<number> {
    const count = Math.min(LONE_PUTS, this.#settings.requests);
    const flags = { workload: "put", keys: PUT_KEYS, conns: 1, inflight: 1, count };
    // The code that runs once for each batch is not compiled yet.
    await this.#load(flags);
    return (await this.#load(flags)).p50_us / 1000;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const client of this.#clients) client.close();
    await this.#cluster.stop();
  }

  async #settle(): Promise<void> {
    const client = this.#clients[0]!;
    await waitFor("healthy group led by each member", async () => {
      const { shards, members } = await client.shards.status();
      return shards.length === 0 && members.every(({ leaders }) => leaders > 0);
    });
    await waitFor("final set of voters", async () => {
      const { members } = await client.cluster.memberList();
      return members.filter(({ isLearner }) => !isLearner).length <= VOTERS_MAX;
    });
  }

  async #run(workload: Workload, isRouted: boolean, count: number): Promise<Cost> {
    const keys = workload === "put" ? PUT_KEYS : OTHER_KEYS;
    const first = workload === "update" ? this.#unusedKey : 0;
    const flags = {
      workload: workload === "get" ? "range" : workload,
      first,
      keys,
      count,
      conns: CONNECTIONS_PER_MEMBER * this.#shape.members,
      inflight: IN_FLIGHT_PER_CONNECTION,
      ...(isRouted && { routes: await this.#routes(workload, first, keys) }),
    };
    if (workload !== "update") return this.#costOf(count, () => this.#load(flags));
    this.#unusedKey += keys;
    const { header } = await this.#clients[0]!.kv.range(keyOf(first));
    return this.#costOf(count, () =>
      Promise.all([this.#watch(first, header.revision + 1, count), this.#load(flags)]),
    );
  }

  /** Resolves when each API server has seen `count` events. The watches use the members in turn. */
  async #watch(first: number, startRevision: number, count: number): Promise<void> {
    const streams = new AbortController();
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    let left = API_SERVERS * count;
    const bound = (resource: number): string => keyOf(first + (resource * OTHER_KEYS) / RESOURCES);
    const silence = setTimeout(
      () => reject(new Error(`${left} events are missing`)),
      CALL_TIMEOUT_MS,
    );
    const follow = async (client: Client, resource: number): Promise<void> => {
      const { signal } = streams;
      const options = { rangeEnd: bound(resource + 1), startRevision, prevKv: true, signal };
      for await (const { events } of client.watch(bound(resource), options)) {
        silence.refresh();
        left -= events.length;
        if (left === 0) resolve();
      }
    };
    setMaxListeners(0, streams.signal);
    for (let at = 0; at < API_SERVERS * RESOURCES; at += 1) {
      follow(this.#clients[at % this.#clients.length]!, Math.floor(at / API_SERVERS)).catch(reject);
    }
    await promise.finally(() => {
      clearTimeout(silence);
      streams.abort();
    });
  }

  /** The value of skein-load's `--routes`. */
  async #routes(workload: Workload, first: number, keys: number): Promise<string> {
    await this.#settle();
    const statuses = await Promise.all(this.#clients.map((each) => each.maintenance.status()));
    const ids = statuses.map(({ header }) => header.memberId);
    const { shards } = await this.#clients[0]!.shards.status({ all: true });
    return Array.from({ length: keys }, (_, at) => {
      const shard = shardOf(Buffer.from(keyOf(first + at)), [], shards.length);
      const { leader, members } = shards[shard]!;
      return ids.indexOf(workload === "get" ? members[at % members.length]! : leader);
    }).join("");
  }

  async #load(flags: LoadFlags): Promise<LoadResult> {
    const shared = { addr: this.#cluster.address, "timeout-ms": CALL_TIMEOUT_MS, verify: 16 };
    return requireVerified(
      await load({ ...shared, seconds: LOAD_SECONDS_MAX, seed: ++this.#loads, ...flags }),
    );
  }

  async #costOf(count: number, work: () => Promise<unknown>): Promise<Cost> {
    const { pids } = this.#cluster;
    const startBytes = await this.#allocatedBytes();
    const startMs = pids.map(exactCpuMs);
    await work();
    const us = pids.map((pid, at) => (1000 * (exactCpuMs(pid) - startMs[at]!)) / count);
    const garbageBytes = ((await this.#allocatedBytes()) - startBytes) / count;
    return { busiestUs: Math.max(...us), allUs: sum(us), garbageBytes };
  }

  async #allocatedBytes(): Promise<number> {
    const ask = (pid: number) => text(net.connect(`\0skein-bench-allocation-${pid}`));
    return sum((await Promise.all(this.#cluster.pids.map(ask))).map(Number));
  }
}
