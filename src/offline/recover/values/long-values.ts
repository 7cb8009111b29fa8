import { REVISION_BYTES } from "../../../storage/bolt/pages/revision-key.ts";
import { byRevision, type SalvagedChange } from "../../../storage/salvage/leaves.ts";
import type { Copy } from "../../../storage/salvage/merge.ts";

/** The unit in which a file system writes, and in which a disk loses writes. */
export const BLOCK_BYTES = 4096;
/** A length of leaves is common if more than this share of the long leaves has it. */
const COMMON_SHARE = 0.01;
/** Kubernetes ends each object with this tag and a zero. */
const LAST_TAG = 0x22;

/**
 * Tells which values could include a block from another time, although their leaf decodes. A block
 * with the key of a change cannot. The last block of a leaf can only if an earlier leaf ended at
 * the same byte, because zeros follow.
 */
export class LongValues {
  /** How many long leaves end at each offset of a block. */
  readonly #ends = new Uint32Array(BLOCK_BYTES);
  #leaves = 0;

  /** Call it with the last change of each leaf. */
  noteLeaf({ value }: SalvagedChange): void {
    const end = value.byteOffset + value.length;
    if (end <= BLOCK_BYTES) return;
    this.#ends[end % BLOCK_BYTES]! += 1;
    this.#leaves += 1;
  }

  mayHideOldBlock(copy: Copy): boolean {
    const hasWholeBlock = bytesAfterFirstBlock(copy.change) > BLOCK_BYTES - REVISION_BYTES;
    return hasWholeBlock || this.mayHaveOldEnd(copy);
  }

  /** True if the value ends its leaf, in a block that could be the last one of another leaf. */
  mayHaveOldEnd({ change, leaf }: Copy): boolean {
    if (bytesAfterFirstBlock(change) <= 0 || byRevision(change, leaf.last) !== 0) return false;
    const { value } = change;
    const end = value.byteOffset + value.length;
    const endsEarly = value.at(-1) === 0 && value.at(-2) !== LAST_TAG;
    return endsEarly || this.#ends[end % BLOCK_BYTES]! > 1 + this.#leaves * COMMON_SHARE;
  }
}

function bytesAfterFirstBlock({ value }: SalvagedChange): number {
  return (value.byteOffset % BLOCK_BYTES) + value.length - BLOCK_BYTES;
}
