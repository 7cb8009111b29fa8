/** An application that keeps a copy of its keys, with the steps of docs/guides/client.md. */
import assert from "node:assert/strict";
import { Client, type ClientOptions, WatchCompactedError } from "../../../src/client/index.ts";
import { until, waitFor } from "../../until.ts";

/** How long the store may be away before a wait for it fails. It only ends a run that hangs. */
export const OUTAGE_MS_MAX = 300_000;

/** Reads a prefix, and then watches it. One client serves it for its whole life. */
export class Watcher {
  /** How often the watch has ended with "compacted", so that the keys were read again. */
  rereadCount = 0;
  readonly #client: Client;
  readonly #prefix: string;
  readonly #following: Promise<void>;
  /** The revision of each key's last change. */
  #copy = new Map<string, number>();
  #revision = 0;
  #error: unknown;

  constructor(connection: ClientOptions, prefix: string) {
    this.#client = new Client({ ...connection, timeoutMs: OUTAGE_MS_MAX });
    this.#prefix = prefix;
    this.#following = this.#follow().catch((error: unknown) => void (this.#error = error));
  }

  async #read(): Promise<{ copy: Map<string, number>; revision: number }> {
    const { kvs, header } = await this.#client.kv.range(this.#prefix, { prefix: true });
    const copy = new Map(kvs.map((kv) => [kv.keyText(), kv.modRevision]));
    return { copy, revision: header.revision };
  }

  async #follow(): Promise<void> {
    for (;;) {
      const { copy, revision } = await waitFor("the keys", () => this.#read(), OUTAGE_MS_MAX);
      this.#copy = copy;
      this.#revision = revision;
      try {
        return await this.#watch();
      } catch (error) {
        if (!(error instanceof WatchCompactedError)) throw error;
        this.rereadCount += 1;
      }
    }
  }

  async #watch(): Promise<void> {
    const options = { prefix: true, startRevision: this.#revision + 1 };
    for await (const { events } of this.#client.watch(this.#prefix, options)) {
      assert.ok(events.every(({ kv }) => kv.modRevision > this.#revision));
      for (const { type, kv } of events) {
        if (type === "put") this.#copy.set(kv.keyText(), kv.modRevision);
        else this.#copy.delete(kv.keyText());
        this.#revision = kv.modRevision;
      }
    }
  }

  /** Asserts that the copy reaches the store's present state. Others may add keys meanwhile. */
  async assertCurrent(): Promise<void> {
    const { copy, revision } = await waitFor("the keys", () => this.#read(), OUTAGE_MS_MAX);
    const hasArrived = (): boolean => {
      if (this.#error !== undefined) throw this.#error;
      return this.#revision >= revision;
    };
    await until(hasArrived, { timeoutMs: OUTAGE_MS_MAX });
    assert.deepEqual(new Map([...this.#copy].filter(([, each]) => each <= revision)), copy);
  }

  /** Ends the watch. */
  async close(): Promise<void> {
    this.#client.close();
    await this.#following;
  }
}
