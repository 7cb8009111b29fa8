import { copyOf, copyOfSpan, newSpan } from "../../../base/span.ts";
import type { ByteSpan } from "../../../base/span.ts";
import type {
  BucketCursor,
  ChangeCursor,
  PlainBucket,
  ValueDigest,
} from "../../backend/backend.ts";
import { copySpan } from "./bucket-trees.ts";
import type { BucketTrees, FoundChange } from "./bucket-trees.ts";
import type { ChangeOverlay } from "./change-overlay.ts";
import { compareAt } from "../pages/format.ts";
import type { PlainOverlay } from "./plain-overlay.ts";
import type { RevisionCursor } from "./revision-cursor.ts";
import type { TreeChange } from "./tree-writer.ts";

/** What cursors see of a backend: the trees, and the open batch over them. */
export interface BatchView {
  /** The trees; replaced, and `generation` raised, when the batch is merged into them. */
  readonly stored: BucketTrees;
  readonly generation: number;
  readonly appended: ChangeOverlay;
  overlay(bucket: PlainBucket): PlainOverlay;
}

const NO_BYTES = new Uint8Array(0);

/**
 * Walks one plain bucket together with the changes of the open batch. Each step searches by key.
 */
export class MergedBucketCursor implements BucketCursor {
  readonly key: ByteSpan = newSpan();
  readonly value: ByteSpan = newSpan();
  readonly #view: BatchView;
  readonly #bucket: PlainBucket;
  /** The lower bound of the next key; exclusive if `#isAbove`. */
  #from: Uint8Array = NO_BYTES;
  #isAbove = false;

  constructor(view: BatchView, bucket: PlainBucket) {
    this.#view = view;
    this.#bucket = bucket;
  }

  seek(key: Uint8Array): void {
    this.#from = copyOf(key);
    this.#isAbove = false;
  }

  next(): boolean {
    const overlay = this.#view.overlay(this.#bucket);
    const change = newChange();
    for (;;) {
      const stored = this.#nextStored();
      const index = overlay.seek(this.#from, this.#isAbove);
      if (index >= 0) overlay.read(index, change);
      else if (stored === null) return false;
      const order = index < 0 ? -1 : stored === null ? 1 : compareKeys(stored, change);
      if (order < 0) {
        copySpan(stored!.key, this.key);
        copySpan(stored!.value, this.value);
      } else {
        name(this.key, change.bytes, change.keyStart, change.keyEnd);
        name(this.value, change.bytes, change.keyEnd, change.end);
      }
      this.#from = copyOfSpan(this.key);
      this.#isAbove = true;
      if (order < 0 || !change.isDelete) return true;
    }
  }

  #nextStored(): BucketCursor | null {
    const cursor = this.#view.stored.cursor(this.#bucket);
    cursor.seek(this.#from);
    if (!cursor.next()) return null;
    const { bytes, start, end } = cursor.key;
    const isAt = compareAt(bytes, start, end - start, newSpan(this.#from)) === 0;
    if (this.#isAbove && isAt && !cursor.next()) return null;
    return cursor;
  }
}

/**
 * Walks the `key` bucket together with the open batch, whose appended changes are above all in the
 * tree.
 */
export class MergedChangeCursor implements ChangeCursor {
  main = -1;
  sub = 0;
  isTombstone = false;
  readonly value: ByteSpan = newSpan();
  unread: ValueDigest | null = null;
  readonly #view: BatchView;
  #stored: RevisionCursor | null = null;
  #generation = -1;
  /** True while `#stored` stands at the current change, and if `next` must yield that again. */
  #isAtStored = false;
  #repeats = false;
  /** The next change has this revision or a higher one. */
  readonly #from = { main: 0, sub: 0 };

  constructor(view: BatchView) {
    this.#view = view;
  }

  seek(main: number, sub: number): void {
    this.#from.main = main;
    this.#from.sub = sub;
    // Watchers read one change too far, and then come back to it.
    this.#repeats = this.#isAtStored && main === this.main && sub === this.sub;
    this.#isAtStored = this.#repeats;
    if (!this.#repeats) this.#stored = null;
  }

  next(unreadBytesMin?: number): boolean {
    const { appended } = this.#view;
    this.#isAtStored = false;
    this.unread = null;
    const stored = this.#storedCursor();
    while (this.#repeats || stored.advance()) {
      this.#repeats = false;
      if (appended.isRemoved(stored.main, stored.sub)) continue;
      this.#readValue(stored, unreadBytesMin);
      this.main = stored.main;
      this.sub = stored.sub;
      this.isTombstone = stored.isTombstone;
      copySpan(stored.value, this.value);
      this.#isAtStored = true;
      return this.#moved();
    }
    // The cursor over the tree stays at its end until the trees change.
    const index = appended.seek(this.#from.main, this.#from.sub);
    if (index < 0) return false;
    appended.readAt(index, this, this.value);
    return this.#moved();
  }

  pause(): void {
    this.#stored = null;
    this.#isAtStored = false;
    this.value.bytes = NO_BYTES;
  }

  get longLeafPage(): number | null {
    const isCurrent = this.#isAtStored && this.#view.generation === this.#generation;
    return isCurrent ? this.#stored!.longLeafPage : null;
  }

  /** The change (main, sub), if the cursor stands at it in the present trees of `view`. */
  storedAt(view: BatchView, main: number, sub: number): FoundChange | null {
    const isCurrent =
      this.#isAtStored && view === this.#view && view.generation === this.#generation;
    if (!isCurrent || main !== this.main || sub !== this.sub) return null;
    const { isTombstone, page, rewrittenBytes, longLeafPage } = this.#stored!;
    return {
      isTombstone,
      page,
      leafBytes: rewrittenBytes,
      isShare: longLeafPage !== null,
    };
  }

  #readValue(stored: RevisionCursor, unreadBytesMin: number | undefined): void {
    if (unreadBytesMin !== undefined) {
      const digest = stored.digest();
      this.unread = digest !== null && digest.bytes >= unreadBytesMin ? digest : null;
      if (this.unread !== null) return;
    }
    // If the read gives up, the next call must come back to this change.
    this.#repeats = true;
    stored.loadValue();
    this.#repeats = false;
  }

  #moved(): true {
    this.#from.main = this.main;
    this.#from.sub = this.sub + 1;
    return true;
  }

  #storedCursor(): RevisionCursor {
    const { generation, stored } = this.#view;
    if (this.#stored !== null && this.#generation === generation) return this.#stored;
    this.#repeats = false;
    const cursor = stored.changes();
    cursor.seek(this.#from.main, this.#from.sub);
    this.#generation = generation;
    this.#stored = cursor;
    return cursor;
  }
}

function newChange(): TreeChange {
  return { bytes: NO_BYTES, keyStart: 0, keyEnd: 0, end: 0, flags: 0, isDelete: false };
}

function compareKeys(stored: BucketCursor, change: TreeChange): number {
  const key = newSpan(change.bytes);
  key.start = change.keyStart;
  key.end = change.keyEnd;
  const { bytes, start, end } = stored.key;
  return compareAt(bytes, start, end - start, key);
}

function name(span: ByteSpan, bytes: Uint8Array, start: number, end: number): void {
  span.bytes = bytes;
  span.start = start;
  span.end = end;
}
