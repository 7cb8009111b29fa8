/** Work that waits until the entries up to `index` are durable. */
interface Waiter {
  readonly index: number;
  readonly done: (error: Error | null) => void;
}

/**
 * Knows the lowest index whose newest entry is not on the disk yet, and holds back the work that
 * depends on it. The highest synced index would not do: after a change of leader, the disk may have
 * an earlier leader's entry at that index.
 */
export class UnsyncedEntries {
  /** The lowest entry index in the batch that is being gathered; Infinity if it has no entry. */
  #gatheredFrom = Number.POSITIVE_INFINITY;
  #inFlightFrom = Number.POSITIVE_INFINITY;
  readonly #waiters: Waiter[] = [];
  #failure: Error | null = null;

  /** True if no entry up to `index` is on its way to the disk. */
  isDurable(index: number): boolean {
    return index < Math.min(this.#gatheredFrom, this.#inFlightFrom);
  }

  /** See `Wal.whenDurable`. */
  whenDurable(index: number, done: Waiter["done"]): void {
    if (this.#failure !== null || this.isDurable(index)) done(this.#failure);
    else this.#waiters.push({ index, done });
  }

  /** Records that entries from `index` on have joined the gathered batch. */
  saved(index: number): void {
    this.#gatheredFrom = Math.min(this.#gatheredFrom, index);
  }

  /** Records that the gathered batch has become the batch in flight. */
  submitted(): void {
    this.#inFlightFrom = this.#gatheredFrom;
    this.#gatheredFrom = Number.POSITIVE_INFINITY;
  }

  /** Records that the batch in flight is durable. Call `release` afterwards. */
  synced(): void {
    this.#inFlightFrom = Number.POSITIVE_INFINITY;
  }

  /** Fails all present and future waiters. */
  fail(error: Error): void {
    this.#failure = error;
    this.release();
  }

  /** Calls the waiters that need not wait any more. */
  release(): void {
    if (this.#waiters.length === 0) return;
    for (const { index, done } of this.#waiters.splice(0)) this.whenDurable(index, done);
  }
}
