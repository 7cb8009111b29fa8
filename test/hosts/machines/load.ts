/** A steady load of puts that remembers what was acknowledged, and looks for it later. */
import assert from "node:assert/strict";
import { createHash, randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, type ClientOptions, EtcdError } from "../../../src/client/index.ts";

/** A put that takes longer has an unknown outcome, and the writer goes on with another key. */
const PUT_MS_MAX = 5000;
/** How long the store may be away before a wait for it fails. It only ends a run that hangs. */
const OUTAGE_MS_MAX = 300_000;
const POLL_MS = 100;
/** How many of the lost keys an error names. */
const NAMED_KEYS_MAX = 5;

/** The shape of a load. The defaults cost a machine with two cores next to nothing. */
export interface LoadOptions {
  /** Default: 2. */
  readonly writers?: number;
  /** The pause of each writer after each put. Default: 100. */
  readonly pauseMs?: number;
  /** Chooses the size of each value. Default: 256. */
  readonly valueBytes?: () => number;
  /** The time after which a put fails. Default: `PUT_MS_MAX`. */
  readonly putMsMax?: number;
}

/** What the store has promised about a key. */
interface Acknowledged {
  readonly bytes: number;
  readonly revision: number;
  /** When the answer arrived, by the wall clock. */
  readonly timeMs: number;
}

function valueOf(key: string, bytes: number): Buffer {
  return createHash("shake128", { outputLength: bytes }).update(key).digest();
}

/** Each put writes a new key, whose value follows from the key. A load may be started again. */
export class Load {
  readonly #prefix = `load/${randomUUID()}/`;
  readonly #options: LoadOptions;
  readonly #acknowledged = new Map<string, Acknowledged>();
  #keyCount = 0;
  #failedCount = 0;
  #running: { readonly client: Client; readonly writers: Promise<unknown> } | undefined;

  constructor(options: LoadOptions = {}) {
    this.#options = options;
  }

  /** The number of acknowledged puts. */
  get acknowledged(): number {
    return this.#acknowledged.size;
  }

  /** The number of puts that have failed, without those that `stop` has ended. */
  get failed(): number {
    return this.#failedCount;
  }

  /** The highest revision of an acknowledged put, or 0. */
  get lastRevision(): number {
    return this.lastRevisionBefore(Infinity);
  }

  /** The highest revision of a put that was acknowledged before this time, or 0. */
  lastRevisionBefore(timeMs: number): number {
    const puts = [...this.#acknowledged.values()].filter((put) => put.timeMs < timeMs);
    return puts.reduce((last, put) => Math.max(last, put.revision), 0);
  }

  /** Gives up the puts that a restore to this revision discards. The store must be down. */
  forgetAfter(revision: number): void {
    for (const [key, put] of this.#acknowledged) {
      if (put.revision > revision) this.#acknowledged.delete(key);
    }
  }

  /** Starts the writers. A put that fails is not repeated. */
  start(connection: ClientOptions): void {
    assert.equal(this.#running, undefined, "the load is running");
    const client = new Client({ ...connection, timeoutMs: this.#options.putMsMax ?? PUT_MS_MAX });
    const writers = Array.from({ length: this.#options.writers ?? 2 }, () => this.#write(client));
    this.#running = { client, writers: Promise.all(writers) };
  }

  async #write(client: Client): Promise<void> {
    do {
      this.#keyCount += 1;
      const key = `${this.#prefix}${this.#keyCount}`;
      const bytes = this.#options.valueBytes?.() ?? 256;
      try {
        const { header } = await client.kv.put(key, valueOf(key, bytes));
        this.#acknowledged.set(key, { bytes, revision: header.revision, timeMs: Date.now() });
      } catch (error) {
        if (!(error instanceof EtcdError)) throw error;
        if (this.#running?.client === client) this.#failedCount += 1;
      }
      await sleep(this.#options.pauseMs ?? 100);
    } while (this.#running?.client === client);
  }

  /** Waits until `count` more puts have been acknowledged. @throws Error if that never happens. */
  async progress(count = 20): Promise<void> {
    const wanted = this.acknowledged + count;
    const deadline = Date.now() + OUTAGE_MS_MAX;
    while (this.acknowledged < wanted) {
      const errors = this.#running?.client.connectionErrors();
      assert.ok(Date.now() < deadline, `the store takes no writes: ${errors}`);
      await sleep(POLL_MS);
    }
  }

  /** Stops the writers, and waits for them. */
  async stop(): Promise<void> {
    const running = this.#running;
    this.#running = undefined;
    running?.client.close();
    await running?.writers;
  }

  /** The acknowledged keys that are missing, or have another value or revision. */
  async lostKeys(connection: ClientOptions): Promise<string[]> {
    const missing = new Map(this.#acknowledged);
    const client = new Client({ ...connection, timeoutMs: OUTAGE_MS_MAX });
    try {
      for await (const kv of client.kv.scan(this.#prefix, { prefix: true })) {
        const key = kv.key.toString();
        const promised = missing.get(key);
        if (promised?.revision !== kv.modRevision) continue;
        if (valueOf(key, promised.bytes).equals(kv.value)) missing.delete(key);
      }
    } finally {
      client.close();
    }
    return [...missing.keys()];
  }

  /** Asserts that every put acknowledged so far is stored. The writers may go on meanwhile. */
  async verify(connection: ClientOptions): Promise<void> {
    const count = this.acknowledged;
    assert.ok(count > 0, "no put was acknowledged");
    const lost = await this.lostKeys(connection);
    const named = lost.slice(0, NAMED_KEYS_MAX).join(", ");
    assert.equal(lost.length, 0, `${lost.length} of ${count} acknowledged puts are lost: ${named}`);
    console.log(`all ${count} acknowledged puts are stored`);
  }
}
