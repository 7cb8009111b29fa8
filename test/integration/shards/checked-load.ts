import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { crc32 } from "node:zlib";
import { Prng } from "../../../src/base/prng.ts";
import { utf8Text } from "../../../src/base/testing/bytes.ts";
import { Client, type KeyValue, ops } from "../../../src/client/index.ts";
import { waitFor } from "../../until.ts";
import { PAIRED_BYTES_MAX, sometimesLarge } from "../../value-sizes.ts";

const WRITERS = 8;
/** Between two writes of one writer, so that a small machine can also move replicas. */
const PAUSE_MS = 40;
/** Every such write is a transaction over two keys, which are mostly in two shards. */
const PAIR_EVERY = 20;
const WRITES_PER_PHASE = 100;
/** No key is deleted, so this share of large values triples the data that moves. */
const LARGE_CHANCE = 0.005;
const PREFIX = "load/";
const PAGE_KEYS = 2000;

/** Writes keys that are all different through all members, and watches them. */
export class CheckedLoad {
  readonly #clients: readonly Client[];
  /** The revision of each key whose write was acknowledged. */
  readonly #acknowledged = new Map<string, number>();
  readonly #events: { readonly key: string; readonly revision: number }[] = [];
  readonly #seed: number;
  #writers: Promise<void>[] = [];
  #watchFailure: unknown = null;
  #failed = 0;
  #isStopped = false;

  /** Each client prefers another endpoint. */
  constructor(endpoints: readonly string[], seed: number) {
    this.#seed = seed;
    this.#clients = endpoints.map((_, at) => {
      return new Client({ endpoints: [...endpoints.slice(at), ...endpoints.slice(0, at)] });
    });
  }

  get summary(): string {
    return `${this.#acknowledged.size} keys acknowledged, ${this.#failed} writes in doubt`;
  }

  /** The cluster must be empty. */
  start(): void {
    this.#writers = Array.from({ length: WRITERS }, (_, writer) => this.#write(writer));
    this.#watch().catch((error: unknown) => (this.#watchFailure = error));
  }

  /** Waits for some more acknowledged writes, if the load has started. */
  async progress(): Promise<void> {
    const wanted = this.#writers.length === 0 ? 0 : this.#acknowledged.size + WRITES_PER_PHASE;
    await waitFor("more writes", async () => this.#acknowledged.size >= wanted);
  }

  /** Stops writing. The events must be exactly the stored keys, and include all acknowledged. */
  async check(): Promise<string> {
    this.#isStopped = true;
    await Promise.all(this.#writers);
    const { kv } = this.#clients[0]!;
    const end = `${PREFIX}end`;
    const { revision } = (await waitFor("last write", () => kv.put(end, this.#valueOf(end))))
      .header;
    const stored = new Map<string, number>();
    for (let from = PREFIX, more = true; more;) {
      const page = await kv.range(from, { rangeEnd: "load0", revision, limit: PAGE_KEYS });
      for (const { key, modRevision } of page.kvs) stored.set(utf8Text(key), modRevision);
      for (const each of page.kvs) this.#checkValue(each);
      from = `${utf8Text(page.kvs.at(-1)!.key)}\0`;
      more = page.more;
    }
    for (const [key, at] of this.#acknowledged) assert.equal(stored.get(key), at, `${key} is lost`);
    const isOver = (): boolean => (this.#events.at(-1)?.revision ?? 0) >= revision;
    await waitFor("last event", async () => isOver() || this.#watchFailure !== null);
    assert.ifError(this.#watchFailure);
    const events = this.#events.filter((event) => event.revision <= revision);
    assert.equal(events.length, stored.size, "as many events as keys");
    assert.deepEqual(new Map(events.map(({ key, revision: at }) => [key, at])), stored);
    for (const [at, event] of events.entries()) {
      const step = event.revision - (events[at - 1]?.revision ?? 1);
      assert.ok(step === 0 || step === 1, `revision ${event.revision} is out of order`);
    }
    return `${events.length} events up to revision ${revision}: none lost, missed or out of order`;
  }

  close(): void {
    this.#isStopped = true;
    for (const client of this.#clients) client.close();
  }

  #valueOf(key: string): string {
    const prng = new Prng(this.#seed + crc32(key));
    return sometimesLarge(prng, LARGE_CHANCE, key.padEnd(200, "v"), PAIRED_BYTES_MAX);
  }

  #checkValue(kv: KeyValue): void {
    assert.ok(kv.text() === this.#valueOf(kv.keyText()), `${kv.keyText()} has a wrong value`);
  }

  async #write(writer: number): Promise<void> {
    const { kv } = this.#clients[writer % this.#clients.length]!;
    for (let count = 1; !this.#isStopped; count += 1) {
      const key = `${PREFIX}${writer}/${count}`;
      const keys = count % PAIR_EVERY === 0 ? [key, `${key}/pair`] : [key];
      try {
        const puts = keys.map((each) => ops.put(each, this.#valueOf(each)));
        const { header } = await kv
          .txn()
          .then(...puts)
          .commit();
        for (const each of keys) this.#acknowledged.set(each, header.revision);
      } catch {
        this.#failed += 1;
      }
      await sleep(PAUSE_MS);
    }
  }

  /** Its first endpoint is that of the second member. */
  async #watch(): Promise<void> {
    const batches = this.#clients[1]!.watch(PREFIX, { prefix: true, startRevision: 1 });
    for await (const { events } of batches) {
      for (const { kv } of events) {
        this.#checkValue(kv);
        this.#events.push({ key: utf8Text(kv.key), revision: kv.modRevision });
      }
    }
  }
}
