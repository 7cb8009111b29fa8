/** `npm run long -- soak [--minutes N] [--package TARBALL]`. See README.md. */
import assert from "node:assert/strict";
import { setMaxListeners } from "node:events";
import { readdirSync, readFileSync, statSync } from "node:fs";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { readManifest } from "../../scripts/package/manifest.ts";
import type { LongOptions, LongResult } from "../../scripts/test/long.ts";
import { Prng } from "../../src/base/prng.ts";
import { agree } from "../compat/cluster/raft-snapshots.ts";
import { withTempDir } from "../integration/program.ts";
import { output } from "../package/programs.ts";
import { copyClone, NPM_INSTALL } from "../package/suite.ts";
import { waitFor } from "../until.ts";
import { Deployment, type Part } from "./deployment.ts";
import { list, Load, type Loop, WRITES_PER_SECOND } from "./load.ts";
import { growth, levelsOf, lostEvents, lostWrites, wrongListings } from "./verdicts.ts";
import type { Listing, Resource, Sample } from "./verdicts.ts";

const OPTIONS = { minutes: { type: "string" }, package: { type: "string" } } as const;
/** In less time than the CI size, a killed member would not be back before the next kill. */
const MINUTES = { ci: 5, full: 60 } as const;
const KILL_PERIOD_MS = 180_000;
/** After the short outage a member catches up from the log, after the long one from a snapshot. */
const OUTAGES_MS = [2000, 30_000];
const SAMPLE_PERIOD_MS = 1000;
/** The share of the planned writes that each third needs. An idle cluster would level off too. */
const LOAD_SHARE_MIN = 0.5;
const PROBLEMS_SHOWN = 5;
const LOG_SHOWN_CHARS = 5000;
const MIB = 2 ** 20;

/** Repeats each step until `signal` fires. Rejects as soon as one step does. */
async function repeat(loops: readonly Loop[], signal: AbortSignal): Promise<void> {
  setMaxListeners(0, signal);
  const running = loops.map(async ([periodMs, step]) => {
    while (!signal.aborted) {
      await Promise.all([sleep(periodMs, null, { signal }).catch(() => null), step()]);
    }
  });
  await Promise.all(running);
}

/** The size of the files below `dir`, in bytes. */
function sizeOf(dir: string): number {
  const names = readdirSync(dir, { recursive: true, encoding: "utf8" });
  return names.reduce((sum, name) => sum + statSync(path.join(dir, name)).size, 0);
}

/** Null if a file or the process has vanished meanwhile. */
function usageOf(pid: number, dir: string): Record<Resource, number> | null {
  try {
    const resident = /^VmRSS:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, "latin1"));
    const descriptors = readdirSync(`/proc/${pid}/fd`).length;
    return resident && { memory: Number(resident[1]) / 1024, descriptors, disk: sizeOf(dir) / MIB };
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return null;
    throw error;
  }
}

class Soak {
  readonly result = { passed: 0, failed: 0 };
  readonly #deployment: Deployment;
  readonly #load: Load;
  readonly #prng: Prng;
  readonly #minutes: number;
  readonly #startMs = performance.now();
  readonly #samples: { part: Part; progress: number; usage: Record<Resource, number> }[] = [];
  /** Acknowledged writes at the end of each third of the run. */
  readonly #writes = [0, 0, 0];
  #rounds = 0;

  constructor(deployment: Deployment, load: Load, prng: Prng, minutes: number) {
    this.#deployment = deployment;
    this.#load = load;
    this.#prng = prng;
    this.#minutes = minutes;
  }

  /** Runs the load and the kills. Returns the last revision, once all watchers have it. */
  async endure(): Promise<number> {
    const requests = new AbortController();
    const watches = new AbortController();
    const timer = setTimeout(() => requests.abort(), this.#minutes * 60_000);
    const loops: Loop[] = [
      ...this.#load.requestLoops(),
      [SAMPLE_PERIOD_MS, async () => this.#measure()],
      [KILL_PERIOD_MS / speedOf(this.#minutes), () => this.#killNext()],
    ];
    const finish = async (): Promise<number> => {
      await repeat(loops, requests.signal);
      const last = await this.#deployment.revision();
      await this.#load.watchersReach(last);
      watches.abort();
      return last;
    };
    try {
      const watching = repeat(this.#load.watchLoops(watches.signal), watches.signal);
      return (await Promise.all([finish(), watching]))[0];
    } finally {
      clearTimeout(timer);
      requests.abort();
      watches.abort();
    }
  }

  /** Prints and counts all verdicts. */
  async judge(last: number): Promise<void> {
    const { history, listings, compactions, errors } = this.#load;
    const { members, standby, parts, root } = this.#deployment;
    // Leases go on expiring after the last revision.
    const watched = this.#load.watched.map((all) => all.filter(({ revision }) => revision <= last));
    const events = watched[0]!;
    console.log(`${this.#rounds - 1} kills, ${compactions} compactions, failed calls:`, errors);
    const thirds = this.#writes.map((sum, at) => sum - (this.#writes[at - 1] ?? 0));
    const writesMin = (LOAD_SHARE_MIN * WRITES_PER_SECOND * 60 * this.#minutes) / 3;
    await this.#verdict(`the load went on, with ${thirds.join(", ")} writes`, () =>
      Math.min(...thirds) >= writesMin && compactions > 0 ? [] : ["the load was too low"],
    );
    await this.#verdict(`all members and ${listings.length} lists are right`, async () => {
      for (const member of [...members, standby]) {
        listings.push(await waitFor("list", () => list(member, member.dataDir, last)));
      }
      await agree([...members, standby], last);
      assert.deepEqual((await root.maintenance.alarmList()).alarms, []);
      return wrongListings(events, listings);
    });
    await this.#verdict("the backup restores exactly", async () =>
      wrongListings(events, await this.#restores(last)),
    );
    await this.#verdict("no write is lost", () => lostWrites(history, events, last));
    await this.#verdict(`each watcher has all ${events.length} events`, () => lostEvents(watched));
    for (const part of parts) await this.#judgeLevels(part);
  }

  #progress(): number {
    return (performance.now() - this.#startMs) / (this.#minutes * 60_000);
  }

  /** The members that are killed throughout. The other processes live long enough to leak. */
  #victims(): Part[] {
    return this.#deployment.parts.slice(1, 3);
  }

  #measure(): void {
    const progress = this.#progress();
    this.#writes.fill(this.#load.history.acknowledged, Math.floor(3 * progress));
    for (const part of this.#deployment.parts) {
      const child = part.child();
      if (child === null) continue;
      assert.equal(child.exitCode ?? child.signalCode, null, `${part.name} has ended by itself`);
      const usage = usageOf(child.pid!, part.dir);
      if (usage !== null) this.#samples.push({ part, progress, usage });
    }
  }

  /** The first kills hit the standby and the backup. Every second later one hits the leader. */
  async #killNext(): Promise<void> {
    const { members, parts } = this.#deployment;
    const round = this.#rounds++;
    if (round === 0) return;
    const part = parts[members.length + round - 1] ?? this.#prng.pick(this.#victims());
    const member = members[parts.indexOf(part)];
    const isLeader = member !== undefined && round % 2 === 1;
    if (isLeader) await this.#deployment.elect(member);
    const usages = this.#samples.slice(-parts.length).map(({ usage }) => Object.values(usage));
    console.log(
      `minute ${(this.#progress() * this.#minutes).toFixed(1)}: memory/descriptors/disk`,
      `${usages.map((values) => values.map(Math.round).join("/")).join(" ")};`,
      `killing ${part.name}${isLeader ? ", the leader" : ""}`,
    );
    await part.kill();
    await sleep(this.#prng.pick(OUTAGES_MS) / speedOf(this.#minutes));
    await part.restart();
    // A leader needs more resources, so the measured member must have one role in both thirds.
    await this.#deployment.elect(members[0]!);
  }

  async #restores(last: number): Promise<Listing[]> {
    const oldest = await this.#deployment.killAll(last);
    await this.#deployment.skeinutl("verify");
    const listings: Listing[] = [];
    for (const revision of [last, this.#prng.between(oldest, last)]) {
      const member = await this.#deployment.restore(revision);
      listings.push(await waitFor("restored member", () => list(member, "a restore", revision)));
    }
    return listings;
  }

  async #judgeLevels(part: Part): Promise<void> {
    const own = this.#samples.filter((sample) => sample.part === part);
    const isVictim = this.#victims().includes(part);
    const resources: Resource[] = isVictim ? ["disk"] : ["memory", "descriptors", "disk"];
    for (const resource of resources) {
      const samples = own.map(({ progress, usage }): Sample => ({
        progress,
        value: usage[resource],
      }));
      const levels = levelsOf(resource, samples).map(Math.round).join(", then ");
      await this.#verdict(`${resource} of ${part.name}: ${levels}`, () =>
        growth(resource, samples),
      );
    }
  }

  /** An error fails only this verdict, so that the others are not lost after an hour. */
  async #verdict(name: string, find: () => string[] | Promise<string[]>): Promise<void> {
    const problems = await Promise.resolve()
      .then(find)
      .catch((error: unknown) => [error]);
    console.log(`${problems.length === 0 ? "ok" : "FAILED"}: ${name}`);
    for (const problem of problems.slice(0, PROBLEMS_SHOWN)) console.log(" ", problem);
    this.result[problems.length === 0 ? "passed" : "failed"] += 1;
  }
}

/** A run of less than an hour is faster by this factor, and so has the same kills and bytes. */
function speedOf(minutes: number): number {
  return Math.max(1, MINUTES.full / minutes);
}

async function buildTarball(clone: string): Promise<string> {
  await copyClone(clone);
  await output(clone, ["npm", "run", "package"]);
  return path.join(clone, `skeindb-${readManifest().version}.tgz`);
}

/** Each verdict counts as one scenario. The suite needs Linux. */
export function run({ seed, size, args }: LongOptions): Promise<LongResult> {
  const { values } = parseArgs({ args: [...args], options: OPTIONS });
  const minutes = Number(values.minutes ?? MINUTES[size]);
  if (!(minutes >= MINUTES.ci)) throw new Error(`--minutes must be at least ${MINUTES.ci}`);
  return withTempDir(async (dir) => {
    const tarball = values.package ?? (await buildTarball(path.join(dir, "clone")));
    await output(dir, [...NPM_INSTALL, "--prefix=.", path.resolve(tarball)]);
    await using deployment = new Deployment(dir);
    let hasPassed = false;
    try {
      await deployment.start(speedOf(minutes));
      const prng = new Prng(seed);
      using load = new Load(deployment, prng.fork(), speedOf(minutes));
      const soak = new Soak(deployment, load, prng, minutes);
      await soak.judge(await soak.endure());
      hasPassed = soak.result.failed === 0;
      return soak.result;
    } finally {
      for (const part of hasPassed ? [] : deployment.parts) {
        console.log(`the log of ${part.name}:\n${part.log().slice(-LOG_SHOWN_CHARS)}`);
      }
    }
  });
}
