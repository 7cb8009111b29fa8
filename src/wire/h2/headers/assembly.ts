import {
  CONTINUATION_FREE_FRAMES,
  CONTINUATION_LEAST_BYTES,
  HEADER_BLOCK_FREE_BYTES,
} from "../limits.ts";
import type { HeaderBudget } from "../types.ts";

/**
 * Collects a header block that comes in several frames (RFC 9113 §4.3). Limits its size, the number
 * of its frames, and the memory that all connections together use for this.
 */
export class HeaderAssembly {
  /** The stream whose block is being collected; 0: none. */
  streamId = 0;
  endStream = false;
  selfDependent = false;
  bytes: Uint8Array = new Uint8Array(0);
  length = 0;
  #frames = 0;
  #chargedBytes = 0;
  readonly #maxBytes: number;
  readonly #budget: HeaderBudget | undefined;

  constructor(maxBytes: number, budget: HeaderBudget | undefined) {
    this.#maxBytes = maxBytes;
    this.#budget = budget;
  }

  begin(streamId: number, endStream: boolean, selfDependent: boolean): void {
    this.streamId = streamId;
    this.endStream = endStream;
    this.selfDependent = selfDependent;
    this.length = 0;
    this.#frames = 0;
  }

  /** Adds a part of the block; false when a limit is exceeded. */
  add(from: Uint8Array, start: number, end: number): boolean {
    const total = this.length + end - start;
    const framesMax = CONTINUATION_FREE_FRAMES + total / CONTINUATION_LEAST_BYTES;
    if (++this.#frames > framesMax || total > this.#maxBytes) return false;
    if (total > this.bytes.length && !this.#grow(total)) return false;
    this.bytes.set(from.subarray(start, end), this.length);
    this.length = total;
    return true;
  }

  /** Ends the block and frees its memory. */
  release(): void {
    this.streamId = 0;
    this.length = 0;
    this.#budget?.release(this.#chargedBytes);
    this.#chargedBytes = 0;
    if (this.bytes.length > HEADER_BLOCK_FREE_BYTES) this.bytes = new Uint8Array(0);
  }

  #grow(total: number): boolean {
    const size = Math.max(1024, 2 * total);
    const charge = Math.max(0, size - HEADER_BLOCK_FREE_BYTES);
    const more = charge - this.#chargedBytes;
    if (more > 0) {
      if (this.#budget?.tryTake(more) === false) return false;
      this.#chargedBytes = charge;
    }
    const bigger = new Uint8Array(size);
    bigger.set(this.bytes.subarray(0, this.length), 0);
    this.bytes = bigger;
    return true;
  }
}
