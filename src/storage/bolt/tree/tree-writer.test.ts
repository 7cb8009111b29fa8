import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../base/prng.ts";
import { copyOfSpan } from "../../../base/span.ts";
import { sized } from "../../../base/testing/tier.ts";
import {
  branchChild,
  ElementFlag,
  elementAt,
  META_PAGES,
  pageCount,
  PageFlag,
  pageFlags,
  writeU32,
  writeU64,
} from "../pages/format.ts";
import { LeafBuilder, type TreePages } from "../pages/page-builder.ts";
import { pageProblem, type PageSource } from "../pages/page.ts";
import { TreeCursor } from "./tree-cursor.ts";
import { writeTree } from "./tree-writer.ts";

const SEED = 28;
const KEYS = 400;

/** Pages so small that some hundred keys make a tree of many levels. */
class SmallPages implements TreePages {
  readonly pageBytes = 256;
  readonly used = new Map<number, Uint8Array>();
  #end = META_PAGES;

  newPage(bytes: number) {
    const count = Math.ceil(bytes / this.pageBytes);
    const id = this.#end;
    const page = new Uint8Array(count * this.pageBytes);
    writeU64(page, 0, id);
    writeU32(page, 12, count - 1);
    this.#end += count;
    this.used.set(id, page);
    return { id, page };
  }

  page(id: number): Uint8Array {
    const page = this.used.get(id) ?? assert.fail(`page ${id} is free`);
    assert.equal(pageProblem(page, 0, page.length, { id, endPage: this.#end }), null);
    return page;
  }

  free(id: number): void {
    assert.ok(this.used.delete(id), `page ${id} is freed twice`);
  }

  /** The depths of the leaves below page `id`, which is counted in `seen` with all below it. */
  depths(id: number, seen: number[]): number[] {
    const page = this.page(id);
    seen.push(id);
    if (pageFlags(page, 0) === PageFlag.leaf) return [0];
    assert.ok(pageCount(page, 0) >= 2, `branch ${id} has one child`);
    return Array.from({ length: pageCount(page, 0) }, (_, at) => {
      return this.depths(branchChild(page, elementAt(0, at)), seen).map((depth) => depth + 1);
    }).flat();
  }
}

/** Writes `keys`, which ascend, into the tree at `root`; deletes those that are not `live`. */
function write(pages: TreePages, root: number, keys: string[], live: Set<string>): number {
  const read: Parameters<typeof writeTree>[2]["read"] = (place, into) => {
    const bytes = Buffer.from(keys[place]!);
    const pair = { keyStart: 0, keyEnd: bytes.length, end: bytes.length, flags: ElementFlag.pair };
    Object.assign(into, pair, { bytes, isDelete: !live.has(keys[place]!) });
  };
  return writeTree(pages, { page: root }, { count: keys.length, read }, false);
}

for (const keyBytesMax of sized({ quick: [40], full: [4, 40, 300] })) {
  test(`no branch has one child, keys of up to ${keyBytesMax} bytes (seed ${SEED})`, () => {
    const prng = new Prng(SEED);
    const all = Array.from({ length: KEYS }, (_, n) => {
      return String(n).padStart(3, "0").padEnd(prng.below(keyBytesMax), "x");
    });
    const pages = new SmallPages();
    const live = new Set<string>();
    let root = new LeafBuilder().finish(pages);
    for (let commit = 0; commit < 600; commit++) {
      const changed = new Set<string>();
      for (let runs = 1 + prng.below(3); runs > 0; runs--) {
        const from = prng.below(KEYS);
        const isPut = prng.below(2) === 0;
        for (const key of all.slice(from, from + 1 + prng.below(2 ** prng.below(9)))) {
          changed.add(key);
          if (isPut) live.add(key);
          else live.delete(key);
        }
      }
      root = write(pages, root, [...changed].toSorted(), live);
      const seen: number[] = [];
      assert.equal(new Set(pages.depths(root, seen)).size, 1, "leaves at different depths");
      assert.equal(seen.length, pages.used.size, "pages were lost");
      const found: string[] = [];
      const cursor = new TreeCursor(pages as unknown as PageSource, { page: root });
      for (cursor.rewind(); cursor.next();)
        found.push(String.fromCharCode(...copyOfSpan(cursor.key)));
      assert.deepEqual(found, [...live].toSorted(), `commit ${commit}`);
    }
  });
}
