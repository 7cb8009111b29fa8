import assert from "node:assert/strict";
import { readdirSync, readFileSync, readlinkSync, realpathSync, rmSync, watch } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import type { Prng } from "../../../src/base/prng.ts";
import { Client } from "../../../src/client/index.ts";
import {
  launchServer,
  type LaunchedServer,
  type RunningServer,
  type ServerProgram,
} from "../ctl/servers.ts";
import { databaseOf, type Programs, QUICK_START, withServer } from "./programs.ts";

/** What Skein says about a lock that is taken, and what etcd says about one on its log. */
const LOCKED = /locked by another process|file already locked/u;
const POLL_MS = 5;
/** First estimate of how much longer than etcd Skein needs from its pause to its lock. */
const FIRST_TIE_MS = 30;
/** Most time by which a start is moved away from the tie, either way. */
const SPREAD_MS = 10;
/** After each race the estimate of the tie moves by this much in favour of the loser. */
const STEP_MS = 10;

/** Starts a server on the directory of `holder`. @throws Error unless a lock keeps it out. */
export async function intrude(
  program: ServerProgram,
  holder: RunningServer,
  dataDir: string,
): Promise<void> {
  const intruder = await launchServer(program, [], dataDir);
  try {
    await keptOut(intruder, holder, dataDir);
  } finally {
    await intruder.kill();
  }
}

/**
 * Starts of etcd and Skein on one directory. The time that a program needs to load varies too much
 * to aim with, so both are paused shortly before they lock, and let go at a seeded offset.
 */
export class Races {
  readonly #programs: Programs;
  readonly #dataDir: string;
  /** The keys that were acknowledged, in order. Each is its own value. */
  readonly #written: string[] = [];
  /** How much later than Skein etcd has to go on for a tie; may be negative. */
  #tieMs = FIRST_TIE_MS;

  constructor(programs: Programs, dataDir: string) {
    this.#programs = programs;
    this.#dataDir = dataDir;
  }

  /**
   * Creates the directory, then runs and prints `count` races. With `canBeEmpty`, for an etcd that
   * can read what Skein creates, half of them begin without data. @throws Error when one fails.
   */
  async run(prng: Prng, count: number, canBeEmpty: boolean): Promise<void> {
    const [etcd, skein] = this.#programs;
    await withServer(etcd, this.#dataDir, (server) => this.#checkAndWrite(server));
    for (let race = 1; race <= count; race += 1) {
      const delayMs = Math.round(this.#tieMs) - SPREAD_MS + prng.below(2 * SPREAD_MS + 1);
      const isEmpty = canBeEmpty && race > count / 2;
      if (isEmpty) this.#empty();
      const outcome = await this.#race(delayMs, isEmpty);
      const name = `race ${race}${isEmpty ? " for an empty directory" : ""}`;
      console.log(`${etcd.label}, ${name}: let go ${delayMs} ms after skein, ${outcome}`);
    }
    await withServer(skein, this.#dataDir, (server) => this.#checkAndWrite(server));
  }

  #empty(): void {
    rmSync(`${this.#dataDir}/member`, { recursive: true });
    this.#written.length = 0;
  }

  /** Pauses a new server when it makes `probe`, the file by which it tries the directory. */
  async #launchPaused(program: ServerProgram, probe: string): Promise<LaunchedServer> {
    const touched = Promise.withResolvers<void>();
    const watcher = watch(this.#dataDir, (_, name) => {
      if (name === probe) touched.resolve();
    });
    try {
      const server = await launchServer(program, QUICK_START, this.#dataDir);
      // A start that fails is judged with the race.
      await Promise.race([touched.promise, server.ready.catch(() => {})]);
      server.signal("SIGSTOP");
      return server;
    } finally {
      watcher.close();
    }
  }

  async #race(delayMs: number, isEmpty: boolean): Promise<string> {
    const skein = await this.#launchPaused(this.#programs[1], ".touch-skein");
    const etcd = await this.#launchPaused(this.#programs[0], ".touch");
    try {
      const [first, second] = delayMs < 0 ? [etcd, skein] : [skein, etcd];
      first.signal("SIGCONT");
      await sleep(Math.abs(delayMs));
      second.signal("SIGCONT");
      const winner = await Promise.any([etcd, skein].map((each) => each.ready.then(() => each)));
      const loser = winner === etcd ? skein : etcd;
      this.#tieMs += winner === etcd ? STEP_MS : -STEP_MS;
      const fate = await keptOut(loser, winner, this.#dataDir);
      await this.#checkAndWrite(winner);
      // etcd has looked for a log before it waits, and cannot go on if one has come meanwhile.
      if (isEmpty) await loser.kill();
      await winner.stop();
      const later = fate === "waits" && !isEmpty ? `, then ${await this.#takeOver(loser)}` : "";
      return `${winner.label} serves, ${loser.label} ${fate}${later}`;
    } finally {
      await Promise.all([etcd.kill(), skein.kill()]);
    }
  }

  /** Who has waited gets the database now, but may find the log still locked for a moment. */
  async #takeOver(server: LaunchedServer): Promise<string> {
    if ((await watchStart(server, () => false)) === "failed") return refusal(server);
    await this.#checkAndWrite(server);
    await server.stop();
    return "takes over";
  }

  async #checkAndWrite({ endpoint, label }: RunningServer): Promise<void> {
    const client = new Client({ endpoints: [endpoint], timeoutMs: 60_000 });
    try {
      const { kvs } = await client.kv.range("\0", { rangeEnd: "\0" });
      const found = kvs.map(({ value, modRevision }) => [
        Buffer.from(value).toString(),
        modRevision,
      ]);
      assert.deepEqual(
        found,
        this.#written.map((key, at) => [key, at + 2]),
      );
      const key = `${String(kvs.length).padStart(4, "0")} by ${label}`;
      await client.kv.put(key, key);
      this.#written.push(key);
    } finally {
      client.close();
    }
  }
}

/**
 * Waits until `loser` has met the lock. Skein ends then. etcd tries again every 50 ms, so the
 * kernel never lists it as a waiter: it waits when it has the file open that `holder` has locked.
 */
async function keptOut(
  loser: LaunchedServer,
  holder: RunningServer,
  dataDir: string,
): Promise<"waits" | "is refused"> {
  const isWaiting = (): boolean =>
    loser.label !== "skein" &&
    holdOf(loser, dataDir) === "open" &&
    holdOf(holder, dataDir) === "locked";
  const state = await watchStart(loser, isWaiting);
  if (state === "serving") throw new Error(`${loser.label} and ${holder.label} both serve`);
  return state === "starting" ? "waits" : refusal(loser);
}

function refusal(server: LaunchedServer): "is refused" {
  if (LOCKED.test(server.log())) return "is refused";
  throw new Error(`${server.label} failed, and not for a lock:\n${server.log()}`);
}

/** Waits until the start is over or `isFarEnough`, and says where the server is then. */
async function watchStart(
  { ready }: LaunchedServer,
  isFarEnough: () => boolean,
): Promise<"starting" | "serving" | "failed"> {
  const end = ready.then(
    () => "serving" as const,
    () => "failed" as const,
  );
  for (;;) {
    const state = await Promise.race([end, sleep(POLL_MS, "starting" as const)]);
    if (state !== "starting" || isFarEnough()) return state;
  }
}

/** What a process has of the database, as Linux reports it. */
function holdOf({ pid }: RunningServer, dataDir: string): "nothing" | "open" | "locked" {
  const database = realpathSync(databaseOf(dataDir));
  try {
    const infos = readdirSync(`/proc/${pid}/fd`)
      .filter((fd) => readlinkSync(`/proc/${pid}/fd/${fd}`) === database)
      .map((fd) => readFileSync(`/proc/${pid}/fdinfo/${fd}`, "utf8"));
    if (infos.some((info) => /FLOCK +ADVISORY +WRITE/u.test(info))) return "locked";
    return infos.length > 0 ? "open" : "nothing";
  } catch {
    // A descriptor or the process went away meanwhile; the caller looks again.
    return "nothing";
  }
}
