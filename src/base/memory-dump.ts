import { assert } from "./assert.ts";

/**
 * Describes a packed data structure as scalars and memory regions, so it can be saved and restored.
 *
 * One method of the structure, `mirror(dump)`, handles both directions, so they cannot diverge. It
 * passes each scalar through the dump, allocates any missing memory, and adds its memory to
 * `pieces`. To restore, call `mirror` on an empty structure with the saved numbers, then fill
 * `pieces`.
 */
export class MemoryDump {
  readonly numbers: number[] = [];
  /** The structure's own memory, not copies. */
  readonly pieces: Uint32Array[] = [];
  readonly #saved: readonly number[] | null;

  /** To restore, pass the `numbers` of an earlier dump as `saved`. */
  constructor(saved: readonly number[] | null = null) {
    this.#saved = saved;
  }

  /** Records a scalar. Returns `present` when saving, and the saved value when restoring. */
  number(present: number): number {
    const value = this.#saved === null ? present : this.#saved[this.numbers.length];
    assert(value !== undefined, "memory dump: fewer numbers than its structure has");
    this.numbers.push(value);
    return value;
  }

  /** As `number`, for a list, in place. */
  list(values: number[]): void {
    const length = this.number(values.length);
    for (let at = 0; at < length; at++) values[at] = this.number(values[at] ?? 0);
    values.length = length;
  }

  /** Adds `chunks` to `pieces`. When restoring, first calls `addChunk` for each missing chunk. */
  chunks(chunks: readonly Uint32Array[], addChunk: () => void): void {
    const length = this.number(chunks.length);
    while (chunks.length < length) addChunk();
    for (const chunk of chunks) this.pieces.push(chunk);
  }
}
