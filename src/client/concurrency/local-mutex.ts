import { orAborted } from "../transport/within.ts";

/**
 * Turns within one session. etcd sees a session as one owner, so callers in the same process that
 * want the same key have to be kept apart here. First come, first served.
 */
export class Turns {
  /** For each key that is taken: the callers that wait for it. */
  readonly #waiting = new Map<string, (() => void)[]>();

  /** Resolves when it is the caller's turn; `finish` ends it. Rejects when `signal` fires first. */
  async take(key: string, signal: AbortSignal): Promise<void> {
    if (this.tryTake(key)) return;
    const waiting = this.#waiting.get(key)!;
    const { promise, resolve } = Promise.withResolvers<void>();
    waiting.push(resolve);
    try {
      await orAborted(promise, signal);
    } catch (error) {
      const at = waiting.indexOf(resolve);
      if (at >= 0) waiting.splice(at, 1);
      else this.finish(key);
      throw error;
    }
  }

  /** Takes the turn if nobody has it. */
  tryTake(key: string): boolean {
    if (this.#waiting.has(key)) return false;
    this.#waiting.set(key, []);
    return true;
  }

  /** Ends a turn; the next caller has its turn. Call it once for each turn taken. */
  finish(key: string): void {
    const next = this.#waiting.get(key)?.shift();
    if (next === undefined) this.#waiting.delete(key);
    else next();
  }
}
