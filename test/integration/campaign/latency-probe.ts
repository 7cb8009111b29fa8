/** Measures how long clients have to wait for an acknowledgement. */
export class LatencyProbe {
  /** For each client, the time of its last acknowledgement. */
  readonly #lastMs: number[];
  #sinceMs = 0;
  #longestMs = 0;
  /** Only calls that began after this time count for `#unserved`. */
  #afterMs = Number.POSITIVE_INFINITY;
  readonly #unserved = new Set<number>();
  #served: () => void = () => {};

  constructor(clients: number) {
    this.#lastMs = Array.from({ length: clients }, () => 0);
  }

  /** To be called when a call of `client`, begun at `callMs`, was acknowledged. */
  beat(client: number, callMs: number): void {
    const nowMs = performance.now();
    this.#longestMs = Math.max(
      this.#longestMs,
      nowMs - Math.max(this.#lastMs[client]!, this.#sinceMs),
    );
    this.#lastMs[client] = nowMs;
    if (callMs >= this.#afterMs && this.#unserved.delete(client) && this.#unserved.size === 0) {
      this.#served();
    }
  }

  /**
   * Runs `what` and then waits until every client was served again. Returns the longest time, in
   * ms, that any client was without an acknowledgement meanwhile.
   */
  async during(what: () => Promise<void>): Promise<number> {
    this.#sinceMs = performance.now();
    this.#longestMs = 0;
    await what();
    const served = new Promise<void>((resolve) => {
      this.#served = resolve;
    });
    for (const client of this.#lastMs.keys()) this.#unserved.add(client);
    this.#afterMs = performance.now();
    await served;
    this.#afterMs = Number.POSITIVE_INFINITY;
    return this.#longestMs;
  }
}
