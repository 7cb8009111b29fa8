/**
 * A sharded cluster of processes under load grows from three members to six. One is killed for
 * good, another is drained, and two are damaged. Nothing acknowledged may be lost or unwatched.
 */
import assert from "node:assert/strict";
import { existsSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { Client, type ShardStatus } from "../../../src/client/index.ts";
import { type GroupFileName, listGroupFiles } from "../../../src/storage/member-dirs.ts";
import { type Process, ProcessCluster } from "../../compat/cluster/processes.ts";
import { runHere } from "../../compat/ctl/in-process.ts";
import type { Step } from "../../compat/ctl/step.ts";
import { CheckedLoad } from "./checked-load.ts";

/** The election timeout leaves room for six busy members on two cores. */
const FLAGS = ["--shard-replace-after", "15s", "--election-timeout", "2000"];
const POLL_MS = 500;
/** For one phase: a dozen splits and moves on a busy machine. */
const PATIENCE_MS = 240_000;
const SHARE_MAX = 0.6;

class Growth {
  readonly #cluster: ProcessCluster;
  /** Of the first member, which stays. */
  readonly #client: Client;
  readonly #load: CheckedLoad;
  readonly #startMs = performance.now();

  constructor(cluster: ProcessCluster, seed: number) {
    const endpoints = cluster.members.map(({ endpoint }) => endpoint);
    this.#cluster = cluster;
    this.#client = new Client({ endpoints: endpoints.slice(0, 1) });
    this.#load = new CheckedLoad(endpoints, seed);
  }

  async run(): Promise<void> {
    const cluster = this.#cluster;
    const [, killed, drained, ...added] = cluster.members as [
      Process,
      Process,
      Process,
      ...Process[],
    ];
    await this.#settled("three members", 3);
    this.#load.start();
    await this.#load.progress();

    for (const [at, member] of added.entries()) {
      await this.#ctl(/added|exists/u, "member", "add", member.id, `--peer-urls=${member.peerUrl}`);
      cluster.join(member, cluster.members.slice(0, 3 + at));
      await this.#ctl(new RegExp(`started, ${member.id},`, "u"), "member", "list");
      this.#report(`${member.id} has joined`);
    }
    const { members, shards } = await this.#settled("six members", 6);
    const keysByGroup = new Map(shards.map(({ group, groupKeys }) => [group, groupKeys]));
    const total = [...keysByGroup.values()].reduce((sum, keys) => sum + keys, 0);
    const shares = members.map(({ keys }) => keys / total);
    console.log(`  shares of the keys: ${shares.map((share) => share.toFixed(2)).join(", ")}`);
    assert.ok(Math.max(...shares) <= SHARE_MAX);
    await this.#voters(5);

    await cluster.end(killed, "SIGKILL");
    await this.#settled("one killed for good", 5);
    await this.#ctl(/is drained/u, "shard", "drain", drained.id);
    await this.#settled("another drained", 4);
    for (const { id, name } of members) {
      if (name !== killed.id && name !== drained.id) continue;
      await this.#ctl(/removed|not found/u, "member", "remove", id.toString(16));
    }
    await cluster.exited(drained);
    await this.#voters(3);

    const ids = async (): Promise<bigint[]> =>
      (await this.#client.cluster.memberList()).members.map(({ id }) => id);
    const before = new Set(await ids());
    await this.#damage(added[0]!, "repaired a replica of this member", (dir) => {
      const [{ path }] = listGroupFiles({ listSync: readdirSync }, `${dir}/shards/groups`) as [
        GroupFileName,
      ];
      writeFileSync(path, "x".repeat(65_536));
    });
    assert.deepEqual(new Set(await ids()), before);
    assert.ok(existsSync(`${added[0]!.dataDir}/shards/damaged`));
    await this.#damage(added[1]!, "repaired this member", (dir) =>
      rmSync(dir, { recursive: true }),
    );
    console.log(`  ${await this.#load.check()}`);
  }

  close(): void {
    this.#load.close();
    this.#client.close();
  }

  async #damage(
    member: Process,
    message: string,
    damage: (dataDir: string) => void,
  ): Promise<void> {
    await this.#cluster.end(member, "SIGTERM");
    damage(member.dataDir);
    const isRunning = ({ child }: Process): boolean => child !== null;
    const flags = existsSync(member.dataDir) ? [] : ["--rejoin"];
    this.#cluster.join(member, this.#cluster.members.filter(isRunning), flags);
    await this.#until("repair", async () => member.log.includes(message));
    await this.#settled(`${member.id} damaged`, 4);
  }

  /** Waits until all groups have a leader and three replicas, evenly on `holders` members. */
  async #settled(phase: string, holders: number): Promise<ShardStatus> {
    const status = await this.#until(phase, async () => {
      const found = await this.#client.shards.status({ all: true });
      const groups = [...new Map(found.shards.map((shard) => [shard.group, shard])).values()];
      const loads = found.members
        .filter(({ replicas }) => replicas > 0)
        .map(({ id }) => groups.filter(({ members }) => members.includes(id)).length);
      const isEven = loads.length === holders && Math.max(...loads) - Math.min(...loads) <= 1;
      const isWhole = found.shards.every(({ leader, available, moving }) => {
        return leader !== 0n && available.length === 3 && !moving;
      });
      return groups.length >= holders && isEven && isWhole && found;
    });
    await this.#load.progress();
    const loads = status.members.map(({ name, replicas }) => `${name} ${replicas}`).sort();
    this.#report(`${phase}: ${loads.join(", ")}`);
    return status;
  }

  #report(text: string): void {
    const seconds = ((performance.now() - this.#startMs) / 1000).toFixed(0);
    console.log(`${seconds} s, ${text}; ${this.#load.summary}`);
  }

  async #voters(count: number): Promise<void> {
    await this.#until(`${count} voters`, async () => {
      const { members } = await this.#client.cluster.memberList();
      return members.filter(({ isLearner }) => !isLearner).length === count;
    });
  }

  /** Repeats a command of skeinctl until it prints `pattern`. */
  async #ctl(pattern: RegExp, ...args: string[]): Promise<void> {
    const all = [`--endpoints=${this.#cluster.members[0]!.endpoint}`, ...args];
    await this.#until(args.join(" "), async () => {
      const { stdout, stderr } = await runHere({ stdin: "" } as Step, all);
      return pattern.test(`${String(stdout)}${String(stderr)}`);
    });
  }

  async #until<T>(what: string, check: () => Promise<T | false>): Promise<T> {
    for (const endMs = performance.now() + PATIENCE_MS; performance.now() < endMs;) {
      const found = await check().catch(() => false as const);
      if (found !== false) return found;
      const ended = this.#cluster.members.find(({ child }) => (child?.exitCode ?? 0) !== 0);
      if (ended !== undefined) throw new Error(`${ended.id} has stopped during: ${what}`);
      await sleep(POLL_MS);
    }
    throw new Error(`timed out: ${what}`);
  }
}

/** `--shards N` replaces the default of 128. */
export async function run({ seed, args }: LongOptions): Promise<LongResult> {
  const shards = ["--shards", args[0] === "--shards" ? args[1]! : "128"];
  const cluster = await ProcessCluster.start(["skein", "skein", "skein"], {
    newcomers: 3,
    flags: FLAGS,
    memberFlags: [shards, shards, shards],
  });
  const growth = new Growth(cluster, seed);
  try {
    await growth.run();
    return { passed: 1, failed: 0 };
  } catch (error) {
    for (const { id, log } of cluster.members) console.log(`--- ${id}\n${log.slice(-2000)}`);
    console.log(`FAILED: ${String((error as Error).stack)}`);
    return { passed: 0, failed: 1 };
  } finally {
    growth.close();
    await cluster.stop();
  }
}
