// Random watchers, restarts and restores behind the gRPC proxy. No event is lost silently.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../src/base/prng.ts";
import { sized } from "../../../src/base/testing/tier.ts";
import type { Client } from "../../../src/client/index.ts";
import { NAMES } from "../client/three-members.ts";
import { type ProxyCall, ProxyWorld } from "./world.ts";

const SEEDS = sized({ quick: 1, full: Number(process.env["SEEDS"] ?? 6) });
const STEPS = 24;
/** Bounds the virtual time of a run. */
const OUTAGES_MAX = 4;
const PREFIXES = ["a", "b", "idle"];
/** The proxy has resumed and checked all watches within this time after an outage. */
const SETTLE_MS = 4500;

interface Write {
  readonly key: string;
  readonly revision: number;
}

/** A watcher, and the writes that it must get unless it is told that it has ended. */
interface Follower {
  readonly call: ProxyCall;
  readonly prefix: string;
  readonly due: Write[];
  /** True once a restore has lowered the revision under it. */
  mayEnd: boolean;
}

/** The steps of a run, and what they should cause. */
class Run {
  readonly #world: ProxyWorld;
  readonly #prng: Prng;
  readonly #client: Client;
  readonly #followers: Follower[] = [];
  /** The writes that the store has now. */
  #history: Write[] = [];
  #backup: { restore: () => Promise<void>; history: Write[] } | null = null;
  #writes = 0;
  #outages = 0;

  constructor(world: ProxyWorld, prng: Prng, client: Client) {
    this.#world = world;
    this.#prng = prng;
    this.#client = client;
  }

  async step(): Promise<void> {
    const choice = this.#prng.float();
    if (choice < 0.25) await this.watch();
    else if (choice < 0.7 || this.#outages === OUTAGES_MAX) await this.write();
    else if (choice < 0.8) await this.#restart();
    else if (this.#backup === null) await this.#backUp();
    else await this.#restore();
    await this.#world.sleep(this.#prng.float() * 1200);
  }

  async write(prefix = this.#pick(["a", "b", "other", "other"])): Promise<void> {
    for (let left = this.#pick([1, 2, 5]); left > 0; left--) {
      const key = `${prefix}${this.#writes++}`;
      const write = { key, revision: (await this.#client.kv.put(key, "")).header.revision };
      this.#history.push(write);
      for (const each of this.#followers) if (each.prefix === prefix) each.due.push(write);
    }
  }

  /** Adds a watcher that begins somewhere in the history, or just after it. */
  async watch(): Promise<void> {
    const prefix = this.#pick(PREFIXES);
    const revisions = this.#history.map(({ revision }) => revision);
    const start = this.#pick([...revisions, (revisions.at(-1) ?? 1) + 1]);
    const due = this.#history.filter((it) => it.revision >= start && it.key.startsWith(prefix));
    const call = await this.#world.watch([prefix], {}, start);
    this.#followers.push({ call, prefix, due, mayEnd: false });
  }

  judge(): void {
    for (const { call, due, mayEnd } of this.#followers) {
      assert.equal(call.end, null);
      const hasEnded = call.responses.at(-1)!.compactRevision > 0;
      assert.ok(mayEnd || !hasEnded, "only a restore ends a watcher");
      const received = call.responses
        .flatMap(({ events }) => events)
        .map(({ kv }) => ({ key: Buffer.from(kv!.key).toString(), revision: kv!.modRevision }));
      const expected = hasEnded ? due.slice(0, received.length) : due;
      assert.deepEqual(received, expected, "a watcher that has not ended has all events");
    }
  }

  async #restart(): Promise<void> {
    this.#outages += 1;
    const start = await this.#world.stop(this.#pick([this.#world.watched, ...NAMES]));
    await this.#world.sleep(500);
    await this.write();
    await start();
  }

  async #backUp(): Promise<void> {
    await this.#world.sleep(500);
    this.#backup = { restore: this.#world.backUp(), history: [...this.#history] };
  }

  /** No write follows at once, because a store that has passed a watcher again goes unnoticed. */
  async #restore(): Promise<void> {
    const { restore, history } = this.#backup!;
    this.#outages += 1;
    this.#backup = null;
    await this.#world.sleep(1500);
    for (const each of this.#followers) each.mayEnd ||= history.length < this.#history.length;
    this.#history = history;
    await restore();
    await this.#world.sleep(SETTLE_MS);
  }

  #pick<T>(choices: readonly T[]): T {
    return choices[this.#prng.uint32() % choices.length]!;
  }
}

for (let seed = 1; seed <= SEEDS; seed++) {
  // The proxy's own progress requests can move a watcher beyond the revision that a restore returns
  // to.
  test(`seed ${seed}: late watchers, restarts and restores lose no event silently`, () =>
    ProxyWorld.run(async (world) => {
      using client = world.direct("");
      const run = new Run(world, new Prng(seed), client);
      await run.watch();
      for (let step = 0; step < STEPS; step++) await run.step();
      for (const prefix of PREFIXES) await run.write(prefix);
      await world.sleep(SETTLE_MS);
      run.judge();
    }));
}
