/**
 * Lets the conflicting transactions of one client run one after another. A turn only saves work:
 * the conditions of each commit keep the result correct without it.
 */
import { byteText } from "../../base/text.ts";
import { Kv } from "../kv.ts";
import type { TimerHandle } from "../platform.ts";
import type { ClientView } from "../view.ts";
import type { LocalMutexes } from "./local-mutex.ts";

/** A turn ends after this time, because its body may be waiting for a nested transaction. */
const TURN_MS = 1000;

/** One transaction's turn on one key. Keys are given as `byteText`, without the namespace. */
export class Turn {
  readonly #client: ClientView;
  readonly #mutexes: LocalMutexes;
  #held: { readonly mutex: string; readonly timer: TimerHandle } | null = null;

  constructor(client: ClientView) {
    this.#client = client;
    this.#mutexes = Kv.turnsOf(client.kv);
  }

  /** True while a transaction of this client has the turn on `key`. */
  isTaken(key: string): boolean {
    return this.#mutexes.isHeld(byteText(this.#client.prefix) + key);
  }

  /** Waits for the turn on `key`, unless it has one already. Rejects if `signal` aborts first. */
  async take(key: string, signal: AbortSignal): Promise<void> {
    if (this.#held !== null) return;
    const mutex = byteText(this.#client.prefix) + key;
    await this.#mutexes.acquire(mutex, signal);
    this.#held = { mutex, timer: this.#client.platform.startTimer(TURN_MS, () => this.end()) };
  }

  /** Passes the turn on. Idempotent. */
  end(): void {
    if (this.#held === null) return;
    this.#client.platform.cancelTimer(this.#held.timer);
    this.#mutexes.release(this.#held.mutex);
    this.#held = null;
  }
}
