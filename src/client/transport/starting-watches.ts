/**
 * The watches "from now on" that no member has confirmed yet. A write could overtake such a watch
 * on another connection, so writes wait for them.
 *
 * Invariant: a watch sees every write that its client begins after the call of `watch`.
 */
export class StartingWatches {
  /** Watches, and the callbacks of the writes behind them, in the order of their calls. */
  readonly #queue = new Set<symbol | ((error: null) => void)>();

  get isEmpty(): boolean {
    return this.#queue.size === 0;
  }

  /** Adds a watch. Call the result when the watch is confirmed or has ended. */
  add(): () => void {
    const watch = Symbol("watch");
    this.#queue.add(watch);
    return () => {
      this.#queue.delete(watch);
      for (const next of this.#queue) {
        if (typeof next === "symbol") return;
        this.#queue.delete(next);
        next(null);
      }
    };
  }

  /**
   * Calls `callback` when all watches that were added so far are confirmed or have ended. Must not
   * be called while `isEmpty`. Returns a function that cancels the callback.
   */
  whenStarted(callback: (error: null) => void): () => void {
    this.#queue.add(callback);
    return () => this.#queue.delete(callback);
  }
}
