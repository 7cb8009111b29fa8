import { type Client, EtcdError } from "../../client/index.ts";
import { COLUMNS_MAX, columnAt, Waits } from "./waits.ts";

/** Enough puts to show a pause of a few round trips, and little load for a laptop. */
export const PUTS_PER_SECOND = 50;
/** The time limit of a put. It is the default of `etcdctl`. */
export const PUT_TIMEOUT_MS = 5000;
const KEY = "demo/writer";

/** A fault or its end, on the time axis. */
export interface Mark {
  readonly column: number;
  readonly text: string;
  readonly isFault: boolean;
}

/** What the writer has seen so far. */
export interface Recording {
  /** The time since the writer has started. */
  readonly nowMs: number;
  /** One record for each side. */
  readonly waits: readonly Waits[];
  /** The oldest mark comes first. */
  readonly marks: readonly Mark[];
}

/**
 * Sends the same puts through each client at a steady rate. It does not wait for one put before
 * it sends the next, because an outage would then count as a single slow put.
 */
export class SteadyWriter implements Recording {
  readonly waits: readonly Waits[];
  readonly marks: Mark[] = [];
  readonly #clients: readonly Client[];
  readonly #startMs = performance.now();
  readonly #timer: NodeJS.Timeout;

  /** Starts to write. The writer owns the clients. */
  constructor(clients: readonly Client[]) {
    this.#clients = clients;
    this.waits = clients.map(() => new Waits());
    this.#timer = setInterval(() => {
      for (const [at, client] of clients.entries()) void this.#put(client, this.waits[at]!);
    }, 1000 / PUTS_PER_SECOND);
  }

  get nowMs(): number {
    return performance.now() - this.#startMs;
  }

  /** Puts a mark at the present time. */
  mark(text: string, isFault: boolean): void {
    this.marks.push({ column: columnAt(this.nowMs), text, isFault });
    if (this.marks.length > COLUMNS_MAX) this.marks.shift();
  }

  close(): void {
    clearInterval(this.#timer);
    for (const client of this.#clients) client.close();
  }

  async #put(client: Client, waits: Waits): Promise<void> {
    const end = waits.begin(this.nowMs);
    try {
      await client.kv.put(KEY, new Date().toISOString(), { timeoutMs: PUT_TIMEOUT_MS });
      end(this.nowMs, "succeeded");
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
      end(this.nowMs, "failed");
    }
  }
}
