import { copyBytes } from "../base/byte-writer.ts";
import { crc32cUpdate } from "../base/crc32c.ts";
import { Slab } from "../base/slab.ts";
import { type ByteSpan, newSpan } from "../base/span.ts";
import { byteBuffer, byteText } from "../base/text.ts";
import { decodeKeyValue } from "../proto/gen/mvccpb.ts";
import { ProtoError } from "../proto/wire.ts";
import { hashKey } from "../state/mvcc/index/key-hash.ts";
import { LoadTable } from "../state/mvcc/index/load-table.ts";
import { FLAG_TOMBSTONE, Records } from "../state/mvcc/index/records.ts";
import { readBuckets } from "../storage/bolt/tree/bucket-trees.ts";
import { KEY_BUCKET, readRevisionKey } from "../storage/bolt/pages/revision-key.ts";
import { TreeCursor } from "../storage/bolt/tree/tree-cursor.ts";
import type { PageFile } from "../storage/bolt/pages/page-file.ts";

/** The output of `etcdutl snapshot status`. */
export interface SnapshotStatus {
  /** CRC-32C over the names of all buckets and all their keys and values, in order. */
  readonly hash: number;
  /** Main revision of the last change; 0 when there is none. */
  readonly revision: number;
  /** Number of user keys, without deleted ones. */
  readonly totalKey: number;
  /** Bytes of all pages, free ones included; the file may be longer. */
  readonly totalSize: number;
  /** `storageVersion` in the bucket `meta`; "" when there is none, as up to 3.5. */
  readonly version: string;
}

/** Where etcd keeps the version. */
const META_BUCKET = "meta";
const VERSION_KEY = "storageVersion";

/**
 * Reads every pair once. The caller must have checked the pages with `checkDatabase`.
 * @throws BoltError if the `key` bucket has a key that is not a revision or a value that is not a
 *   KeyValue.
 */
export function readSnapshotStatus(pages: PageFile, hashSeed: number): SnapshotStatus {
  const keys = new LiveKeys(hashSeed);
  const hash = new SpanHash();
  let revision = 0;
  let version = "";
  for (const [name, root] of readBuckets(pages, pages.meta.rootPage)) {
    hash.add(newSpan(byteBuffer(name)));
    const tree = new TreeCursor(pages, root, newSpan());
    tree.rewind();
    while (tree.next()) {
      const { key, value } = tree;
      hash.add(key);
      // Go's ForEach passes a nested bucket without a value.
      if (!tree.isBucket) hash.add(value);
      // The next leaf is read into the same buffer.
      if (tree.isLastOfLeaf) hash.flush();
      if (tree.isBucket) continue;
      if (name === KEY_BUCKET) revision = countKey(pages, tree, keys);
      else if (name === META_BUCKET && textOf(key) === VERSION_KEY) version = textOf(value);
    }
  }
  const totalSize = pages.meta.endPage * pages.pageBytes;
  return { hash: hash.flush(), revision, totalKey: keys.count, totalSize, version };
}

/** The CRC-32C of spans, which must not change before `flush`. Adjacent ones form one block. */
class SpanHash {
  readonly #block = newSpan();
  #crc = 0;

  add({ bytes, start, end }: ByteSpan): void {
    const block = this.#block;
    if (bytes !== block.bytes || start !== block.end) {
      this.flush();
      block.bytes = bytes;
      block.start = start;
    }
    block.end = end;
  }

  /** Returns the checksum of all spans so far. */
  flush(): number {
    const block = this.#block;
    this.#crc = crc32cUpdate(this.#crc, block.bytes, block.start, block.end);
    block.start = block.end;
    return this.#crc;
  }
}

/** Counts the key of one change; returns the main revision of the change. */
function countKey(pages: PageFile, tree: TreeCursor, keys: LiveKeys): number {
  const id = readRevisionKey(tree.key);
  if (id === null) throw pages.damaged(tree.page, "a key that is no revision");
  const { bytes, start, end } = tree.value;
  try {
    const { key } = decodeKeyValue(bytes, start, end);
    keys.apply(newSpan(key), id.isTombstone);
  } catch (error) {
    if (!(error instanceof ProtoError)) throw error;
    const which = `${id.main}.${id.sub}`;
    throw pages.damaged(tree.page, `the value of revision ${which} is no KeyValue`);
  }
  return id.main;
}

function textOf({ bytes, start, end }: ByteSpan): string {
  return byteText(bytes.subarray(start, end));
}

/** As in the index: four-byte alignment makes 16 GiB of keys addressable. */
const KEY_UNIT_SHIFT = 2;

/** Counts live user keys exactly. A key, even a deleted one, costs its length plus 80 bytes. */
export class LiveKeys {
  count = 0;
  readonly #records = new Records();
  readonly #keys = new Slab(KEY_UNIT_SHIFT);
  readonly #table = new LoadTable(this.#records, this.#keys);
  readonly #hashSeed: number;

  constructor(hashSeed: number) {
    this.#hashSeed = hashSeed;
  }

  /** Records a put or a deletion of `key`. */
  apply(key: ByteSpan, isTombstone: boolean): void {
    const hash = hashKey(key, this.#hashSeed);
    let record = this.#table.find(key, hash);
    if (record === 0) record = this.#add(key, hash);
    else if (this.#records.flags(record) !== FLAG_TOMBSTONE) this.count -= 1;
    this.#records.setChange(record, 0, 0, isTombstone ? FLAG_TOMBSTONE : 0, 0);
    if (!isTombstone) this.count += 1;
  }

  #add(key: ByteSpan, hash: number): number {
    const keys = this.#keys;
    const location = keys.alloc(key.end - key.start);
    copyBytes(key.bytes, key.start, key.end, keys.bytes(location), keys.start(location));
    const record = this.#records.allocate();
    this.#records.setKeyLocation(record, location);
    this.#table.add(record, hash);
    return record;
  }
}
