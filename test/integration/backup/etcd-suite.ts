/**
 * `skein backup` as a process, beside real etcd members. Random events hit both. Random covered
 * revisions are then restored, and the same version of etcd must find the source's keys in them.
 */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { cpSync, rmSync, writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { Prng } from "../../../src/base/prng.ts";
import { Client, EtcdError, ops } from "../../../src/client/index.ts";
import { type Backup, hasGap } from "../../../src/programs/backup/catalog.ts";
import { type Maker, ProcessCluster } from "../../compat/cluster/processes.ts";
import { CALL_MS } from "../../compat/cluster/raft-snapshots.ts";
import { startServer } from "../../compat/ctl/servers.ts";
import { oraclePath } from "../../compat/oracles/oracles.ts";
import { waitFor } from "../../until.ts";
import { type Program, spawnServer, withTempDir } from "../program.ts";
import { Place, type State, stateOf } from "./checks.ts";
import { write } from "./rig.ts";

const VERSIONS = ["3.7", "3.6", "3.5", "3.5.17"] as const;
const WRITES = 20;
/** Twelve deletions of such keys make a response that the backup stores in several parts. */
const LONG_KEY_BYTES = 200_000;
/** A single member then starts at once. */
const QUICK = ["--election-timeout=100", "--heartbeat-interval=20"];

/** One cluster, its backup, and the states that the backup must be able to restore. */
class Trial {
  readonly cluster: ProcessCluster;
  readonly client: Client;
  readonly place: Place;
  readonly prng: Prng;
  readonly #version: string;
  readonly #samples: { id: string; state: State }[] = [];
  #backup: Program | null = null;
  #compacted = 1;
  #gaps = 0;

  constructor(cluster: ProcessCluster, version: string, dir: string, seed: number) {
    this.cluster = cluster;
    this.#version = version;
    this.client = new Client({ endpoints: this.#endpoints, timeoutMs: CALL_MS });
    this.prng = new Prng(seed);
    this.place = new Place(`${dir}/target`, dir);
    this.place.keyFile = `${dir}/key`;
    writeFileSync(this.place.keyFile, randomBytes(32).toString("base64"));
  }

  get #endpoints(): string {
    return this.cluster.members.map(({ endpoint }) => endpoint).join();
  }

  startBackup(...flags: string[]): void {
    const { location, keyFlags } = this.place;
    const where = [`--to=${location}`, `--endpoints=${this.#endpoints}`, ...keyFlags];
    const often = ["--flush-interval=50ms", "--hash-interval=3s"];
    this.#backup ??= spawnServer(["backup", ...where, ...often, ...flags]);
  }

  async killBackup(): Promise<void> {
    this.#backup?.child.kill("SIGKILL");
    await this.#backup?.exited;
    this.#backup = null;
  }

  write(): Promise<void> {
    return write(this.client, this.prng.fork(), WRITES);
  }

  async put(key: string, value = ""): Promise<number> {
    return (await waitFor("put", () => this.client.kv.put(key, value))).header.revision;
  }

  async compact(revision: number): Promise<void> {
    this.#compacted = revision;
    const compacting = this.client.kv.compact(revision, { physical: true });
    await compacting.catch((error) => assert.ok(error instanceof EtcdError));
  }

  /** Kills all members, lets `change` work on each directory, and starts them again. */
  async restartAll(change: (member: ProcessCluster["members"][number]) => unknown): Promise<void> {
    const { cluster } = this;
    await Promise.all(cluster.members.map((member) => cluster.end(member, "SIGKILL")));
    for (const member of cluster.members) await change(member);
    for (const member of cluster.members) cluster.launch(member);
    await waitFor("read", () => this.client.kv.range("a"));
  }

  /** Waits until the backup has everything, with exactly `newGaps` more gaps. Notes a state. */
  async settle(newGaps = 0): Promise<Backup> {
    this.#gaps += newGaps;
    this.startBackup();
    const revision = await this.put("settled");
    const backups = await waitFor("backup with all changes and gaps", async () => {
      const all = await this.place.backups();
      const hasGaps = all.filter(({ followsGap }) => followsGap).length >= this.#gaps;
      return hasGaps && (all.at(-1)?.end.revision ?? 0) >= revision && all;
    });
    assert.equal(backups.filter(({ followsGap }) => followsGap).length, this.#gaps);
    const newest = backups.at(-1)!;
    const first = Math.max(newest.start.revision, this.#compacted, revision - 2 * WRITES);
    const sampled = first + this.prng.below(newest.end.revision - first + 1);
    const state = await waitFor("read", () => stateOf(this.client, sampled));
    this.#samples.push({ id: newest.id, state });
    return newest;
  }

  /** Restarts the backup, and keeps writing until it has taken a snapshot that leaves no gap. */
  async takeSnapshot(): Promise<void> {
    await this.killBackup();
    const { length } = await this.place.backups();
    this.startBackup("--snapshot-interval=1s");
    const [previous, next] = await waitFor("snapshot that overlaps", async () => {
      await this.write();
      const pair = (await this.place.backups()).slice(length - 1);
      return pair.length > 1 && !hasGap(pair[0]!, pair[1]!) && pair;
    });
    assert.equal(next!.chain, previous!.chain ?? previous!.history);
    await this.killBackup();
  }

  /** Restores each noted state, and reads it through etcd. Returns their number. */
  async check(): Promise<number> {
    const { place } = this;
    await this.killBackup();
    const dataDir = `${place.dir}/restored`;
    const program = { label: "etcd", command: oraclePath("etcd", this.#version)!, prefix: [] };
    for (const { id, state } of this.#samples) {
      const goal = [`--backup=${id}`, `--to-revision=${state.revision}`, "--no-bump"];
      const { code, err } = await place.utl("restore", `--data-dir=${dataDir}`, ...goal);
      assert.equal(code, 0, err);
      const etcd = await startServer(program, QUICK, dataDir);
      try {
        using client = new Client({ endpoints: etcd.endpoint, timeoutMs: CALL_MS });
        assert.deepEqual(await waitFor("read", () => stateOf(client)), state);
        await assertLeasesHoldTheirKeys(client, /TTL of 60 s/.test(err));
      } finally {
        await etcd.kill();
        rmSync(dataDir, { recursive: true, force: true });
      }
    }
    const { code, err } = await place.utl("verify");
    assert.equal(code, 0, err);
    return this.#samples.length;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.client.close();
    await this.killBackup();
    await this.cluster.stop();
  }
}

async function assertLeasesHoldTheirKeys(client: Client, hasWarned: boolean): Promise<void> {
  for (const id of (await client.lease.list()).leases) {
    const { grantedTtl } = await client.lease.timeToLive(id);
    assert.ok(grantedTtl === 3600 || (hasWarned && grantedTtl === 60), `TTL ${grantedTtl}`);
    await client.lease.revoke(id);
  }
  const { kvs } = await client.kv.range("", { prefix: true });
  assert.equal(kvs.filter(({ lease }) => lease !== 0n).length, 0, "keys outlive their lease");
}

/** Each event begins with a backup that is up to date, and returns the number of new gaps. */
const EVENTS: Record<string, (trial: Trial) => Promise<number>> = {
  async "kill the backup"(trial) {
    const killing = sleep(trial.prng.below(100)).then(() => trial.killBackup());
    await Promise.all([trial.write(), killing]);
    await trial.write();
    return 0;
  },
  async "kill a member"(trial) {
    const member = trial.prng.pick(trial.cluster.members);
    const writing = trial.write();
    await trial.cluster.end(member, "SIGKILL");
    trial.cluster.launch(member);
    await writing;
    return 0;
  },
  async "kill all members"(trial) {
    await Promise.all([trial.write(), trial.restartAll(() => {})]);
    return 0;
  },
  async "freeze the first member"(trial) {
    const [first, ...others] = trial.cluster.members;
    if (others.length === 0) return 0;
    first!.child!.kill("SIGSTOP");
    await trial.settle();
    await trial.killBackup();
    trial.startBackup();
    first!.child!.kill("SIGCONT");
    return 0;
  },
  async "compact all that the backup has"(trial) {
    await trial.killBackup();
    await trial.compact((await trial.place.reached(1)).end.revision);
    await trial.write();
    return 0;
  },
  async "compact at a deletion that the backup lacks"(trial) {
    await trial.killBackup();
    const success = [ops.put("kept", ""), ops.delete("settled")];
    const { header } = await waitFor("txn", () => trial.client.kv.runTxn({ success }));
    await trial.compact(header.revision);
    return 1;
  },
  async "write a revision in fragments"(trial) {
    for (let at = 0; at < 12; at += 1) await trial.put(`long/${at}`.padEnd(LONG_KEY_BYTES, "x"));
    await waitFor("delete", () => trial.client.kv.delete("long/", { prefix: true }));
    await trial.write();
    return 0;
  },
  async "roll back, and repeat the last write"(trial) {
    const copy = (from: string, to: string): void => {
      rmSync(to, { recursive: true, force: true });
      cpSync(from, to, { recursive: true });
    };
    // With "last", even the keys at the backup's last revision are the same.
    const key = trial.prng.pick(["last", "other"]);
    await trial.restartAll(({ dataDir }) => copy(dataDir, `${dataDir}.copy`));
    await trial.put(key, "before");
    const { history } = await trial.place.reached(await trial.put("last"));
    await trial.killBackup();
    await trial.restartAll(({ dataDir }) => copy(`${dataDir}.copy`, dataDir));
    await trial.put(key, "after");
    await trial.put("last");
    assert.notEqual((await trial.settle(1)).history, history);
    return 0;
  },
  async "restore the cluster from its backup"(trial) {
    const bump = trial.prng.pick(["--no-bump", `--bump-revision=${2 ** 40}`]);
    await trial.restartAll(async ({ id, dataDir, peerUrl, initialCluster }) => {
      rmSync(dataDir, { recursive: true });
      const peers = [
        `--initial-advertise-peer-urls=${peerUrl}`,
        `--initial-cluster=${initialCluster}`,
      ];
      const flags = [`--name=${id}`, `--data-dir=${dataDir}`, ...peers, bump];
      const newest = await trial.place.newest();
      assert.equal((await trial.place.utl("restore", ...flags, ...newest)).code, 0);
    });
    return 1;
  },
  async "lose the catalog"(trial) {
    await trial.killBackup();
    for (const name of ["catalog", "catalog.copy"]) rmSync(`${trial.place.location}/${name}`);
    assert.equal((await trial.place.utl("rebuild-catalog")).code, 0);
    await trial.write();
    return 0;
  },
  async "take a snapshot during writes"(trial) {
    await trial.takeSnapshot();
    return 0;
  },
};

async function migrate(trial: Trial): Promise<void> {
  await trial.restartAll((member) => (member.maker = "skein"));
  await trial.write();
  assert.ok((await trial.settle()).isWatched);
  await trial.takeSnapshot();
  assert.ok(!(await trial.place.reached(1)).isWatched);
}

async function runTrial(trial: Trial, events: number): Promise<void> {
  await trial.settle();
  // Every event occurs once before any is repeated.
  const left: string[] = [];
  for (let at = 0; at < events; at += 1) {
    if (left.length === 0) left.push(...Object.keys(EVENTS));
    const name = left.splice(trial.prng.below(left.length), 1)[0]!;
    console.log(`    ${name}`);
    await trial.write();
    await trial.place.reached(await trial.put("settled"));
    await trial.settle(await EVENTS[name]!(trial));
  }
}

/** `--only PATTERN` selects versions of etcd, and `--events N` sets the length of each history. */
export async function run({ seed, size, args }: LongOptions): Promise<LongResult> {
  const option = (name: string) => (args.includes(name) ? args[args.indexOf(name) + 1] : undefined);
  const isCi = size === "ci";
  const only = new RegExp(option("--only") ?? (isCi ? "3.7" : ""));
  const events = Number(option("--events") ?? (isCi ? 2 : 40));
  const result = { passed: 0, failed: 0 };
  for (const [at, version] of VERSIONS.entries()) {
    if (!only.test(version)) continue;
    const maker: Maker = version === "3.7" ? "etcd" : `etcd-${version}`;
    await withTempDir(async (dir) => {
      const makers = isCi ? [maker] : [maker, maker, maker];
      const cluster = await ProcessCluster.start(makers, { flags: isCi ? QUICK : [] });
      await using trial = new Trial(cluster, version, dir, (seed + at) >>> 0);
      try {
        await runTrial(trial, events);
        if (!isCi) await migrate(trial);
        console.log(`ok  etcd ${version}: ${events} events, ${await trial.check()} restores`);
        result.passed += 1;
      } catch (error) {
        console.log(`FAILED  etcd ${version}:`, error);
        result.failed += 1;
      }
    });
  }
  return result;
}
