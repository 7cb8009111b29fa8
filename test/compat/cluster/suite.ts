/**
 * Tests clusters of real processes, of Skein alone and mixed with etcd 3.7. Clients write while
 * the leader is killed again and again; at the end, no acknowledged write may be missing and all
 * members must hold the same data.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { Client, EtcdError } from "../../../src/client/index.ts";
import { variantsFor } from "../../sample.ts";
import { waitFor } from "../../until.ts";
import { DAMAGE_FLAGS, DAMAGE_MAKERS, findDamaged } from "./damage.ts";
import { type Maker, ProcessCluster } from "./processes.ts";
import { agree, CALL_MS, leaderOf } from "./raft-snapshots.ts";
import { type ClusterRun, secureRun } from "./security.ts";
import { slowWalRun } from "./slow-wal.ts";

const SIZES = { ci: { kills: 3, writers: 16 }, full: { kills: 50, writers: 64 } } as const;
const CLUSTERS: readonly (readonly Maker[])[] = [
  ["skein", "skein", "skein"],
  ["skein", "etcd", "etcd"],
  ["skein", "skein", "etcd"],
];
/** Makes the members compare their hashes all the time. None may be reported as damaged. */
const CHECKED = ["--corrupt-check-time", "500ms"];
/** A new leader acknowledges this many writes before it is killed. */
const WRITES_BETWEEN = 200;
const SLOW_WAL_KILLS = { ci: 4, full: 30 } as const;

/** What the writers were told so far. */
interface Ledger {
  /** The highest number that was acknowledged, by key. */
  readonly acknowledged: Map<string, number>;
  count: number;
  isOver: boolean;
}

/**
 * Runs the clusters one after another. `--secure` runs only those with TLS and authentication.
 * `--slow-wal` runs the scenario of slow-wal.ts instead.
 */
export async function run({ seed, size, args }: LongOptions): Promise<LongResult> {
  const runs = variantsFor(CLUSTERS, { seed, size }).map((makers) => {
    return {
      makers,
      flags: CHECKED,
      work: (cluster: ProcessCluster) => killLeaders(cluster, SIZES[size]),
    };
  });
  const damage = { makers: DAMAGE_MAKERS, flags: DAMAGE_FLAGS, work: findDamaged };
  const all: ClusterRun[] = args.includes("--secure") ? [] : [...runs, damage];
  const certificates = mkdtempSync(path.join(tmpdir(), "skein-certificates-"));
  for (const tokens of variantsFor(["simple", "jwt"] as const, { seed, size })) {
    all.push(await secureRun(mkdtempSync(path.join(certificates, tokens)), tokens));
  }
  const chosen = args.includes("--slow-wal")
    ? [slowWalRun(certificates, seed, SLOW_WAL_KILLS[size])]
    : all;
  let failed = 0;
  for (const { makers, work, ...options } of chosen) {
    const name = makers.join(", ");
    const cluster = await ProcessCluster.start(makers, options);
    try {
      console.log(`${name}: ${await work(cluster)}`);
    } catch (error) {
      failed += 1;
      console.log(`${name}: ${error instanceof Error ? error.stack : String(error)}`);
      for (const member of cluster.members) console.log(member.name, member.log.slice(-2000));
    } finally {
      await cluster.stop();
    }
  }
  rmSync(certificates, { recursive: true });
  return { passed: chosen.length - failed, failed };
}

async function killLeaders(
  cluster: ProcessCluster,
  { kills, writers }: { readonly kills: number; readonly writers: number },
): Promise<string> {
  const endpoints = cluster.members.map(({ endpoint }) => endpoint);
  const client = new Client({ endpoints, timeoutMs: CALL_MS });
  const ledger: Ledger = { acknowledged: new Map(), count: 0, isOver: false };
  try {
    await waitFor("a leader", async () => (await leaderOf(cluster.members)) !== null);
    const work = Array.from({ length: writers }, (_, at) => write(client, `k${at}`, ledger));
    for (let round = 0; round < kills; round += 1) {
      const wanted = ledger.count + WRITES_BETWEEN;
      await waitFor("writes", () => Promise.resolve(ledger.count >= wanted));
      const leader = await waitFor("a leader", () => leaderOf(cluster.members));
      await cluster.end(leader, "SIGKILL");
      await waitFor("another leader", () => leaderOf(cluster.members));
      cluster.launch(leader);
    }
    ledger.isOver = true;
    await Promise.all(work);
    await verify(cluster, client, ledger);
  } finally {
    ledger.isOver = true;
    client.close();
  }
  return `${ledger.count} acknowledged writes are there after ${kills} killed leaders`;
}

/**
 * Puts 1, 2, 3 … to `key` until the test is over. After an error it goes on with the next number,
 * as the put may have taken effect.
 */
async function write(client: Client, key: string, ledger: Ledger): Promise<void> {
  for (let number = 1; !ledger.isOver; number += 1) {
    try {
      await client.kv.put(key, String(number));
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
      continue;
    }
    ledger.acknowledged.set(key, number);
    ledger.count += 1;
  }
}

/**
 * Checks that each key has at least the number that was acknowledged last, that all members hold
 * the same data, and that there is no alarm.
 */
async function verify(cluster: ProcessCluster, client: Client, ledger: Ledger): Promise<void> {
  for (const [key, number] of ledger.acknowledged) {
    const kv = await client.kv.get(key);
    const found = Number(new TextDecoder().decode(kv?.value));
    if (found < number) throw new Error(`${key} is ${found}, ${number} was acknowledged`);
  }
  await agree(cluster.members, (await client.maintenance.status()).header.revision);
  const { alarms } = await client.maintenance.alarmList();
  if (alarms.length > 0) throw new Error(`${alarms.length} members were taken for damaged`);
}
