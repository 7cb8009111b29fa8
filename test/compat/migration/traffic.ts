import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { Prng } from "../../../src/base/prng.ts";
import { type Client, EtcdError, type KeyValue } from "../../../src/client/index.ts";
import { findViolation, type Operation } from "../../../src/sim/checker/register.ts";
import { waitFor } from "../../until.ts";
import { sometimesLarge } from "../../value-sizes.ts";

const KEY = "app/register";
const LEASED_KEY = "app/leased";
/** Far longer than a restart, so that only a lost lease can remove the key. */
const LEASE_SECONDS = 60;
/** Keeps the history within the checker's limit on distinct values. */
const PAUSE_MS = 200;
const WORKERS = 4;
/** About one put a second has 4 KiB to 1 MiB. */
const LARGE_CHANCE = 0.05;

/** A failed call has an unknown outcome. */
function unknownOutcome(error: unknown): undefined {
  if (!(error instanceof EtcdError)) throw error;
}

/** Concurrent puts and gets of one key, a watch on it, and a lease that is kept alive. */
export class Traffic {
  /** The value of each acknowledged put, by revision. */
  readonly acknowledged = new Map<number, number>();
  readonly #client: Client;
  readonly #seed: number;
  readonly #operations: Operation[] = [];
  readonly #events: KeyValue[] = [];
  readonly #failures: unknown[] = [];
  readonly #workers: Promise<unknown>[];
  #lastValue = 0;
  #isStopped = false;

  /** Starts the traffic. The watch ends when `client` is closed. */
  constructor(client: Client, seed: number) {
    this.#seed = seed;
    this.#client = client;
    const failed = (error: unknown): number => this.#failures.push(error);
    const workers = Array.from({ length: WORKERS }, () => this.#putAndGet());
    this.#workers = [...workers, this.#keepLease()].map((worker) => worker.catch(failed));
    this.#watch().catch(failed);
  }

  /** Stops the requests and waits for those in flight. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#workers);
  }

  /** Stops and checks the history. Returns the last revision. */
  async verify(): Promise<number> {
    await this.stop();
    assert.deepEqual(this.#failures, []);
    assert.equal(findViolation(this.#operations, 0), null, "the history is not linearizable");
    const last = await waitFor("the last value", () => this.#client.kv.get(KEY));
    await waitFor("the last event", () =>
      Promise.resolve((this.#events.at(-1)?.version ?? 0) >= last.version),
    );
    // Each put raises the key's version by one, so a lost or repeated event breaks the sequence.
    for (const [at, { version }] of this.#events.entries()) assert.equal(version, at + 1);
    const watched = new Map(this.#events.map((kv) => [kv.modRevision, this.#numberOf(kv)]));
    for (const [revision, value] of this.acknowledged) assert.equal(watched.get(revision), value);
    const leased = await waitFor("the leased key", () => this.#client.kv.get(LEASED_KEY));
    await this.#client.lease.revoke(leased.lease);
    assert.equal(await this.#client.kv.get(LEASED_KEY), null);
    return last.modRevision;
  }

  #textOf(number: number): string {
    return sometimesLarge(new Prng(this.#seed + number), LARGE_CHANCE, `${number} `);
  }

  /** The inverse of `#textOf`. It checks the whole value. */
  #numberOf(kv: KeyValue | null): number {
    if (kv === null) return 0;
    const number = Number.parseInt(kv.text(), 10);
    assert.ok(kv.text() === this.#textOf(number), `wrong value at revision ${kv.modRevision}`);
    return number;
  }

  async #putAndGet(): Promise<void> {
    const { kv } = this.#client;
    while (!this.#isStopped) {
      this.#lastValue += 1;
      const writes = this.#lastValue;
      const callMs = performance.now();
      const put = await kv.put(KEY, this.#textOf(writes)).catch(unknownOutcome);
      const returnMs = put === undefined ? Number.POSITIVE_INFINITY : performance.now();
      this.#operations.push({ callMs, returnMs, reads: null, writes });
      if (put !== undefined) this.acknowledged.set(put.header.revision, writes);
      const readMs = performance.now();
      const reads = await kv.get(KEY).then((found) => this.#numberOf(found), unknownOutcome);
      if (reads !== undefined) {
        this.#operations.push({ callMs: readMs, returnMs: performance.now(), reads, writes: null });
      }
      await sleep(PAUSE_MS);
    }
  }

  async #keepLease(): Promise<void> {
    const { kv, lease } = this.#client;
    const { id } = await waitFor("a lease", () => lease.grant(LEASE_SECONDS));
    await waitFor("a leased put", () => kv.put(LEASED_KEY, "v", { lease: id }));
    while (!this.#isStopped) {
      await lease.keepAliveOnce(id).catch(unknownOutcome);
      await sleep(PAUSE_MS);
    }
  }

  async #watch(): Promise<void> {
    for await (const { events } of this.#client.watch(KEY, { startRevision: 1 })) {
      this.#events.push(...events.map(({ kv }) => kv));
    }
  }
}
