/** `skein backup` as a process, beside three members under load, with a directory and with S3. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { rmSync, writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import type { LongOptions, LongResult, LongSize } from "../../../scripts/test/long.ts";
import { Prng } from "../../../src/base/prng.ts";
import { Client, EtcdError } from "../../../src/client/index.ts";
import { hasGap } from "../../../src/programs/backup/catalog.ts";
import { ProcessCluster } from "../../compat/cluster/processes.ts";
import { agree, CALL_MS, leaderOf } from "../../compat/cluster/raft-snapshots.ts";
import { waitFor } from "../../until.ts";
import { type Program, spawnServer, withTempDir } from "../program.ts";
import { freePort, ServerProcess } from "../server-process.ts";
import { Place, randomWrite, type State, stateOf } from "./checks.ts";
import { Operator } from "./operator.ts";
import { BUCKET, S3Server } from "./s3-server.ts";

const RESTORES = 20;
const EVENTS_PER_RUN = 8;
const WRITERS = 16;
/** Revisions between two faults. */
const PHASE_REVISIONS = 200;
const STATES_PER_PHASE = 5;
const LAG = { putsPerSecond: 5000, seconds: 30, valueBytes: 256, inFlightMax: 1000 };
/** More than one page of an S3 listing. */
const MANY_FILES = 1010;

/** Runs steps in reverse order when it is disposed. */
class Cleanup {
  readonly #steps: (() => unknown)[] = [];

  defer(step: () => unknown): void {
    this.#steps.unshift(step);
  }

  use(client: Client): Client {
    this.defer(() => client.close());
    return client;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const step of this.#steps) await step();
  }
}

/** What a scenario gets. Everything in `cleanup` ends with it. */
interface Context {
  readonly seed: number;
  readonly size: LongSize;
  readonly place: Place;
  /** Null if the target is a directory. */
  readonly s3: S3Server | null;
  readonly cleanup: Cleanup;
}

function startBackup({ place, cleanup }: Context, endpoints: string, ...flags: string[]): Program {
  const args = ["backup", `--to=${place.location}`];
  const env = { ...place.env, ETCDCTL_ENDPOINTS: endpoints };
  const program = spawnServer([...args, ...place.keyFlags, ...flags], env);
  cleanup.defer(() => end(program, "SIGKILL"));
  return program;
}

async function end(program: Program, signal: NodeJS.Signals): Promise<void> {
  if (program.child.exitCode === null && program.child.signalCode === null) program.kill(signal);
  await program.exited;
}

async function startCluster({ cleanup }: Context, ...flags: string[]) {
  const cluster = await ProcessCluster.start(["skein", "skein", "skein"], {
    // A busy machine must not cause elections.
    flags: ["--election-timeout=3000", "--heartbeat-interval=300", ...flags],
  });
  cleanup.defer(() => cluster.stop());
  const endpoints = cluster.members.map(({ endpoint }) => endpoint).join();
  const client = cleanup.use(new Client({ endpoints, timeoutMs: CALL_MS }));
  await waitFor("first write", () => client.kv.put("first", ""));
  return { cluster, endpoints, client };
}

async function revisionOf(client: Client): Promise<number> {
  return (await waitFor("read", () => client.kv.range("first"))).header.revision;
}

/** Random writes until the result is called. */
function startLoad({ seed, cleanup }: Context, client: Client): () => Promise<void> {
  const stopping = new AbortController();
  const writers = Array.from({ length: WRITERS }, async (_, at) => {
    for (const prng = new Prng((seed + at) >>> 0); !stopping.signal.aborted; await sleep(50)) {
      await randomWrite(client, prng).catch((error) => assert.ok(error instanceof EtcdError));
    }
  });
  const stop = async (): Promise<void> => {
    stopping.abort();
    await Promise.all(writers);
  };
  cleanup.defer(stop);
  return stop;
}

async function faults(context: Context): Promise<string> {
  const { place, s3, seed } = context;
  // A restarted member is then caught up by a Raft snapshot, which leaves a hole in its log.
  const few = ["--snapshot-count=100", "--snapshot-catchup-entries=100"];
  const { cluster, endpoints, client } = await startCluster(context, ...few);
  const often = ["--snapshot-interval=15s", "--flush-interval=200ms", "--hash-interval=1s"];
  let backup = startBackup(context, endpoints, ...often);
  let compacted = (await place.reached(1)).start.revision;
  const stopLoad = startLoad(context, client);
  const prng = new Prng(seed);
  const states: State[] = [];
  /** Waits for more writes, reads the source at random ones of their revisions, and compacts. */
  const phase = async (): Promise<void> => {
    await waitFor("writes", async () => (await revisionOf(client)) > compacted + PHASE_REVISIONS);
    const newest = await revisionOf(client);
    for (let at = 0; at < STATES_PER_PHASE; at += 1) {
      const revision = compacted + 1 + (prng.uint32() % (newest - compacted));
      states.push(await waitFor("read", () => stateOf(client, revision)));
    }
    await client.kv.compact(newest).catch((error) => assert.ok(error instanceof EtcdError));
    compacted = newest;
    console.log(`    revision ${newest}`);
  };
  for (let round = 0; states.length < RESTORES; round += 1) {
    const leader = await waitFor("leader", () => leaderOf(cluster.members));
    await cluster.end(leader, "SIGKILL");
    if (round % 2 === 0) await end(backup, "SIGKILL");
    else s3?.signal("SIGSTOP");
    await phase();
    s3?.signal("SIGCONT");
    cluster.launch(leader);
    if (round % 2 === 0) backup = startBackup(context, endpoints, ...often);
    await phase();
    // One member must have the entries that the backup lacks, when the next one is killed.
    await place.reached(compacted);
  }
  await stopLoad();
  const last = await waitFor("read", () => stateOf(client));
  await place.reached(last.revision);
  await end(backup, "SIGTERM");
  backup = startBackup(context, endpoints, "--flush-interval=100ms");
  await backup.saw(/continuing the last backup/);
  for (const key of ["x", "y", "z"])
    await place.reached((await client.kv.put(key, "")).header.revision);
  await end(backup, "SIGTERM");
  await agree(cluster.members, last.revision);
  await cluster.stop();

  const backups = await place.backups();
  assert.ok(!backups.some((each, at) => at > 0 && hasGap(backups[at - 1]!, each)), "no gap");
  for (const state of [...states, last]) await place.assertRestores(state);
  const verified = await place.utl("verify");
  assert.equal(verified.code, 0, verified.err);
  assert.match(verified.out, /hash matches/);
  await place.assertDamageIsNamed(async (name) => {
    if (s3 === null) rmSync(`${place.location}/${name}`);
    else await s3.delete(`${place.location.split(`${BUCKET}/`)[1]}/${name}`);
  });
  return `${states.length} of ${last.revision} revisions restored from ${backups.length} backups`;
}

async function purgedLog(context: Context): Promise<string> {
  const { place, cleanup } = context;
  const small = ["--wal-segment-bytes=16384", "--snapshot-count=20"];
  const dataDir = `${place.dir}/member`;
  const server = await ServerProcess.startWithSmallLog(dataDir, await freePort(), small);
  cleanup.defer(() => server.end("SIGKILL"));
  const client = cleanup.use(new Client({ endpoints: server.endpoint }));
  const first = startBackup(context, server.endpoint, "--status-key=");
  const { end: point, clusterId } = await place.reached(1);
  await end(first, "SIGKILL");
  const position = { ...point, clusterId: BigInt(`0x${clusterId}`) };
  await waitFor("purge", async () => {
    for (let at = 0; at < 100; at += 1) await client.kv.put("a", randomBytes(500).toString("hex"));
    const stream = client.changes.stream(position);
    const outcome = await stream.next().catch((error: EtcdError) => error.code);
    await stream.return();
    return outcome === "OutOfRange";
  });
  const state = await stateOf(client);
  const port = await freePort();
  const flags = ["--status-key=", `--metrics-addr=127.0.0.1:${port}`];
  await startBackup(context, server.endpoint, ...flags).saw(/stored a snapshot/);
  assert.match((await place.utl("list")).out, new RegExp(`gap .* 2-${state.revision - 1} `));
  await place.assertRestores(state);
  const refused = await place.utl("restore", `--data-dir=${place.dir}/no`, "--to-revision=2");
  assert.match(refused.err, /no backup has revision 2/);
  assert.equal((await fetch(`http://127.0.0.1:${port}/health`)).status, 200);
  await place.restored([], async (_, { err }) => assert.match(err, /may have been restored/));
  const metrics = await (await fetch(`http://127.0.0.1:${port}/metrics`)).text();
  assert.match(metrics, /^skein_backup_gaps_total 1$/m);
  return "the gap is listed";
}

async function targetCalls({ place, s3 }: Context): Promise<string> {
  const { target } = await new Place(`${place.location}/a b+&'é`, "", place.env).repository();
  await target.prepare();
  const names = Array.from({ length: MANY_FILES }, (_, at) => `many/${at}`);
  for (const name of [...names, "many2/kept", "root"]) await target.put(name, Buffer.from(name));
  assert.deepEqual((await target.files("many")).sort(), names.sort());
  assert.deepEqual((await target.folders()).sort(), ["many", "many2"]);
  await target.removeFolder("many");
  assert.deepEqual(await target.files("many"), []);
  assert.equal(await target.get("many/1"), null);
  assert.equal(String(await target.get("many2/kept")), "many2/kept");
  if (s3 === null) return `${MANY_FILES} files`;
  const wrongKey = new Place(place.location, "", { ...place.env, AWS_SECRET_ACCESS_KEY: "x" });
  assert.match((await wrongKey.utl("list")).err, /403 SignatureDoesNotMatch/);
  assert.match((await new Place("s3://absent", "", place.env).utl("list")).err, /NoSuchBucket/);
  return `${MANY_FILES} files, a wrong key, a wrong bucket`;
}

/** Measures the time from the reply to a put until the catalog has its revision. Default flags. */
async function lag(context: Context): Promise<string> {
  const { place } = context;
  const { endpoints, client } = await startCluster(context);
  startBackup(context, endpoints);
  await place.reached(1);
  const unstored: { revision: number; repliedMs: number }[] = [];
  const lagsMs: number[] = [];
  let sent = 0;
  let replied = 0;
  let failed = 0;
  let isSending = true;
  const poll = async (): Promise<void> => {
    const isDone = (): boolean => !isSending && lagsMs.length + failed === sent;
    for (; !isDone(); await sleep(100)) {
      const { revision } = (await place.backups()).at(-1)!.end;
      for (const put of unstored.splice(0)) {
        if (put.revision > revision) unstored.push(put);
        else lagsMs.push(performance.now() - put.repliedMs);
      }
    }
  };
  const polling = poll();
  const startMs = performance.now();
  for (let elapsed = 0; elapsed < LAG.seconds; elapsed = (performance.now() - startMs) / 1000) {
    for (; sent < elapsed * LAG.putsPerSecond && sent - replied < LAG.inFlightMax; sent += 1) {
      void client.kv.put(`k/${sent}`, randomBytes(LAG.valueBytes)).then(
        ({ header }) => {
          replied += 1;
          unstored.push({ revision: header.revision, repliedMs: performance.now() });
        },
        () => {
          replied = replied + 1;
          failed = failed + 1;
        },
      );
    }
    await sleep(2);
  }
  const rate = Math.round((replied - failed) / LAG.seconds);
  isSending = false;
  await polling;
  lagsMs.sort((a, b) => a - b);
  const at = (share: number) =>
    (lagsMs[Math.floor(share * (lagsMs.length - 1))]! / 1000).toFixed(1);
  const verifyMs = performance.now();
  assert.equal((await place.utl("verify")).code, 0);
  const drill = `verify took ${((performance.now() - verifyMs) / 1000).toFixed(1)} s`;
  return `${rate} puts/s: median ${at(0.5)} s, p99 ${at(0.99)} s, max ${at(1)} s; ${drill}`;
}

async function events({ seed, size }: Context): Promise<string> {
  const runs = size === "ci" ? 1 : 20;
  for (let at = 0; at < runs; at += 1) {
    await using cleanup = new Cleanup();
    const operator = await Operator.start(
      { after: (step) => cleanup.defer(step) },
      (seed + at) >>> 0,
    );
    await operator.actRandomly(EVENTS_PER_RUN);
  }
  return `${runs * EVENTS_PER_RUN} events`;
}

const SCENARIOS = { calls: targetCalls, events, faults, purge: purgedLog, lag };
/** These need no S3 server, and take seconds. */
const CI_SCENARIOS = "directory-(events|purge)";

/** `--only PATTERN` selects scenarios, such as `s3-lag`. Backups in S3 are encrypted. */
export async function run({ seed, size, args }: LongOptions): Promise<LongResult> {
  const fallback = size === "ci" ? CI_SCENARIOS : "";
  const only = args.includes("--only") ? args[args.indexOf("--only") + 1]! : fallback;
  const result = { passed: 0, failed: 0 };
  for (const kind of ["directory", "s3"]) {
    for (const [name, scenario] of Object.entries(SCENARIOS)) {
      if (!new RegExp(only).test(`${kind}-${name}`)) continue;
      if (kind === "s3" && name === "events") continue;
      await withTempDir(async (dir) => {
        await using cleanup = new Cleanup();
        try {
          const s3 = kind === "s3" ? await S3Server.start(`${dir}/s3`) : null;
          cleanup.defer(() => s3?.stop());
          const place = new Place(s3 ? `s3://${BUCKET}/prod` : `${dir}/target`, dir, s3?.env);
          if (s3 !== null) place.keyFile = `${dir}/key`;
          writeFileSync(`${dir}/key`, randomBytes(32).toString("base64"));
          console.log(`ok  ${kind}-${name}: ${await scenario({ seed, size, place, s3, cleanup })}`);
          result.passed += 1;
        } catch (error) {
          console.log(`FAILED  ${kind}-${name}:`, error);
          result.failed += 1;
        }
      });
    }
  }
  return result;
}
