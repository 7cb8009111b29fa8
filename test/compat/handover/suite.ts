import { execFileSync } from "node:child_process";
import { copyFileSync, existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { Prng } from "../../../src/base/prng.ts";
import { Client, ops } from "../../../src/client/index.ts";
import { variantsFor } from "../../sample.ts";
import { type LaunchedServer, launchServer } from "../ctl/servers.ts";
import { skeinutl } from "../utl/tools.ts";
import { oraclePath } from "../oracles/oracles.ts";
import { type WriteMix, writeAtRandom } from "../random-writes.ts";
import { endWithAuth, lastSegment, replayUsers, storedAuthRevision } from "./auth.ts";
import { type Burst, expectSame, type ServerData, holding, recovered } from "./holding.ts";
import { HandedLeases } from "./leases.ts";
import { assertNoDoubt, databaseOf, programs } from "./programs.ts";
import { intrude, Races } from "./races.ts";
import { HandedUsers } from "./users.ts";
import { wayBack } from "./way-back.ts";

const VERSIONS = ["3.7", "3.6", "3.5"] as const;
/**
 * Number of hand-overs with each version of etcd, of writes between two of them, and of keys that
 * the first server puts besides: enough for Skein to leave a checkpoint of its index. Then the
 * requests about users in the log that Skein replays, and the races with each version.
 */
const SIZES = {
  ci: { handOvers: 4, steps: 600, keys: 40_000, replayed: 400, races: [2, 1, 1] },
  full: { handOvers: 10, steps: 20_000, keys: 200_000, replayed: 3000, races: [20, 15, 15] },
} as const;
/** Three values in 200 are larger than a page. */
const WRITES: WriteMix = {
  keys: 300,
  largeValueBytes: 20_000,
  largeOneIn: 100,
  anySizeChance: 0.005,
  atOnce: 64,
};
/** Low enough for several snapshots of the log between two hand-overs. */
const SNAPSHOT_COUNT = 100;
/** Requests about users and roles in each life of etcd, before any burst. */
const USER_REQUESTS = 80;
/** Chance of a compaction between two hand-overs, in percent. */
const COMPACT_PERCENT = 60;

/** Prefix of the keys that the first server puts, and how many go into one transaction. */
const FILLED = "/registry/filled/".padEnd(80, "x");
const FILL_OPS = 125;
/** Prefix of the keys that are being put while a server is killed. */
const BURST = "burst ";
const BURST_AT_ONCE = 32;
/** The time of a burst counts from when this many puts are acknowledged. */
const BURST_ACKS_MIN = 32;
const BURST_MS = 200;

/**
 * Lets etcd and Skein use one data directory in turn, ended gracefully or by `kill -9`. Each must
 * find all keys, values, revisions, leases, users and roles of the other, and the same hash.
 * `bbolt check` must accept the file, and neither may start while the other is running, not even
 * when both are started at once.
 */
export async function run({ seed, size }: LongOptions): Promise<LongResult> {
  let passed = 0;
  let failed = 0;
  let raced = 0;
  const { replayed, races } = SIZES[size];
  for (const [at, version] of variantsFor([...VERSIONS.entries()], { seed, size })) {
    const dir = mkdtempSync(path.join(tmpdir(), "handover-"));
    const prng = new Prng(seed + at);
    const both = programs(version);
    try {
      await replayUsers(both, path.join(dir, "replayed"), prng.fork(), replayed);
      passed += 1;
      const racedDir = path.join(dir, "raced");
      await new Races(both, racedDir).run(prng.fork(), races[at]!, version === "3.7");
      assertNoDoubt(racedDir);
      await check(racedDir);
      raced += races[at]!;
      passed += await story(path.join(dir, "data"), version, prng, SIZES[size]);
    } catch (error) {
      failed += 1;
      console.log(`etcd ${version}: FAILED (seed ${seed})`, error);
    } finally {
      rmSync(dir, { recursive: true, force: true });
    }
  }
  passed += await wayBack();
  console.log(`${raced} races for the lock passed`);
  return { passed: passed + raced, failed };
}

async function story(
  dataDir: string,
  version: string,
  prng: Prng,
  size: (typeof SIZES)[keyof typeof SIZES],
): Promise<number> {
  // An older etcd cannot read a directory that a newer one has created, and Skein creates it like
  // 3.7.
  const begins = version === "3.7" ? prng.below(2) : 0;
  const both = programs(version);
  const leases = new HandedLeases();
  const users = new HandedUsers(prng.fork());
  let left: ServerData | null = null;
  for (let life = 0; life <= size.handOvers; life += 1) {
    const program = both[(begins + life) % 2]!;
    const isEtcd = program === both[0];
    const sinceMs = performance.now();
    const server = await launchServer(program, [`--snapshot-count=${SNAPSHOT_COUNT}`], dataDir);
    await server.ready;
    const client = new Client({ endpoints: [server.endpoint], timeoutMs: 60_000 });
    try {
      if (left === null) await fill(client, size.keys);
      else expectSame(left, await holding(client), `life ${life}, ${program.label}`);
      await users.meet(server.endpoint);
      await Promise.all([
        users.change((done) => done < USER_REQUESTS),
        work(client, prng, size.steps),
        intrude(both[(begins + life + 1) % 2]!, server, dataDir),
        leases.live(server.endpoint, sinceMs),
      ]);
      await leases.leaveShort(server.endpoint);
      left = await holding(client);
    } catch (error) {
      await server.kill();
      throw error;
    } finally {
      client.close();
    }
    // Half of the time. Skein is stopped first, so that its next life meets a stale checkpoint.
    const isKill = (life >> 1) % 2 === (isEtcd ? 0 : 1);
    let how = "stopped";
    if (isKill) {
      const burst = await killUnderLoad(server, life, prng, isEtcd ? users : null);
      leases.release();
      how = `killed after ${burst.acknowledged.size} more`;
      left = await recovered(program, dataDir, left, burst);
      if (isEtcd) users.expectLogged(lastSegment(dataDir));
    }
    users.close();
    leases.release();
    if (!isKill) await server.stop();
    assertNoDoubt(dataDir);
    const unstored = Math.max(0, users.revision - storedAuthRevision(dataDir));
    // etcd ignores the file with page checksums, so it is out of date after etcd has written. Skein
    // must notice that.
    const hasChecksums = existsSync(path.join(dataDir, "member", "db.sums"));
    if (life > 0 && !hasChecksums) throw new Error(`life ${life}: the page checksums are gone`);
    const isCheckpointDue = !isEtcd && !isKill;
    if (isCheckpointDue && !existsSync(path.join(dataDir, "member", "db.index"))) {
      throw new Error(`life ${life}: no checkpoint of the index is left to become stale`);
    }
    console.log(
      `etcd ${version}, life ${life}: ${program.label}, revision ${left.revision}, ` +
        `compacted ${left.compactRevision}, ${how}, ${await check(dataDir)}, ` +
        `auth revision ${users.revision} (${unstored} only in the log)`,
    );
  }
  await endWithAuth(both, dataDir, users);
  return size.handOvers;
}

/**
 * Kills the server while it handles puts, and changes of `users` if they are given.
 * @throws Error when it has ended by itself, or a put has failed before the kill.
 */
async function killUnderLoad(
  server: LaunchedServer,
  life: number,
  prng: Prng,
  users: HandedUsers | null,
): Promise<Burst> {
  const client = new Client({ endpoints: [server.endpoint], timeoutMs: 60_000 });
  const acknowledged = new Map<string, number>();
  const unanswered = new Set<string>();
  const failures: unknown[] = [];
  const inFlight = Promise.withResolvers<void>();
  let next = 0;
  let isOver = false;
  const worker = async (): Promise<void> => {
    while (!isOver) {
      const key = `${BURST}${life} ${(next += 1)}`;
      try {
        acknowledged.set(key, (await client.kv.put(key, key)).header.revision);
        if (acknowledged.size >= BURST_ACKS_MIN) inFlight.resolve();
      } catch (error) {
        if (!isOver) failures.push(error);
        unanswered.add(key);
        inFlight.resolve();
        return;
      }
    }
  };
  const load = Promise.all(Array.from({ length: BURST_AT_ONCE }, worker));
  await inFlight.promise;
  const burstMs = BURST_MS + prng.below(BURST_MS);
  const endMs = performance.now() + burstMs;
  try {
    if (users === null) await new Promise((resolve) => setTimeout(resolve, burstMs));
    else await users.change(() => performance.now() < endMs);
    await users?.rush();
  } catch (error) {
    failures.push(error);
  }
  isOver = true;
  const wasRunning = server.ending() === null;
  await server.kill();
  client.close();
  await load;
  const who = `life ${life}, ${server.label}, after ${acknowledged.size} puts of the burst`;
  // A process that has just ended may still seem to run, but then it has not ended by our signal.
  if (!wasRunning || server.ending() !== "SIGKILL") {
    throw new Error(`${who}: it ended by itself (${server.ending()})\n${server.log()}`);
  }
  if (failures.length > 0) {
    throw new Error(`${who}: a request failed before the kill`, { cause: failures[0] });
  }
  return { acknowledged, unanswered };
}

/** Runs bbolt's and our `check` on a copy of the database, which has no checksums beside it. */
async function check(dataDir: string): Promise<string> {
  const copy = path.join(dataDir, "..", "copy.db");
  copyFileSync(databaseOf(dataDir), copy);
  const said = execFileSync(oraclePath("bbolt")!, ["check", copy], { encoding: "utf8" }).trim();
  const ours = await skeinutl()(["check", copy]);
  rmSync(copy);
  if (!/: (sound|inconclusive): /u.test(ours.stdout))
    throw new Error(`skeinutl check: ${ours.stdout}`);
  if (said !== "OK") throw new Error(`bbolt check: ${said}`);
  return "bbolt: OK";
}

async function fill(client: Client, keys: number): Promise<void> {
  for (let from = 0; from < keys; from += FILL_OPS) {
    const names = Array.from({ length: FILL_OPS }, (_, at) => `${FILLED}${from + at}`);
    await client.kv
      .txn()
      .then(...names.map((name) => ops.put(name, name)))
      .commit();
  }
}

async function work(client: Client, prng: Prng, steps: number): Promise<void> {
  await writeAtRandom(client, prng, steps, WRITES);
  if (prng.below(100) >= COMPACT_PERCENT) return;
  const { header } = await client.kv.put("before", "compaction");
  // Not at the newest revision: etcd would then remember a hash over another range.
  await client.kv.compact(header.revision - 1 - prng.below(steps / 2), { physical: true });
}
