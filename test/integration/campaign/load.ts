import { setTimeout as sleep } from "node:timers/promises";
import { Prng } from "../../../src/base/prng.ts";
import { Client, compare, EtcdError, ops } from "../../../src/client/index.ts";
import type { Credentials } from "../../compat/cluster/processes.ts";
import { CALL_MS } from "../../compat/cluster/raft-snapshots.ts";
import { Ledger, NOTHING } from "./ledger.ts";
import { LatencyProbe } from "./latency-probe.ts";

const PREFIX = "campaign/";
const CLIENTS = 4;
/** Number of requests that are in flight through one client. */
const WORKERS_PER_CLIENT = 4;
/** More keys than workers, so that only few writes of the same key are in doubt at a time. */
const KEYS = 40;
/**
 * Pause between two calls of a worker, in ms. It keeps the load constant and leaves CPU time for
 * others.
 */
const PAUSE_MS = 5;

const text = new TextDecoder();

/** Clients that read and write through all members, whatever happens to the cluster. */
export class Load {
  readonly ledger = new Ledger();
  readonly probe = new LatencyProbe(CLIENTS * WORKERS_PER_CLIENT);
  readonly #clients: readonly Client[];
  readonly #work: Promise<unknown>;
  #isOver = false;

  constructor(endpoints: readonly string[], seed: number, credentials: Credentials = {}) {
    this.#clients = Array.from(
      { length: CLIENTS },
      () => new Client({ endpoints, timeoutMs: CALL_MS, ...credentials }),
    );
    const workers = this.#clients.flatMap((client, at) =>
      Array.from({ length: WORKERS_PER_CLIENT }, (_, place) => {
        const number = at * WORKERS_PER_CLIENT + place;
        return this.#live(client, number, new Prng(seed + number));
      }),
    );
    this.#work = Promise.all(workers);
  }

  /** Stops making requests. Resolves when all of them have been answered. */
  async stop(): Promise<void> {
    this.#isOver = true;
    await this.#work;
  }

  /**
   * Checks that all acknowledged writes exist. Returns the current revision. @throws Error as
   * `Ledger.verify`.
   */
  async verify(from?: number): Promise<number> {
    const client = this.#clients[0]!;
    const { revision } = (await client.kv.range(PREFIX)).header;
    await this.ledger.verify(client, PREFIX, revision, from);
    return revision;
  }

  close(): void {
    this.#isOver = true;
    for (const client of this.#clients) client.close();
  }

  async #live(client: Client, number: number, prng: Prng): Promise<void> {
    /** The value of each key that this worker has seen last. */
    const known = new Map<string, number>();
    while (!this.#isOver) {
      const key = `${PREFIX}${prng.below(KEYS)}`;
      const dice = prng.below(10);
      const callMs = performance.now();
      try {
        if (dice < 5) await this.#put(client, key);
        else if (dice < 7) known.set(key, await this.#swap(client, key, known.get(key) ?? NOTHING));
        else known.set(key, await this.#get(client, key));
        this.probe.beat(number, callMs);
      } catch (error) {
        if (!(error instanceof EtcdError)) throw error;
      }
      await sleep(PAUSE_MS);
    }
  }

  async #put(client: Client, key: string): Promise<void> {
    const asked = this.ledger.ask(key, null);
    try {
      const { header } = await client.kv.put(key, String(asked.value));
      this.ledger.wrote(asked, header.revision);
    } catch (error) {
      this.ledger.lost(asked);
      throw error;
    }
  }

  /** Writes a new value if the key has the value `expected`. Returns the value that it has then. */
  async #swap(client: Client, key: string, expected: number): Promise<number> {
    const asked = this.ledger.ask(key, expected);
    const isThere =
      expected === NOTHING
        ? compare.version(key, "=", 0)
        : compare.value(key, "=", String(expected));
    const txn = client.kv
      .txn()
      .if(isThere)
      .then(ops.put(key, String(asked.value)));
    try {
      const { header, succeeded, responses } = await txn.else(ops.get(key)).commit();
      const [first] = responses;
      if (succeeded) this.ledger.wrote(asked, header.revision);
      if (first?.kind !== "range") return asked.value;
      const found = numberOf(first.result.kvs[0]?.value);
      this.ledger.read(key, found, asked.callMs);
      return found;
    } catch (error) {
      this.ledger.lost(asked);
      throw error;
    }
  }

  async #get(client: Client, key: string): Promise<number> {
    const callMs = performance.now();
    const found = numberOf((await client.kv.get(key))?.value);
    this.ledger.read(key, found, callMs);
    return found;
  }
}

function numberOf(value: Uint8Array | undefined): number {
  return value === undefined ? NOTHING : Number(text.decode(value));
}
