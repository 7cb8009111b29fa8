import { mkdtempSync, rmSync } from "node:fs";
import os from "node:os";
import path from "node:path";
import type { Prng } from "../../../src/base/prng.ts";
import { utf8Text } from "../../../src/base/testing/bytes.ts";
import { Client, ops } from "../../../src/client/index.ts";
import { type Change, History, type Write } from "../../sim/history.ts";
import { freePort, type ServerProcess } from "../server-process.ts";
import { sometimesLarge } from "../../value-sizes.ts";

/**
 * After this many kills, a new directory is used, so that restarts do not take longer and longer.
 */
const ROUNDS_PER_DIRECTORY = 10;
const CLIENTS = 64;
const CONNECTIONS = 8;
const KEYS = 40;
const PREFIX = "kill/";
/** With this share of large values, one is in flight at about every third kill. */
const LARGE_CHANCE = 0.007;
/** Number of revisions that are read at the same time. */
const FETCHES = 64;
/** Number of older revisions that are checked again after each restart. */
const OLD_SAMPLES = 100;
/** A request without an answer after this time has failed, however busy the machine is. */
const TIMEOUT_MS = 60_000;
/** How much of its last output is shown of a server that has ended by itself. */
const LOG_SHOWN = 2000;

/** What is killed, and how often. */
export interface KillOptions {
  readonly rounds: number;
  readonly start: (dataDir: string, port: number) => Promise<ServerProcess>;
  /** The server is killed after `acksMin` to `acksMin + acksMoreMax - 1` acknowledged writes. */
  readonly acksMin: number;
  readonly acksMoreMax: number;
  /** Checks the directory after each kill. Returns the problem, or null. */
  readonly inspect: (dataDir: string) => string | null;
}

/** Number of rounds without a problem, and of acknowledged writes and kills in all rounds. */
export interface KillResult {
  readonly passed: number;
  readonly acknowledged: number;
  /** Two in each round: one under load, and one of the idle server that has recovered from it. */
  readonly kills: number;
}

/**
 * Lets 64 clients write, kills the server with `kill -9` and starts it again. All acknowledged
 * writes must exist, and nothing that nobody wrote. Until the kill, the server must stay alive and
 * no write may fail.
 */
export async function killAgainAndAgain(prng: Prng, options: KillOptions): Promise<KillResult> {
  let acknowledged = 0;
  let kills = 0;
  let passed = 0;
  for (let done = 0; done < options.rounds; done += ROUNDS_PER_DIRECTORY) {
    const rounds = Math.min(ROUNDS_PER_DIRECTORY, options.rounds - done);
    const result = await runDirectory(prng, { ...options, rounds });
    acknowledged += result.acknowledged;
    kills += result.kills;
    passed += result.passed;
  }
  return { passed, acknowledged, kills };
}

async function runDirectory(prng: Prng, options: KillOptions): Promise<KillResult> {
  const { rounds, start, inspect } = options;
  const dataDir = mkdtempSync(path.join(os.tmpdir(), "skein-kill-"));
  const history = new History();
  const port = await freePort();
  let checkedTo = 1;
  let passed = 0;
  let kills = 0;
  const killAndInspect = async (server: ServerProcess): Promise<string[]> => {
    const death = await kill(server);
    if (death !== null) return [death];
    kills += 1;
    const problem = inspect(dataDir);
    return problem === null ? [] : [problem];
  };
  const runRound = async (round: number): Promise<string[]> => {
    const loaded = await start(dataDir, port);
    const acks = options.acksMin + prng.below(options.acksMoreMax);
    const found = await load(prng, loaded, history, { round, acks, end: killAndInspect });
    if (found.length > 0) return found;
    const idle = await start(dataDir, port);
    const { problems, revision } = await verify(prng, idle, history, checkedTo).catch(
      (error: unknown) => ({ problems: [`a read failed: ${String(error)}`], revision: checkedTo }),
    );
    checkedTo = revision;
    return [...(await killAndInspect(idle)), ...problems];
  };
  try {
    for (let round = 0; round < rounds; round += 1) {
      const found = await runRound(round);
      if (found.length > 0) {
        process.stdout.write(`round ${round}:\n  ${found.slice(0, 5).join("\n  ")}\n`);
        break;
      }
      passed += 1;
    }
  } finally {
    rmSync(dataDir, { recursive: true, force: true });
  }
  return { passed, acknowledged: history.acknowledged, kills };
}

/** Ends the server with `kill -9`. Returns the problem if something else has ended it, or null. */
async function kill(server: ServerProcess): Promise<string | null> {
  const wasRunning = server.ending === null;
  await server.end("SIGKILL");
  // A process that has just ended may still seem to run, but then it has not ended by our signal.
  if (wasRunning && server.ending === "SIGKILL") return null;
  return `the server ended by itself (${server.ending}):\n${server.log.slice(-LOG_SHOWN)}`;
}

interface LoadOptions {
  readonly round: number;
  /** Number of writes that have to be acknowledged. */
  readonly acks: number;
  /** Kills the server, and returns the problems. */
  readonly end: (server: ServerProcess) => Promise<string[]>;
}

/** Kills the server in the midst of writes, when enough are acknowledged. Returns the problems. */
async function load(
  prng: Prng,
  server: ServerProcess,
  history: History,
  { round, acks, end }: LoadOptions,
): Promise<string[]> {
  const connections = Array.from(
    { length: CONNECTIONS },
    () => new Client({ endpoints: [server.endpoint], timeoutMs: TIMEOUT_MS }),
  );
  const before = history.acknowledged;
  const problems: string[] = [];
  let isOver = false;
  const finish = async (failure: string | null): Promise<void> => {
    if (isOver) return;
    isOver = true;
    problems.push(...(await end(server)));
    if (failure === null) return;
    problems.push(failure);
    // Writes that wait for a new connection would do so until their time is up.
    for (const client of connections) client.close();
  };
  const writers = Array.from({ length: CLIENTS }, async (_, number) => {
    const client = connections[number % CONNECTIONS]!;
    for (let sequence = 0; !isOver; sequence += 1) {
      // A write that the kill makes fail may have happened. The history allows for both.
      await writeOnce(prng, client, history, `${round}.${number}.${sequence}`).catch(
        (error: unknown) => {
          const done = history.acknowledged - before;
          return finish(`a write failed after ${done} of ${acks} acknowledged: ${String(error)}`);
        },
      );
      if (history.acknowledged - before >= acks) await finish(null);
    }
  });
  await Promise.all(writers);
  for (const client of connections) client.close();
  return problems;
}

async function writeOnce(
  prng: Prng,
  client: Client,
  history: History,
  name: string,
): Promise<void> {
  const key = `${PREFIX}${prng.below(KEYS)}`;
  const kind = prng.below(10);
  const write: Write = { puts: [], deletes: [], ackRevision: 0, foundRevision: 0 };
  if (kind < 7) {
    const value = sometimesLarge(prng, LARGE_CHANCE, `v${name}`);
    const made = { ...write, puts: [{ key, value }] };
    history.invoked(made);
    const { header } = await client.kv.put(key, value);
    history.acked(made, header.revision, true);
  } else if (kind < 9) {
    const second = `${key}+`;
    const puts = [
      { key, value: sometimesLarge(prng, LARGE_CHANCE, `a${name}`) },
      { key: second, value: `b${name}` },
    ];
    const made = { ...write, puts };
    history.invoked(made);
    const { header } = await client.kv
      .txn()
      .then(...puts.map((put) => ops.put(put.key, put.value)))
      .commit();
    history.acked(made, header.revision, true);
  } else {
    const made = { ...write, deletes: [key] };
    history.invoked(made);
    const { header, deleted } = await client.kv.delete(key);
    history.acked(made, header.revision, deleted > 0);
  }
}

async function verify(
  prng: Prng,
  server: ServerProcess,
  history: History,
  checkedTo: number,
): Promise<{ problems: string[]; revision: number }> {
  const client = new Client({ endpoints: [server.endpoint], timeoutMs: TIMEOUT_MS });
  try {
    const { header } = await client.kv.range("x");
    const last = header.revision;
    const wanted = [];
    for (let revision = checkedTo + 1; revision <= last; revision += 1) wanted.push(revision);
    const fresh = await fetchChanges(client, wanted);
    const problems = history.check(
      { currentRevision: last, changesAt: (revision) => fresh.get(revision) ?? [] },
      checkedTo + 1,
    );
    const samples = Array.from({ length: checkedTo > 1 ? OLD_SAMPLES : 0 }, () =>
      prng.between(2, checkedTo),
    );
    const old = await fetchChanges(client, samples);
    for (const revision of samples) {
      const source = { currentRevision: revision, changesAt: () => old.get(revision) ?? [] };
      problems.push(...history.check(source, revision).filter((line) => !line.includes("is lost")));
    }
    return { problems, revision: last };
  } finally {
    client.close();
  }
}

async function fetchChanges(
  client: Client,
  revisions: readonly number[],
): Promise<Map<number, readonly Change[]>> {
  const changes = new Map<number, readonly Change[]>();
  for (let at = 0; at < revisions.length; at += FETCHES) {
    const some = revisions.slice(at, at + FETCHES);
    const found = await Promise.all(some.map((revision) => fetchOne(client, revision)));
    some.forEach((revision, place) => changes.set(revision, found[place]!));
  }
  return changes;
}

/**
 * The keys that were put at a revision. If there are none, the keys that existed one revision
 * before and are deleted now.
 */
async function fetchOne(client: Client, revision: number): Promise<Change[]> {
  const kvs = await client.kv.getAll(PREFIX, { revision, minModRevision: revision });
  if (kvs.length > 0) {
    return kvs.map((kv) => ({ key: utf8Text(kv.key), value: utf8Text(kv.value) }));
  }
  const [now, before] = await Promise.all(
    [revision, revision - 1].map((at) =>
      client.kv.getAll(PREFIX, { revision: at, keysOnly: true }),
    ),
  );
  const kept = new Set(now!.map((kv) => utf8Text(kv.key)));
  return before!
    .map((kv) => utf8Text(kv.key))
    .filter((key) => !kept.has(key))
    .map((key) => ({ key, value: null }));
}
