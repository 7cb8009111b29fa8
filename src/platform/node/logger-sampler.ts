/** etcd's zap sampling: per message and second, log the first 100 lines, then every 100th. */
const FIRST_LINES = 100;
const THEN_EVERY = 100;
const WINDOW_MS = 1000;
/** Bounds memory if a bug produces variable messages. Normally messages are a few constants. */
const MESSAGES_MAX = 4096;

/** Drops most lines of a message that is repeated very often, so that they do not fill the disk. */
export class LineSampler {
  readonly #counts = new Map<string, number>();
  #windowStartMs = Number.NEGATIVE_INFINITY;

  /** True when the next line with this level and message is to be written. */
  admits(level: string, message: string, nowMs: number): boolean {
    const isNew = nowMs - this.#windowStartMs >= WINDOW_MS || nowMs < this.#windowStartMs;
    if (isNew || this.#counts.size >= MESSAGES_MAX) {
      this.#counts.clear();
      this.#windowStartMs = nowMs;
    }
    const key = `${level} ${message}`;
    const count = (this.#counts.get(key) ?? 0) + 1;
    this.#counts.set(key, count);
    return count <= FIRST_LINES || (count - FIRST_LINES) % THEN_EVERY === 0;
  }
}
