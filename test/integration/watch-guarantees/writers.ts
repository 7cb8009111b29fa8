import type { Prng } from "../../../src/base/prng.ts";
import { latin1Text } from "../../../src/base/testing/bytes.ts";
import { Client, EtcdError, ops } from "../../../src/client/index.ts";
import type { Change, WatchLedger } from "../../sim/watch/ledger.ts";

/** Prefix of all keys. Four digits follow. */
export const PREFIX = "g/";
/** The end of the range of all keys. */
export const PREFIX_END = "g0";
const CONNECTIONS = 4;
const WRITERS_PER_CONNECTION = 8;
const VALUE_BYTES_MAX = 200;
/** How often a writer that has to wait looks whether it may write, in ms. */
const POLL_MS = 5;

/** The name of the key with this number. */
export function keyOf(number: number): string {
  return `${PREFIX}${String(number).padStart(4, "0")}`;
}

/** Functions that `write` calls. */
export interface WriteHooks {
  /** Is called after each acknowledged write. */
  readonly onAck?: () => void;
  /** Returns false while no new write may begin. */
  readonly mayWrite?: () => boolean;
}

/** Clients that make random changes and record the revision of each acknowledged one. */
export class Writers {
  readonly #ledger: WatchLedger;
  readonly #prng: Prng;
  readonly #keys: number;
  /** Changes that were not acknowledged yet, by each value that they write. */
  readonly #pending = new Map<string, readonly Change[]>();
  #isOver = false;
  #serial = 0;

  constructor(ledger: WatchLedger, prng: Prng, keys: number) {
    this.#ledger = ledger;
    this.#prng = prng;
    this.#keys = keys;
  }

  /** Writes until `acks` writes were acknowledged, `stop` is called, or the server has ended. */
  async write(endpoint: string, acks: number, hooks: WriteHooks = {}): Promise<void> {
    const { onAck = () => {}, mayWrite = () => true } = hooks;
    const clients = Array.from(
      { length: CONNECTIONS },
      () => new Client({ endpoints: [endpoint], timeoutMs: Infinity }),
    );
    let left = acks;
    this.#isOver = false;
    const write = async (client: Client): Promise<void> => {
      while (!this.#isOver && left > 0) {
        if (!mayWrite()) {
          await new Promise((resolve) => setTimeout(resolve, POLL_MS));
          continue;
        }
        left -= 1;
        await this.#writeOnce(client);
        onAck();
      }
    };
    const writers = clients.flatMap((client) =>
      Array.from({ length: WRITERS_PER_CONNECTION }, () =>
        write(client).catch((error: unknown) => {
          this.stop();
          // The server was killed. `resolve` finds out later which writes have happened.
          if (!(error instanceof EtcdError)) throw error;
        }),
      ),
    );
    await Promise.all(writers);
    for (const client of clients) client.close();
  }

  /** Ends the current call of `write` soon. */
  stop(): void {
    this.#isOver = true;
  }

  /**
   * To be called after a restart: reads the changes of revisions for which no acknowledgement came.
   */
  async resolve(endpoint: string): Promise<void> {
    const client = new Client({ endpoints: [endpoint], timeoutMs: Infinity });
    try {
      const { header } = await client.kv.range(PREFIX);
      if (header.revision < this.#ledger.newest) {
        throw new Error(`revision ${this.#ledger.newest} was acknowledged and is lost`);
      }
      for (const revision of this.#ledger.unknown(header.revision)) {
        this.#ledger.wrote(revision, await this.#changesAt(client, revision));
      }
      this.#pending.clear();
    } finally {
      client.close();
    }
  }

  async #changesAt(client: Client, revision: number): Promise<readonly Change[]> {
    const only = { revision, minModRevision: revision };
    const [put] = await client.kv.getAll(PREFIX, only);
    if (put !== undefined) {
      const write = this.#pending.get(latin1Text(put.value));
      if (write === undefined) throw new Error(`nobody wrote what is at revision ${revision}`);
      return write;
    }
    const [now, before] = await Promise.all(
      [revision, revision - 1].map((at) =>
        client.kv.getAll(PREFIX, { revision: at, keysOnly: true }),
      ),
    );
    const kept = new Set(now!.map(({ key }) => latin1Text(key)));
    const gone = before!.map(({ key }) => latin1Text(key)).filter((key) => !kept.has(key));
    return gone.map((key) => ({ key, end: null }));
  }

  async #writeOnce(client: Client): Promise<void> {
    const kind = this.#prng.below(100);
    if (kind < 70) await this.#put(client);
    else if (kind < 90) await this.#txn(client);
    else await this.#delete(client);
  }

  async #put(client: Client): Promise<void> {
    const change = { key: this.#key(), value: this.#value() };
    this.#pending.set(change.value, [change]);
    const { header } = await client.kv.put(change.key, change.value);
    this.#acked(header.revision, change.value, [change]);
  }

  /** A transaction with puts and deletions of different keys. */
  async #txn(client: Client): Promise<void> {
    const names = new Set(Array.from({ length: this.#prng.between(2, 5) }, () => this.#key()));
    const changes = [...names].map((key, at): Change => {
      const isDelete = at > 0 && this.#prng.chance(0.2);
      return isDelete ? { key, end: null } : { key, value: this.#value() };
    });
    for (const change of changes) if ("value" in change) this.#pending.set(change.value, changes);
    const operations = changes.map((change) =>
      "value" in change ? ops.put(change.key, change.value) : ops.delete(change.key),
    );
    const { header } = await client.kv
      .txn()
      .then(...operations)
      .commit();
    for (const change of changes) if ("value" in change) this.#pending.delete(change.value);
    this.#ledger.wrote(header.revision, changes);
  }

  async #delete(client: Client): Promise<void> {
    const key = this.#key();
    const end = this.#prng.chance(0.1) ? `${key.slice(0, -1)}:` : null;
    const options = end === null ? {} : { rangeEnd: end };
    const { header, deleted } = await client.kv.delete(key, options);
    if (deleted > 0) this.#ledger.wrote(header.revision, [{ key, end }]);
  }

  #acked(revision: number, value: string, changes: readonly Change[]): void {
    this.#pending.delete(value);
    this.#ledger.wrote(revision, changes);
  }

  #key(): string {
    return keyOf(this.#prng.below(this.#keys));
  }

  /** A new value, different from all others. */
  #value(): string {
    this.#serial += 1;
    return `${this.#serial}:`.padEnd(this.#prng.below(VALUE_BYTES_MAX), "v");
  }
}
