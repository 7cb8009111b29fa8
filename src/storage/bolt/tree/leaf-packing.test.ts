import assert from "node:assert/strict";
import { test } from "node:test";
import {
  ELEMENT_BYTES,
  elementAt,
  leafValueBytes,
  PAGE_HEADER_BYTES,
  pageCount,
  PageFlag,
  pageFlags,
  writeU32,
} from "../pages/format.ts";
import { LeafBuilder, type TreePages } from "../pages/page-builder.ts";
import { writeTree } from "./tree-writer.ts";

const PAGE_BYTES = 4096;

/** An append-only tree with keys of one byte, which counts the pages of its leaves. */
class CountedTree implements TreePages {
  readonly pageBytes = PAGE_BYTES;
  readonly #pages = new Map<number, Uint8Array>();
  /** The pages that the last change has read and written. */
  read: Uint8Array[] = [];
  written: Uint8Array[] = [];
  #nextId = 2;
  #nextKey = 0;
  #root = new LeafBuilder().finish(this);

  get usedPages(): number {
    return leafPages([...this.#pages.values()]);
  }

  newPage(bytes: number) {
    const count = Math.ceil(bytes / PAGE_BYTES);
    const page = new Uint8Array(count * PAGE_BYTES);
    writeU32(page, 12, count - 1);
    this.#pages.set(this.#nextId, page);
    this.written.push(page);
    return { id: this.#nextId++, page };
  }

  page(id: number): Uint8Array {
    const page = this.#pages.get(id)!;
    this.read.push(page);
    return page;
  }

  /** Describes lone long leaves, as the outlines of a file do. */
  readonly longLeaves = {
    outline: (id: number) => {
      const page = this.#pages.get(id)!;
      if (page.length === PAGE_BYTES || pageCount(page, 0) > 1) return null;
      const sizeBytes = elementAt(0, 1) + 1 + leafValueBytes(page, elementAt(0, 0));
      return { count: 1, pages: leafPages([page]), sizeBytes };
    },
  } as unknown as TreePages["longLeaves"];

  free(id: number): void {
    assert.ok(this.#pages.delete(id));
  }

  append(count: number, pairBytes: number): this {
    const pairs = Array.from({ length: count }, () => Buffer.alloc(pairBytes, this.#nextKey++));
    return this.#write(pairs, false);
  }

  delete(...keys: number[]): this {
    const pairs = keys.map((key) => Uint8Array.of(key));
    return this.#write(pairs, true);
  }

  #write(pairs: Uint8Array[], isDelete: boolean): this {
    this.read = [];
    this.written = [];
    const read = (index: number, into: object): void => {
      const bytes = pairs[index]!;
      Object.assign(into, { bytes, keyStart: 0, keyEnd: 1, end: bytes.length, isDelete });
    };
    const changes = { count: pairs.length, deletesOnlyStored: true, read };
    this.#root = writeTree(this, { page: this.#root }, changes, true);
    return this;
  }
}

function leafPages(pages: readonly Uint8Array[]): number {
  const leaves = pages.filter((page) => pageFlags(page, 0) === PageFlag.leaf);
  return leaves.reduce((sum, { length }) => sum + length / PAGE_BYTES, 0);
}

test("values take little more space than bbolt's leaves of two, however they are appended", () => {
  for (let bytes = 1000; bytes < 90_000; bytes += bytes < 10_000 ? 100 : 1900) {
    const inPairs = 3 * Math.ceil((PAGE_HEADER_BYTES + 2 * (ELEMENT_BYTES + bytes)) / PAGE_BYTES);
    const { usedPages } = new CountedTree().append(6, bytes);
    assert.ok(usedPages <= 1.04 * inPairs, `${bytes} bytes: ${usedPages} against ${inPairs}`);
    const oneByOne = new CountedTree();
    for (let count = 0; count < 6; count++) oneByOne.append(1, bytes);
    assert.equal(oneByOne.usedPages, usedPages, `${bytes} bytes, one by one`);
  }
});

test("an append rewrites the last leaf only to save a page, and not again and again", () => {
  assert.equal(leafPages(new CountedTree().append(3, 20_000).append(1, 20_000).written), 5);
  assert.equal(leafPages(new CountedTree().append(3, 21_000).append(1, 21_000).written), 11);
  assert.equal(leafPages(new CountedTree().append(4, 21_000).append(1, 21_000).written), 6);
  const tree = new CountedTree().append(3, 21_000);
  const written = Array.from({ length: 4 }, () => leafPages(tree.append(1, 100).written));
  assert.deepEqual(written, [6, 6, 1, 1]);
});

test("a value above 64 KiB is not read or rewritten, for itself or for a neighbour", () => {
  const tree = new CountedTree().append(2, 100).append(3, 66_000);
  tree.delete(3);
  assert.equal(leafPages(tree.read), 0, "its deletion reads no leaf");
  assert.equal(leafPages(tree.written), 0, "its deletion writes no leaf");
  tree.delete(0);
  assert.equal(leafPages(tree.read), 1, "a deletion before it reads one small leaf");
  tree.append(1, 100);
  assert.equal(leafPages(tree.read), 0, "an append after it reads no leaf");
  assert.equal(leafPages(tree.written), 1);
});

test("what a deletion leaves joins the next leaf if that saves a page, and no further leaf", () => {
  assert.equal(new CountedTree().append(6, 1400).delete(2).delete(0).usedPages, 2);
  assert.equal(leafPages(new CountedTree().append(20, 8200).delete(0).written), 7);
});

test("what a deletion leaves joins the previous leaf if it does not fit into the next one", () => {
  // Three values fill a page. The deletions leave two, one and three values in the three leaves.
  const tree = new CountedTree().append(9, 1100).delete(0).delete(3).delete(4);
  assert.equal(tree.usedPages, 2);
  assert.equal(leafPages(tree.written), 1, "only the merged leaf is written");
});

test("the previous leaf is not rewritten unless that saves a page", () => {
  const tree = new CountedTree().append(9, 1100).delete(0).delete(3);
  assert.equal(tree.usedPages, 3);
  assert.equal(leafPages(tree.written), 1);
});

test("an append does not read the leaf before the last one", () => {
  const tree = new CountedTree().append(4, 1100).append(1, 1100);
  assert.equal(leafPages([...new Set(tree.read)]), 1);
});

test("a deletion that leaves its leaf nearly full reads no sibling", () => {
  const tree = new CountedTree().append(120, 100).delete(50);
  // It reads its own leaf, and the last leaf to learn the height of the tree.
  assert.equal(leafPages([...new Set(tree.read)]), 2);
});

test("a change does not read back a leaf that it has just filled", () => {
  const tree = new CountedTree().append(9, 1100).delete(0, 3);
  const readBack = tree.read.filter((page) => tree.written.includes(page));
  assert.equal(leafPages(readBack), 0);
});
