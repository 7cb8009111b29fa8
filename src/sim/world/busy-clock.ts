import { VirtualClock } from "./clock.ts";

/**
 * A clock for code that measures its own run time. Time also advances when the test increases
 * `spentMs`, and by `msPerRead` at every clock read.
 */
export class BusyClock extends VirtualClock {
  spentMs = 0;
  /** How often the clock was read. */
  readCount = 0;
  readonly #msPerRead: number;
  readonly #deferred: (() => void)[] = [];

  constructor(msPerRead = 0) {
    super();
    this.#msPerRead = msPerRead;
  }

  override monotonicMs(): number {
    this.readCount += 1;
    return super.monotonicMs() + this.spentMs + this.readCount * this.#msPerRead;
  }

  override defer(callback: () => void): void {
    this.#deferred.push(callback);
    super.defer(() => this.#deferred.shift()?.());
  }

  /** Runs the callbacks that have been deferred so far; false when there were none. */
  runIteration(): boolean {
    const due = this.#deferred.length;
    for (let left = due; left > 0; left -= 1) this.step(super.monotonicMs());
    return due > 0;
  }
}
