import { type ByteSpan, newSpan } from "../../../base/span.ts";
import { byteText } from "../../../base/text.ts";
import type {
  BackendReader,
  BucketCursor,
  ChangeBatch,
  PlainBucket,
} from "../../backend/backend.ts";
import { PLAIN_BUCKETS, putFound } from "../../backend/backend.ts";
import { BUCKET_HEADER_BYTES, writeU64 } from "../pages/format.ts";
import type { PageSource } from "../pages/page.ts";
import {
  readRevisionKey,
  KEY_BUCKET,
  REVISION_BYTES,
  writeRevisionKey,
} from "../pages/revision-key.ts";
import { PlainOverlay } from "./plain-overlay.ts";
import { RevisionCursor } from "./revision-cursor.ts";
import { RevisionBranches } from "./revision-branches.ts";
import { RevisionLookup } from "./revision-lookup.ts";
import { EMPTY_LEAF, rootOfBucket, TreeCursor } from "./tree-cursor.ts";
import type { TreeRoot } from "./tree-cursor.ts";

/** The buckets that every file gets. */
export const KNOWN_BUCKETS: readonly string[] = [...PLAIN_BUCKETS, KEY_BUCKET];
/** The tree of a bucket that is empty or does not exist. */
export const NO_TREE: TreeRoot = { bytes: EMPTY_LEAF, start: 0 };

/**
 * The buckets in the tree at page `root`, by name in order.
 * @throws BoltError when that tree holds anything but buckets, or a name is damaged.
 */
export function readBuckets(source: PageSource, root: number): Map<string, TreeRoot> {
  const found = new Map<string, TreeRoot>();
  const cursor = new TreeCursor(source, { page: root });
  cursor.rewind();
  while (cursor.next()) {
    if (!cursor.isBucket) throw source.damaged(cursor.page, "a pair among the buckets");
    const { bytes, start, end } = cursor.key;
    found.set(byteText(bytes.subarray(start, end)), rootOfBucket(cursor.value));
  }
  // Missing and unknown buckets are both legal. But an unknown name one byte away from a missing
  // one indicates corruption, and the real bucket would silently read as empty.
  const missing = KNOWN_BUCKETS.filter((name) => !found.has(name));
  for (const name of found.keys()) {
    const meant = missing.find((each) => isOneByteOff(each, name));
    if (meant === undefined) continue;
    throw source.damaged(root, `the bucket "${meant}" has the name ${JSON.stringify(name)}`);
  }
  return found;
}

function isOneByteOff(name: string, other: string): boolean {
  if (name.length !== other.length) return false;
  return name.split("").filter((letter, at) => letter !== other[at]).length === 1;
}

/** A stored change. */
export interface FoundChange {
  readonly isTombstone: boolean;
  /** The page of its leaf. */
  readonly page: number;
  /** The bytes that a rewrite of its leaf copies. Of a long leaf, only this change's share. */
  readonly leafBytes: number;
  /** True if `leafBytes` is such a share, and not the whole leaf. */
  readonly isShare: boolean;
}

/**
 * Reads trees that do not change. Buckets that are missing read as empty ones (etcd creates them at
 * its start).
 */
export class BucketTrees implements BackendReader {
  readonly #source: PageSource;
  readonly #trees: ReadonlyMap<string, TreeRoot>;
  readonly #cursors = new Map<string, TreeCursor>();
  readonly lookup: RevisionLookup;

  /** `branches` caches branch pages of `source`; code that rewrites a page removes it there. */
  constructor(
    source: PageSource,
    trees: ReadonlyMap<string, TreeRoot>,
    branches = new RevisionBranches(),
  ) {
    this.#source = source;
    this.#trees = trees;
    this.lookup = new RevisionLookup(source, trees.get(KEY_BUCKET) ?? NO_TREE, branches);
  }

  /** A cursor over any bucket, before its first key. It reads no page until it is used. */
  tree(bucket: string): TreeCursor {
    return new TreeCursor(this.#source, this.#trees.get(bucket) ?? NO_TREE);
  }

  get(bucket: PlainBucket, key: Uint8Array, out: ByteSpan): boolean {
    const cursor = this.#cursor(bucket);
    if (!cursor.find(newSpan(key))) return false;
    copySpan(cursor.value, out);
    return true;
  }

  cursor(bucket: PlainBucket): BucketCursor {
    return new PlainCursor(this.tree(bucket));
  }

  getChange(main: number, sub: number, out: ByteSpan): boolean {
    return this.lookup.find(main, sub, out);
  }

  getChanges(batch: ChangeBatch): number {
    const read = (): number => this.lookup.findMany(batch);
    return this.#source.longLeaves?.cache.inBatch(read) ?? read();
  }

  changes(): RevisionCursor {
    const root = this.#trees.get(KEY_BUCKET) ?? NO_TREE;
    return new RevisionCursor(new TreeCursor(this.#source, root, newSpan()), this.#source);
  }

  /** Finds a change, tombstone or not; null when there is none. */
  findChange(main: number, sub: number): FoundChange | null {
    const wanted = newSpan(new Uint8Array(REVISION_BYTES));
    const cursor = this.#cursor(KEY_BUCKET);
    writeRevisionKey(wanted.bytes, main, sub);
    // Seeking also finds a tombstone, whose key has the revision as its prefix. Compaction deletes
    // in order, so the key is usually on the cursor's current page.
    cursor.seekNear(wanted);
    if (!cursor.next() || !startsWith(cursor.key, wanted)) return null;
    const { key, page } = cursor;
    const id = readRevisionKey(key);
    if (id === null) throw this.#source.damaged(page, "a key that is no revision");
    return { isTombstone: id.isTombstone, page, leafBytes: key.bytes.length, isShare: false };
  }

  /** A cached cursor for point lookups in a bucket. */
  #cursor(bucket: string): TreeCursor {
    let cursor = this.#cursors.get(bucket);
    if (cursor === undefined) {
      cursor = this.tree(bucket);
      this.#cursors.set(bucket, cursor);
    }
    return cursor;
  }
}

class PlainCursor implements BucketCursor {
  readonly #tree: TreeCursor;
  readonly key: ByteSpan;
  readonly value: ByteSpan;

  constructor(tree: TreeCursor) {
    this.#tree = tree;
    this.key = tree.key;
    this.value = tree.value;
  }

  seek(key: Uint8Array): void {
    this.#tree.seek(newSpan(key));
  }

  next(): boolean {
    return this.#tree.next();
  }
}

/** Implements `getChanges` with repeated `getChange` calls. `found` is scratch space. */
export function getEach(reader: BackendReader, batch: ChangeBatch, found: ByteSpan): number {
  for (let i = 0; i < batch.count; i++) {
    if (!reader.getChange(batch.mains[i]!, batch.subs[i]!, found)) return i;
    putFound(batch, i, found);
  }
  return batch.count;
}

/** Makes `to` refer to the same bytes as `from`. */
export function copySpan(from: ByteSpan, to: ByteSpan): void {
  to.bytes = from.bytes;
  to.start = from.start;
  to.end = from.end;
}

function startsWith(key: ByteSpan, prefix: ByteSpan): boolean {
  const length = prefix.end - prefix.start;
  if (key.end - key.start < length) return false;
  for (let i = 0; i < length; i++) {
    if (key.bytes[key.start + i] !== prefix.bytes[prefix.start + i]) return false;
  }
  return true;
}

/** The roots of all buckets' trees, also of buckets that did not exist before. */
export function bucketHeaders(trees: ReadonlyMap<string, TreeRoot>): PlainOverlay {
  const headers = new PlainOverlay(true);
  for (const name of KNOWN_BUCKETS) {
    const root = trees.get(name) ?? NO_TREE;
    // An inline leaf at an offset lies in its parent's page, and is unchanged since the open.
    if ("page" in root) headers.put(Buffer.from(name), pagedBucket(root.page));
    else if (root.start === 0) headers.put(Buffer.from(name), inlineBucket(root.bytes));
  }
  return headers;
}

/** The value of a bucket whose root is at `page`. */
export function pagedBucket(page: number): Uint8Array {
  const bytes = new Uint8Array(BUCKET_HEADER_BYTES);
  writeU64(bytes, 0, page);
  return bytes;
}

/** Encodes an inline bucket: the header followed by its only leaf. */
function inlineBucket(leaf: Uint8Array): Uint8Array {
  const bytes = new Uint8Array(BUCKET_HEADER_BYTES + leaf.length);
  bytes.set(leaf, BUCKET_HEADER_BYTES);
  return bytes;
}
