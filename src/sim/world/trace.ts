import { crc32cUpdate } from "../../base/crc32c.ts";

/** Lines that are kept for reading after a failure; the hash covers all of them. */
const LINES_KEPT = 200;

/**
 * The event log of a simulation. Two runs with the same seed must have the same hash. A mismatch
 * means that the code is not deterministic.
 */
export class Trace {
  readonly #encoder = new TextEncoder();
  readonly #recent: string[] = [];
  #hash = 0;
  #count = 0;

  add(line: string): void {
    const bytes = this.#encoder.encode(`${line}\n`);
    this.#hash = crc32cUpdate(this.#hash, bytes, 0, bytes.length);
    this.#recent[this.#count++ % LINES_KEPT] = line;
  }

  /** The number of lines, and a checksum of them. */
  hash(): string {
    return `${this.#count}-${this.#hash.toString(16).padStart(8, "0")}`;
  }

  /** The newest lines, oldest first. */
  recent(): string[] {
    const from = Math.max(0, this.#count - LINES_KEPT);
    const lines: string[] = [];
    for (let i = from; i < this.#count; i++) lines.push(this.#recent[i % LINES_KEPT]);
    return lines;
  }
}
