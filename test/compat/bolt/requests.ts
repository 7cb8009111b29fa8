import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { Prng } from "../../../src/base/prng.ts";
import { Client } from "../../../src/client/index.ts";
import { startServer } from "../ctl/servers.ts";
import { expectEqual } from "../utl/started.ts";
import { bboltCheck, SKEIN } from "../utl/tools.ts";
import { largeValue } from "../../value-sizes.ts";

/** Writes in flight at a time. Each has keys of its own, so their order does not matter. */
const LANES = 250;
const KEYS_PER_LANE = 80;
const DELETE_CHANCE = 0.3;
/** One value in this many may take several pages. */
const LARGE_ONE_IN = 200;
const LARGE_VALUE_BYTES_MAX = 20_000;
const VALUE_BYTES_MAX = 300;
/** The share of values of up to 1 MiB. A million requests then write 100 MB more. */
const LARGE_CHANCE = 0.001;
/** Chance of a compaction after each lane has written once. */
const COMPACTION_CHANCE = 0.05;

/**
 * Sends a server at least `requests` random puts, deletes and compactions, all on one database.
 * After each of the `stages`, the server is stopped and bbolt checks its file; every second stage,
 * beginning with the first, ends with a defragmentation. Returns a summary.
 * @throws Error when a check fails, a key is wrong or too few requests were answered.
 */
export async function requestAndCheck(
  seed: number,
  requests: number,
  stages: number,
): Promise<string> {
  const dir = mkdtempSync(path.join(tmpdir(), "bolt-"));
  const dataDir = path.join(dir, "data");
  const load = new Load(seed);
  try {
    for (let stage = 1; stage <= stages; stage += 1) {
      const server = await startServer(SKEIN, [], dataDir);
      const client = new Client({ endpoints: [server.endpoint], timeoutMs: 60_000 });
      try {
        await load.runUntil(client, (requests * stage) / stages);
        if (stage % 2 === 1) await client.maintenance.defragment();
        await load.verify(client);
      } finally {
        client.close();
        await server.stop();
      }
      bboltCheck(path.join(dataDir, "member/snap/db"));
    }
  } finally {
    rmSync(dir, { recursive: true, force: true });
  }
  const { total, puts, deletes, compactions } = load;
  const counts = `${total} (${puts} puts, ${deletes} deletes, ${compactions} compactions)`;
  if (total < requests || Math.min(puts, deletes, compactions) === 0) {
    throw new Error(`too few of ${requests} requests: ${counts}`);
  }
  return `${counts}, ${stages} checks`;
}

/** Random requests, counted when they are answered. Each of them changes the store. */
class Load {
  puts = 0;
  deletes = 0;
  compactions = 0;
  readonly #prng: Prng;
  readonly #values = new Map<string, Buffer>();
  #compacted = 0;

  constructor(seed: number) {
    this.#prng = new Prng(seed);
  }

  get total(): number {
    return this.puts + this.deletes + this.compactions;
  }

  get #revision(): number {
    return 1 + this.puts + this.deletes;
  }

  /** Goes on until `total` requests are answered, those of earlier calls included. */
  async runUntil(client: Client, total: number): Promise<void> {
    while (this.total < total) {
      await Promise.all(Array.from({ length: LANES }, (_, lane) => this.#write(client, lane)));
      const isLast = this.total >= total;
      if (isLast || this.#prng.chance(COMPACTION_CHANCE)) await this.#compact(client, isLast);
    }
  }

  /** @throws Error unless the server has one revision for each write, and the right values. */
  async verify(client: Client): Promise<void> {
    const { kvs, header } = await client.kv.range("\0", { rangeEnd: "\0" });
    expectEqual("revision", header.revision, this.#revision);
    expectEqual("number of keys", kvs.length, this.#values.size);
    for (const { key, value } of kvs) {
      const name = Buffer.from(key).toString();
      expectEqual(`value of ${name}`, Buffer.from(value), this.#values.get(name));
    }
  }

  async #write(client: Client, lane: number): Promise<void> {
    const prng = this.#prng;
    const key = `key ${prng.below(KEYS_PER_LANE)} ${lane}`;
    if (prng.chance(DELETE_CHANCE) && this.#values.delete(key)) {
      await client.kv.delete(key);
      this.deletes += 1;
      return;
    }
    const bytesMax = prng.below(LARGE_ONE_IN) === 0 ? LARGE_VALUE_BYTES_MAX : VALUE_BYTES_MAX;
    const value = prng.chance(LARGE_CHANCE)
      ? largeValue(prng)
      : Buffer.alloc(prng.below(bytesMax), prng.below(256));
    this.#values.set(key, value);
    await client.kv.put(key, value);
    this.puts += 1;
  }

  async #compact(client: Client, physical: boolean): Promise<void> {
    this.#compacted += 1 + this.#prng.below(this.#revision - this.#compacted);
    await client.kv.compact(this.#compacted, { physical });
    this.compactions += 1;
  }
}
