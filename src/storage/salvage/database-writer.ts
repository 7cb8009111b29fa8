import { compareBytes } from "../../base/text.ts";
import type { Disk, FileId } from "../../platform/disk.ts";
import {
  BUCKET_HEADER_BYTES,
  ElementFlag,
  META_PAGES,
  NO_PAGE,
  writeU64,
} from "../bolt/pages/format.ts";
import { writeMeta } from "../bolt/pages/meta.ts";
import { KEY_BUCKET } from "../bolt/pages/revision-key.ts";
import { PageOutput, TreeCopy } from "../restore/tree-copy.ts";
import type { Pair } from "./leaves.ts";

function add(tree: TreeCopy, { key, value, isBucket }: Pair): void {
  const bytes = Buffer.concat([key, value]);
  const flags = isBucket ? ElementFlag.bucket : ElementFlag.pair;
  tree.add(bytes, { keyStart: 0, keyEnd: key.length, end: bytes.length, flags });
}

function bucketPair(name: string, rootPage: number): Pair {
  const value = new Uint8Array(BUCKET_HEADER_BYTES);
  writeU64(value, 0, rootPage);
  return { key: Buffer.from(name), value, isBucket: true };
}

/** Writes a new database into an empty file, in one pass. Its methods may throw DiskError. */
export class DatabaseWriter {
  readonly #disk: Disk;
  readonly #file: FileId;
  readonly #output: PageOutput;
  readonly #changes: TreeCopy;

  constructor(disk: Disk, file: FileId, pageBytes: number) {
    this.#disk = disk;
    this.#file = file;
    this.#output = new PageOutput(disk, file, pageBytes);
    this.#changes = new TreeCopy(this.#output);
  }

  /** The number of pages so far. */
  get endPage(): number {
    return this.#output.endPage;
  }

  /** Adds the next pair of the `key` bucket. */
  addChange(change: Pair): void {
    add(this.#changes, change);
  }

  /** Writes the other buckets, each with its pairs in key order, and then the meta pages. */
  finish(buckets: readonly (readonly [string, readonly Pair[]])[]): void {
    const list = [bucketPair(KEY_BUCKET, this.#changes.finish())];
    for (const [name, pairs] of buckets) list.push(bucketPair(name, this.#writeTree(pairs)));
    const rootPage = this.#writeTree(list.sort((a, b) => compareBytes(a.key, b.key)));
    this.#output.flush();
    const { pageBytes, endPage } = this.#output;
    for (let id = 0; id < META_PAGES; id++) {
      const page = new Uint8Array(pageBytes);
      writeMeta(page, id, { pageBytes, rootPage, freeListPage: NO_PAGE, endPage, txid: id });
      this.#disk.writeSync(this.#file, page, id * pageBytes);
    }
  }

  /** Returns the root page. */
  #writeTree(pairs: readonly Pair[]): number {
    const tree = new TreeCopy(this.#output);
    for (const pair of pairs) add(tree, pair);
    return tree.finish();
  }
}
