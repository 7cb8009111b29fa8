import { orAborted } from "../transport/within.ts";

/**
 * An in-process FIFO mutex per key. etcd treats a session as one owner, so callers that share a
 * session must exclude each other locally.
 */
export class LocalMutexes {
  /** The waiters of each locked key. */
  readonly #waiting = new Map<string, (() => void)[]>();

  /** Resolves when the caller holds the mutex. Rejects if `signal` aborts first. */
  async acquire(key: string, signal: AbortSignal): Promise<void> {
    if (this.tryAcquire(key)) return;
    const waiting = this.#waiting.get(key)!;
    let resolve!: () => void;
    const promise = new Promise<void>((settle) => (resolve = settle));
    waiting.push(resolve);
    try {
      await orAborted(promise, signal);
    } catch (error) {
      const at = waiting.indexOf(resolve);
      if (at >= 0) waiting.splice(at, 1);
      else this.release(key);
      throw error;
    }
  }

  /** True while a caller holds the mutex. */
  isHeld(key: string): boolean {
    return this.#waiting.has(key);
  }

  /** Acquires the mutex if it is free. */
  tryAcquire(key: string): boolean {
    if (this.#waiting.has(key)) return false;
    this.#waiting.set(key, []);
    return true;
  }

  /** Passes the mutex to the next waiter. Call it once per acquisition. */
  release(key: string): void {
    const next = this.#waiting.get(key)?.shift();
    if (next === undefined) this.#waiting.delete(key);
    else next();
  }
}
