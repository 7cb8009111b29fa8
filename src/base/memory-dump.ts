import { assert } from "./assert.ts";

/**
 * A packed structure as numbers and pieces of memory, to be saved and brought back. The structure
 * has one method for both directions, `mirror(image)`, so that they cannot disagree: it passes each
 * of its numbers through the image, allocates what it then lacks, and names its memory. To bring
 * it back, a new structure mirrors an image with the saved numbers, and the pieces are filled.
 */
export class MemoryDump {
  readonly numbers: number[] = [];
  /** The structure's own memory, not copies. */
  readonly pieces: Uint32Array[] = [];
  readonly #saved: readonly number[] | null;

  /** `saved`: the `numbers` of an earlier image, to bring that back. */
  constructor(saved: readonly number[] | null = null) {
    this.#saved = saved;
  }

  /** Returns what a number is to be: `present`, or the saved one. */
  number(present: number): number {
    const value = this.#saved === null ? present : this.#saved[this.numbers.length];
    assert(value !== undefined, "image: fewer numbers than its structure has");
    this.numbers.push(value);
    return value;
  }

  /** As `number`, for a list, in place. */
  list(values: number[]): void {
    const length = this.number(values.length);
    for (let at = 0; at < length; at++) values[at] = this.number(values[at] ?? 0);
    values.length = length;
  }

  /** Names all of `chunks`, after calling `addChunk` until they are as many as were saved. */
  chunks(chunks: readonly Uint32Array[], addChunk: () => void): void {
    const length = this.number(chunks.length);
    while (chunks.length < length) addChunk();
    for (const chunk of chunks) this.pieces.push(chunk);
  }
}
