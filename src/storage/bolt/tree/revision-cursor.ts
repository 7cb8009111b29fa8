import { DiskWait } from "../../../platform/disk-reads.ts";
import { type ByteSpan, newSpan } from "../../../base/span.ts";
import type { ChangeCursor, ValueDigest } from "../../backend/backend.ts";
import type { PageSource } from "../pages/page.ts";
import { readRevisionKey, REVISION_BYTES, writeRevisionKey } from "../pages/revision-key.ts";
import type { LeafOutline } from "../values/leaf-outlines.ts";
import type { TreeCursor } from "./tree-cursor.ts";

/** Walks the `key` bucket in revision order. */
export class RevisionCursor implements ChangeCursor {
  main = 0;
  sub = 0;
  isTombstone = false;
  readonly key: ByteSpan;
  readonly value: ByteSpan;
  readonly #tree: TreeCursor;
  readonly #pages: PageSource;
  readonly #wanted = newSpan(new Uint8Array(REVISION_BYTES));
  /** True if `next` has moved, and has then given up the read of the value. */
  #owesValue = false;

  constructor(tree: TreeCursor, pages: PageSource) {
    this.#tree = tree;
    this.#pages = pages;
    this.key = tree.key;
    this.value = tree.value;
  }

  seek(main: number, sub: number): void {
    writeRevisionKey(this.#wanted.bytes, main, sub);
    this.#owesValue = false;
    this.#tree.seek(this.#wanted);
  }

  next(): boolean {
    if (!this.#owesValue && !this.advance()) return false;
    this.#owesValue = true;
    this.loadValue();
    this.#owesValue = false;
    return true;
  }

  skipDamage(): ValueDigest | "leaf" | null {
    if (!this.#owesValue) return this.#tree.skipDamagedLeaf() ? "leaf" : null;
    this.#owesValue = false;
    return this.digest();
  }

  /** The page of the current leaf. */
  get page(): number {
    return this.#tree.page;
  }

  get longLeafPage(): number | null {
    return this.#outline()?.page ?? null;
  }

  /** Like `next`, but `value` is valid only after `loadValue`. */
  advance(): boolean {
    if (!this.#tree.next()) return false;
    const id = this.#tree.isBucket ? null : readRevisionKey(this.#tree.key);
    if (id === null) throw this.#pages.damaged(this.#tree.page, "a key that is no revision");
    this.main = id.main;
    this.sub = id.sub;
    this.isTombstone = id.isTombstone;
    return true;
  }

  /** Sets `value`. It may be called again for the same change. @throws DiskWait */
  loadValue(): void {
    const outline = this.#outline();
    if (outline === null) return;
    try {
      this.#pages.longLeaves!.read(outline, this.#tree.index, this.value);
    } catch (error) {
      if (error instanceof DiskWait) this.#tree.fetchValuesAhead();
      throw error;
    }
  }

  /** The digest of the current value; null if it is not known without reading the value. */
  digest(): ValueDigest | null {
    const outline = this.#outline();
    if (outline === null) return null;
    const { index } = this.#tree;
    return { bytes: outline.valueBytes(index), crc32c: outline.crc32c(index) };
  }

  /** About how many bytes have to be copied if the current change is deleted from its leaf. */
  get rewrittenBytes(): number {
    const outline = this.#outline();
    if (outline === null) return this.key.bytes.length;
    return outline.count === 1 ? 0 : outline.sizeBytes / outline.count;
  }

  #outline(): LeafOutline | null {
    if (!this.#tree.hasOverflow) return null;
    return this.#pages.longLeaves?.outline(this.#tree.page) ?? null;
  }
}
