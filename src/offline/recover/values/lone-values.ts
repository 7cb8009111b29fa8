// A long value is *lone* if neither the log nor a second copy confirms it. If the write of one of
// its blocks was lost, that block has what a freed leaf had there: a piece of another value, the
// beginning of a change, or the zeros after the last one. This file looks for all three.

import { crc32 } from "node:zlib";
import { byteText } from "../../../base/text.ts";
import { REVISION_BYTES } from "../../../storage/bolt/pages/revision-key.ts";
import type { SalvagedChange } from "../../../storage/salvage/leaves.ts";
import type { Survey } from "../../../storage/salvage/survey.ts";
import { u32 } from "../../../storage/wal/record-reader.ts";
import { requestOf, writesOf } from "../requests.ts";
import type { Run } from "../run.ts";
import { BLOCK_BYTES } from "./long-values.ts";

/** The odd factor of a rolling hash. */
const FACTOR = 0x0100_0193;
/** The weight in that hash of the byte that leaves a block. */
const LEAVING_FACTOR = hashOf(new Uint8Array(BLOCK_BYTES + 1).fill(1, 0, 1));
/** The bytes on each side of a block that are compared too. */
const EDGE_BYTES = 4;
/** The size of the filter that saves most look-ups, in bits of the hash. */
const FILTER_BITS = 22;
/** The middle of each key of the `key` bucket: a separator, and the zeros of a small number. */
const KEY_MIDDLE = Buffer.from("_\0\0\0\0\0\0");
/** Fewer zeros end one of a store's many blocks by chance. */
const PADDING = Buffer.alloc(3);

/** A value, by the `byteText` of its key and its revision. */
export type ValueId = readonly [name: string, revision: number];

/** The bytes of one block, with their surroundings. */
interface Piece {
  readonly crc: number;
  readonly before: number;
  /** Null in the last block of a leaf. */
  readonly after: number | null;
  readonly owners: ValueId[];
}

function hashOf(block: Uint8Array): number {
  let hash = 0;
  for (let at = 0; at < block.length; at++) hash = (Math.imul(hash, FACTOR) + block[at]!) | 0;
  return hash;
}

/**
 * The lone values of a base. A piece is foreign if it also occurs in other surroundings. Values
 * that are merely alike do not begin and cease to be so at the edges of a block.
 */
export class LoneValues {
  /** The revision of the last such value of each key, by `byteText` of the key. */
  readonly revisions = new Map<string, number>();
  /** By their hash. That of a leaf's last piece is taken backwards. */
  readonly #pieces = new Map<number, Piece[]>();
  readonly #filter = new Uint8Array(2 ** FILTER_BITS);
  readonly #foreign = new Set<Piece>();
  readonly #withPartsOfLeaves: ValueId[] = [];

  /** `mayHaveOldEnd`: see `LongValues`. */
  add({ main, value, kv }: SalvagedChange, mayHaveOldEnd: boolean): void {
    const owner: ValueId = [byteText(kv.key), main];
    this.revisions.set(...owner);
    const page = Buffer.from(value.buffer);
    const end = value.byteOffset + value.length;
    const first = Math.ceil(value.byteOffset / BLOCK_BYTES) * BLOCK_BYTES;
    for (let at = first; at < end; at += BLOCK_BYTES) {
      const bytes = page.subarray(at, Math.min(at + BLOCK_BYTES, end));
      if (bytes.length <= BLOCK_BYTES - REVISION_BYTES && !mayHaveOldEnd) break;
      const after = bytes.length === BLOCK_BYTES ? u32(page, at + BLOCK_BYTES) : null;
      if (bytes.includes(KEY_MIDDLE) || PADDING.equals(bytes.subarray(-PADDING.length)))
        this.#withPartsOfLeaves.push(owner);
      this.#pieceOf(bytes, u32(page, at - EDGE_BYTES), after).owners.push(owner);
    }
  }

  /** The values with a whole block of a logged value. That is no chance, however old they are. */
  withLoggedBlock(runs: readonly Run[]): ValueId[] {
    if (this.revisions.size === 0) return [];
    for (const run of runs) {
      for (let index = run.first; index <= run.last; index++) {
        if (run.bytesIn(index, index) > BLOCK_BYTES) this.#findBlocks(run.entry(index).data);
      }
    }
    return [...this.#foreign].flatMap(({ owners }) => owners);
  }

  /** The values with any sign of an old block. It reads the whole file and the whole log. */
  withAnySign(runs: readonly Run[], survey: Survey): ValueId[] {
    if (this.revisions.size === 0) return [];
    for (const leaf of survey.leaves) {
      for (const { value } of survey.changesIn(leaf)) {
        if (value.length > BLOCK_BYTES) this.#findBlocks(value);
        this.#findEnds(value);
      }
    }
    for (const run of runs) {
      for (let index = run.first; index <= run.last; index++) {
        const logged = requestOf(run.entry(index));
        if (logged === null) continue;
        for (const { put } of writesOf(logged.request).puts) this.#findEnds(put.value);
      }
    }
    return [...this.#withPartsOfLeaves, ...this.withLoggedBlock(runs)];
  }

  #pieceOf(bytes: Uint8Array, before: number, after: number | null): Piece {
    const hash = hashOf(after === null ? bytes.toReversed() : bytes);
    const crc = crc32(bytes);
    const pieces = this.#pieces.get(hash) ?? [];
    const known = pieces.find(
      (piece) => piece.crc === crc && piece.before === before && piece.after === after,
    );
    if (known !== undefined) return known;
    pieces.push({ crc, before, after, owners: [] });
    this.#pieces.set(hash, pieces);
    this.#filter[hash >>> (32 - FILTER_BITS)] = 1;
    return pieces.at(-1)!;
  }

  #findBlocks(data: Uint8Array): void {
    let hash = hashOf(data.subarray(0, BLOCK_BYTES));
    for (let at = 0, end = BLOCK_BYTES; end <= data.length; at++, end++) {
      if (this.#filter[hash >>> (32 - FILTER_BITS)] === 1) this.#compare(hash, data, at, end);
      const entering = data[end] ?? 0;
      hash = (Math.imul(hash, FACTOR) + entering - Math.imul(data[at]!, LEAVING_FACTOR)) | 0;
    }
  }

  #findEnds(data: Uint8Array): void {
    const end = data.length;
    let hash = 0;
    for (let at = end - 1; at >= EDGE_BYTES && at > end - BLOCK_BYTES; at--) {
      hash = (Math.imul(hash, FACTOR) + data[at]!) | 0;
      if (this.#filter[hash >>> (32 - FILTER_BITS)] === 1) this.#compare(hash, data, at, end);
    }
  }

  #compare(hash: number, data: Uint8Array, start: number, end: number): void {
    for (const piece of this.#pieces.get(hash) ?? []) {
      const isApart =
        piece.before !== u32(data, start - EDGE_BYTES) && piece.after !== u32(data, end);
      if (isApart && !this.#foreign.has(piece) && piece.crc === crc32(data.subarray(start, end)))
        this.#foreign.add(piece);
    }
  }
}
