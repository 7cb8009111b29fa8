/**
 * Flow control for apply. `applying` is the last index handed to the application, and `applied` the
 * last one that it acknowledged.
 *
 * Invariant: applied <= applying.
 */
export class ApplyWindow {
  applied: number;
  applying: number;
  /**
   * Encoded bytes that may be handed out without an acknowledgement; the entry that crosses the
   * limit is still handed out.
   */
  readonly bytesMax: number;
  #bytes = 0;
  #isPaused = false;

  constructor(applied: number, bytesMax: number) {
    this.applied = applied;
    this.applying = applied;
    this.bytesMax = bytesMax;
  }

  /** True when nothing is handed out until something is acknowledged. */
  get isPaused(): boolean {
    return this.#isPaused;
  }

  /** Encoded bytes that can still be handed out. */
  get freeBytes(): number {
    return this.bytesMax - this.#bytes;
  }

  /** Records that entries up to `index` were handed out. `isCut`: the limit held some back. */
  accept(index: number, bytes: number, isCut: boolean): void {
    this.applying = index;
    this.#bytes += bytes;
    this.#isPaused = this.#bytes >= this.bytesMax || isCut;
  }

  /** Call when entries up to `index` are applied, one by one or by a snapshot. */
  appliedTo(index: number, bytes: number): void {
    this.applied = index;
    if (this.applying < index) this.applying = index;
    this.#bytes = Math.max(this.#bytes - bytes, 0);
    this.#isPaused = this.#bytes >= this.bytesMax;
  }
}
