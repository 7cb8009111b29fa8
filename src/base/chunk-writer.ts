import { ByteWriter } from "./byte-writer.ts";

/** Small enough that allocating and zeroing a chunk causes no noticeable pause. */
const CHUNK_BYTES = 256 * 1024;

/**
 * A ByteWriter for very large output: it starts a new chunk instead of reallocating. `bytes` and
 * `length` refer to the last chunk. Do not call `reset`.
 */
export class ChunkWriter extends ByteWriter {
  readonly #full: Uint8Array[] = [];
  #fullBytes = 0;

  /** Total bytes written. */
  get totalBytes(): number {
    return this.#fullBytes + this.length;
  }

  override reserve(count: number): void {
    if (this.length + count <= this.bytes.length) return;
    if (this.length === 0 || this.bytes.length < CHUNK_BYTES / 2) return super.reserve(count);
    this.#full.push(this.bytes.subarray(0, this.length));
    this.#fullBytes += this.length;
    this.bytes = new Uint8Array(Math.max(count, CHUNK_BYTES));
    this.length = 0;
  }

  /** Returns the chunks in order, without copying. Do not write afterwards. */
  chunks(): readonly Uint8Array[] {
    return [...this.#full, this.bytes.subarray(0, this.length)];
  }
}
