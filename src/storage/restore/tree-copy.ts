import { assert } from "../../base/assert.ts";
import { copyOfSpan } from "../../base/span.ts";
import type { Disk, FileId } from "../../platform/disk.ts";
import { rootOfBucket, TreeCursor, type TreeRoot } from "../bolt/tree/tree-cursor.ts";
import {
  BUCKET_HEADER_BYTES,
  ElementFlag,
  META_PAGES,
  writeU32,
  writeU64,
} from "../bolt/pages/format.ts";
import {
  BranchBuilder,
  joinsLeaf,
  LeafBuilder,
  type LeafPair,
  type PageAllocator,
} from "../bolt/pages/page-builder.ts";
import type { PageSource } from "../bolt/pages/page.ts";

/** Pages are gathered in memory up to this size, and written at once. */
const PIECE_BYTES = 1024 * 1024;

/** Allocates and writes pages sequentially, starting after the two meta pages. */
export class PageOutput implements PageAllocator {
  readonly pageBytes: number;
  readonly #disk: Disk;
  readonly #file: FileId;
  /** The next page id to allocate. */
  #end = META_PAGES;
  /** First page in `#piece`. */
  #from = META_PAGES;
  #piece = new Uint8Array(PIECE_BYTES);
  #used = 0;

  constructor(disk: Disk, file: FileId, pageBytes: number) {
    this.#disk = disk;
    this.#file = file;
    this.pageBytes = pageBytes;
  }

  /** The number of pages so far, the meta pages included. */
  get endPage(): number {
    return this.#end;
  }

  /** Returns an empty page of at least `bytes`. Fill it before the next call. */
  newPage(bytes: number): { readonly id: number; readonly page: Uint8Array } {
    const count = Math.ceil(bytes / this.pageBytes);
    const length = count * this.pageBytes;
    if (this.#used + length > this.#piece.length) this.flush();
    // A value larger than a piece gets a piece of its own.
    if (length > this.#piece.length) this.#piece = new Uint8Array(length);
    const id = this.#end;
    const page = this.#piece.subarray(this.#used, this.#used + length);
    page.fill(0);
    writeU64(page, 0, id);
    writeU32(page, 12, count - 1);
    this.#end += count;
    this.#used += length;
    return { id, page };
  }

  /** Writes what is still in memory. @throws DiskError. */
  flush(): void {
    if (this.#used > 0) {
      const bytes = this.#piece.subarray(0, this.#used);
      this.#disk.writeSync(this.#file, bytes, this.#from * this.pageBytes);
    }
    this.#from = this.#end;
    this.#used = 0;
    if (this.#piece.length > PIECE_BYTES) this.#piece = new Uint8Array(PIECE_BYTES);
  }
}

/**
 * Copies the tree at `root` and its nested buckets into consecutive pages, and returns the new root
 * page. Inline buckets stay inline.
 * @throws BoltError if a page is corrupt; DiskError.
 */
export function copyTree(source: PageSource, root: TreeRoot, to: PageOutput): number {
  const tree = new TreeCursor(source, root);
  const copy = new TreeCopy(to);
  tree.rewind();
  while (tree.next()) {
    const { key, value } = tree;
    if (!tree.isBucket) {
      copy.add(key.bytes, pairAt(key.start, key.end, value.end, ElementFlag.pair));
      continue;
    }
    const inner = rootOfBucket(value);
    if ("bytes" in inner) {
      copy.add(key.bytes, pairAt(key.start, key.end, value.end, ElementFlag.bucket));
      continue;
    }
    const keyBytes = key.end - key.start;
    const pair = new Uint8Array(keyBytes + BUCKET_HEADER_BYTES);
    pair.set(copyOfSpan(key));
    // Preserve the bucket's sequence number, which follows the root page id.
    pair.set(value.bytes.subarray(value.start, value.start + BUCKET_HEADER_BYTES), keyBytes);
    writeU64(pair, keyBytes, copyTree(source, inner, to));
    copy.add(pair, pairAt(0, keyBytes, pair.length, ElementFlag.bucket));
  }
  return copy.finish();
}

function pairAt(keyStart: number, keyEnd: number, end: number, flags: number): LeafPair {
  return { keyStart, keyEnd, end, flags };
}

/** Builds one tree from its pairs in key order. Their bytes must not change afterwards. */
export class TreeCopy {
  readonly #to: PageAllocator;
  readonly #leaf = new LeafBuilder();
  /** Branches by height, from 1 on; the children of the one at height 1 are leaves. */
  readonly #branches: BranchBuilder[] = [];

  constructor(to: PageAllocator) {
    this.#to = to;
  }

  add(bytes: Uint8Array, pair: LeafPair): void {
    const size = LeafBuilder.elementBytes(pair.end - pair.keyStart);
    if (!joinsLeaf(this.#leaf, size, this.#to.pageBytes)) this.#flush(0);
    this.#leaf.add(bytes, pair);
  }

  /** Returns the root page. */
  finish(): number {
    if (this.#branches.length === 0) return this.#leaf.finish(this.#to);
    this.#flush(0);
    for (let height = 1; ; height++) {
      const branch = this.#branches[height];
      assert(branch !== undefined && branch.count > 0, "a tree without a root");
      if (height + 1 === this.#branches.length && branch.count === 1) return branch.pop().child;
      this.#flush(height);
    }
  }

  #flush(height: number): void {
    const builder = height === 0 ? this.#leaf : this.#branches[height]!;
    if (builder.count === 0) return;
    const key = builder.firstKey();
    const bytes = copyOfSpan(key);
    const child = builder.finish(this.#to);
    const branch = (this.#branches[height + 1] ??= new BranchBuilder());
    const next = { bytes, start: 0, end: bytes.length, child };
    if (branch.mustSplit(next, this.#to.pageBytes)) {
      const last = branch.pop();
      this.#flush(height + 1);
      branch.add(last);
    }
    branch.add(next);
  }
}
