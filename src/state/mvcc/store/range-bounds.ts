import { copyBytes } from "../../../base/byte-writer.ts";
import type { ByteSpan } from "../../../base/span.ts";
import { compareSpans, newSpan } from "../../../base/span.ts";
import type { KeyIndex } from "../index/key-index.ts";
import type { TreePlace } from "../index/ordered-keys.ts";
import { rangeKind } from "../types.ts";
import type { KeyRange } from "../types.ts";

/** Spare capacity of the key buffer, in case the next key is slightly longer. */
const SPARE_KEY_BYTES = 32;
const NO_BYTES = new Uint8Array(0);

/**
 * A key range and its positions in the tree, which are valid until the tree's version changes. The
 * keys are borrowed: each can be a megabyte long, and one call can have several cursors.
 */
export class RangeBounds {
  /** True when the range has one key at most. */
  isSingle = false;
  /** True if the range cannot contain any key. */
  isEmpty = true;
  /** The key at which iteration starts or resumes. */
  readonly from: ByteSpan = newSpan();
  /** The end as the request has it. */
  readonly end: ByteSpan = newSpan();
  /** Buffer for the resume key. */
  #ownBytes = NO_BYTES;
  #isBounded = false;
  /** The position of the first key after the range. */
  readonly endPlace: TreePlace = { leaf: 0, at: 0 };
  #version = -1;

  /** The bytes of `range` must stay as they are while these bounds are used. */
  set(range: KeyRange): void {
    const kind = rangeKind(range);
    this.isSingle = kind === "single";
    this.#isBounded = kind === "bounded";
    this.#version = -1;
    borrow(range.key, this.from);
    borrow(range.end, this.end);
    this.isEmpty = this.#isBounded && compareSpans(this.from, this.end) >= 0;
  }

  /** Makes the range begin right after `key`. */
  resumeAfter(key: ByteSpan): void {
    this.#beginAtCopy(key, 1);
    this.#version = -1;
    if (this.#isBounded && compareSpans(this.from, this.end) >= 0) this.isEmpty = true;
  }

  /** Saves the key to resume at if the tree changes. The current positions stay valid. */
  resumeAt(key: ByteSpan): void {
    this.#beginAtCopy(key, 0);
  }

  /** True when the places found before are still valid. */
  isCurrent(index: KeyIndex): boolean {
    return this.#version === index.tree.version;
  }

  /** Finds both ends in the tree. */
  locate(index: KeyIndex, place: TreePlace): void {
    this.#version = index.tree.version;
    index.tree.seek(this.from, place);
    this.endPlace.leaf = 0;
    this.endPlace.at = 0;
    if (this.#isBounded) index.tree.seek(this.end, this.endPlace);
  }

  /** Makes `from` a copy of `key` with `zeros` zero bytes after it. */
  #beginAtCopy(key: ByteSpan, zeros: number): void {
    const keyBytes = key.end - key.start;
    const length = keyBytes + zeros;
    if (this.#ownBytes.length < length) this.#ownBytes = new Uint8Array(length + SPARE_KEY_BYTES);
    copyBytes(key.bytes, key.start, key.end, this.#ownBytes, 0);
    if (zeros > 0) this.#ownBytes.fill(0, keyBytes, length);
    this.from.bytes = this.#ownBytes;
    this.from.start = 0;
    this.from.end = length;
  }
}

/** Points `to` at the same bytes as `span`. */
function borrow(span: ByteSpan, to: ByteSpan): void {
  to.bytes = span.bytes;
  to.start = span.start;
  to.end = span.end;
}
