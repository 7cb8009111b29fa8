import { copyBytes } from "../../../base/byte-writer.ts";
import type { ByteSpan } from "../../../base/span.ts";
import { compareSpans, newSpan } from "../../../base/span.ts";
import type { KeyIndex } from "../index/key-index.ts";
import type { TreePlace } from "../index/ordered-keys.ts";
import { rangeKind } from "../types.ts";
import type { KeyRange } from "../types.ts";

/** Room beyond a key that is copied, as the next one may be a little longer. */
const SPARE_KEY_BYTES = 32;
const NO_BYTES = new Uint8Array(0);

/**
 * A range, and where its ends are in the tree: places that hold as long as the tree's version does.
 * The ends are borrowed: each may have a megabyte, and one call may have several cursors.
 */
export class RangeBounds {
  /** True when the range has one key at most. */
  isSingle = false;
  /** No key is in it, whatever the store has. */
  isEmpty = true;
  /** Where the range begins, or goes on. */
  readonly from: ByteSpan = newSpan();
  readonly #end: ByteSpan = newSpan();
  /** Has the key at which the range goes on. */
  #ownBytes = NO_BYTES;
  #isBounded = false;
  /** The place of the first key behind the range. */
  readonly endPlace: TreePlace = { leaf: 0, at: 0 };
  #version = -1;

  /** The bytes of `range` must stay as they are while these bounds are used. */
  set(range: KeyRange): void {
    const kind = rangeKind(range);
    this.isSingle = kind === "single";
    this.#isBounded = kind === "bounded";
    this.#version = -1;
    borrow(range.key, this.from);
    borrow(range.end, this.#end);
    this.isEmpty = this.#isBounded && compareSpans(this.from, this.#end) >= 0;
  }

  /** Makes the range begin right after `key`. */
  goOnAfter(key: ByteSpan): void {
    this.#beginAtCopy(key, 1);
    this.#version = -1;
    if (this.#isBounded && compareSpans(this.from, this.#end) >= 0) this.isEmpty = true;
  }

  /** Remembers the key at which to go on if the tree changes; the places found stay valid. */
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
    if (this.#isBounded) index.tree.seek(this.#end, this.endPlace);
  }

  /** Makes `from` a copy of `key` with `zeros` zero bytes behind it. */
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

/** Makes `to` name the bytes that `span` names. */
function borrow(span: ByteSpan, to: ByteSpan): void {
  to.bytes = span.bytes;
  to.start = span.start;
  to.end = span.end;
}
