import { assert } from "../../base/assert.ts";

/**
 * The window of MsgApp in flight to one peer: a ring buffer with each message's last index and
 * payload size. It allocates only when it doubles, up to the limit.
 */
export class Inflights {
  readonly #countMax: number;
  readonly #bytesMax: number;
  #start = 0;
  #count = 0;
  #bytes = 0;
  /** Last index and bytes of each message, side by side; empty until the first is sent. */
  #ring: Float64Array = new Float64Array(0);

  /** `bytesMax` 0 means no limit. The message that crosses the limit is still allowed. */
  constructor(countMax: number, bytesMax: number) {
    this.#countMax = countMax;
    this.#bytesMax = bytesMax;
  }

  /** Number of messages in flight. */
  get count(): number {
    return this.#count;
  }

  /** True when nothing more may be sent. */
  get isFull(): boolean {
    return (
      this.#count === this.#countMax || (this.#bytesMax !== 0 && this.#bytes >= this.#bytesMax)
    );
  }

  /**
   * Call when a message with entries up to `lastIndex` is sent. @throws AssertionError when
   * full.
   */
  add(lastIndex: number, bytes: number): void {
    assert(!this.isFull, "cannot add into a Full inflights");
    if (this.#count * 2 === this.#ring.length) this.#grow();
    const at = (2 * (this.#start + this.#count)) % this.#ring.length;
    this.#ring[at] = lastIndex;
    this.#ring[at + 1] = bytes;
    this.#count += 1;
    this.#bytes += bytes;
  }

  /** Call when everything up to `index` (inclusive) has arrived. */
  freeTo(index: number): void {
    while (this.#count > 0 && this.#ring[2 * this.#start]! <= index) {
      this.#bytes -= this.#ring[2 * this.#start + 1]!;
      this.#start = (this.#start + 1) % (this.#ring.length / 2);
      this.#count -= 1;
    }
  }

  /** Last index of each message in flight, oldest first; for inspection. */
  lastIndexes(): number[] {
    const slots = this.#ring.length / 2;
    return Array.from({ length: this.#count }, (_, at) => {
      return this.#ring[2 * ((this.#start + at) % slots)]!;
    });
  }

  /** Forgets all messages; the memory is kept. */
  reset(): void {
    this.#start = 0;
    this.#count = 0;
    this.#bytes = 0;
  }

  #grow(): void {
    const slots = this.#ring.length / 2;
    const grown = new Float64Array(2 * Math.min(Math.max(1, slots * 2), this.#countMax));
    const head = this.#ring.subarray(2 * this.#start);
    grown.set(head);
    grown.set(this.#ring.subarray(0, 2 * this.#start), head.length);
    this.#ring = grown;
    this.#start = 0;
  }
}
