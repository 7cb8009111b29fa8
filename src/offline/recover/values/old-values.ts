// Long values that are older than the log cannot be compared with it. Yet a compaction or a
// defragmentation writes them again, and one block of that write can be lost. The block then keeps
// what a freed page had, which is most often a piece of a recent value.

import { crc32 } from "node:zlib";
import type { SalvagedChange } from "../../../storage/salvage/leaves.ts";
import { byteText } from "../../../storage/salvage/plain-buckets.ts";
import { u32 } from "../../../storage/wal/record-reader.ts";
import { BLOCK_BYTES } from "./long-values.ts";
import type { Run } from "../run.ts";

/** The odd factor of a rolling hash. */
const FACTOR = 0x0100_0193;
/** The bytes on each side of a block that are compared too. */
const EDGE_BYTES = 4;
/** The size of the filter that saves most look-ups, in bits of the hash. */
const FILTER_BITS = 22;

interface Block {
  readonly name: string;
  readonly revision: number;
  readonly crc: number;
  readonly before: number;
  readonly after: number;
}

function hashOf(block: Uint8Array): number {
  let hash = 0;
  for (let at = 0; at < block.length; at++) hash = (Math.imul(hash, FACTOR) + block[at]!) | 0;
  return hash;
}

/** The old long values of a base that have no second copy. */
export class OldValues {
  /** The revision of the last such value of each key, by `byteText` of the key. */
  readonly revisions = new Map<string, number>();
  readonly #blocks = new Map<number, Block>();

  add({ main: revision, value, kv }: SalvagedChange): void {
    const name = byteText(kv.key);
    this.revisions.set(name, revision);
    const page = new Uint8Array(value.buffer);
    const end = value.byteOffset + value.length;
    for (
      let at = Math.ceil(value.byteOffset / BLOCK_BYTES) * BLOCK_BYTES;
      at + BLOCK_BYTES <= end;
      at += BLOCK_BYTES
    ) {
      const block = page.subarray(at, at + BLOCK_BYTES);
      this.#blocks.set(hashOf(block), {
        name,
        revision,
        crc: crc32(block),
        before: u32(page, at - EDGE_BYTES),
        after: u32(page, at + BLOCK_BYTES),
      });
    }
  }

  /**
   * The values of which exactly one whole block occurs in an entry. Values that are merely alike
   * do not begin and cease to be so at the edges of a block.
   */
  withForeignBlock(runs: readonly Run[]): Map<string, number> {
    const found = new Map<string, number>();
    if (this.#blocks.size === 0) return found;
    const filter = new Uint8Array(2 ** FILTER_BITS);
    for (const hash of this.#blocks.keys()) filter[hash >>> (32 - FILTER_BITS)] = 1;
    const leavingFactor = hashOf(new Uint8Array(BLOCK_BYTES + 1).fill(1, 0, 1));
    const search = (data: Uint8Array): void => {
      let hash = hashOf(data.subarray(0, BLOCK_BYTES));
      for (let at = 0, end = BLOCK_BYTES; end < data.length; at++, end++) {
        const block =
          filter[hash >>> (32 - FILTER_BITS)] === 1 ? this.#blocks.get(hash) : undefined;
        const isApart =
          block !== undefined &&
          block.before !== u32(data, at - EDGE_BYTES) &&
          block.after !== u32(data, end);
        if (
          isApart &&
          found.get(block.name) !== block.revision &&
          block.crc === crc32(data.subarray(at, end))
        )
          found.set(block.name, block.revision);
        hash = (Math.imul(hash, FACTOR) + data[end]! - Math.imul(data[at]!, leavingFactor)) | 0;
      }
    };
    for (const run of runs) {
      for (let index = run.first; index <= run.last; index++) {
        if (run.bytesIn(index, index) > BLOCK_BYTES) search(run.entry(index).data);
      }
    }
    return found;
  }
}
