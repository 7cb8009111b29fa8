import { crc32cUpdate } from "../../base/crc32c.ts";
import { type ByteSpan, newSpan } from "../../base/span.ts";
import { byteBuffer, byteText } from "../../base/text.ts";
import { decodeKeyValue } from "../../proto/gen/mvccpb.ts";
import { ProtoError } from "../../proto/wire.ts";
import { readBuckets } from "../bolt/tree/bucket-trees.ts";
import { KEY_BUCKET, readRevisionKey } from "../bolt/pages/revision-key.ts";
import { TreeCursor } from "../bolt/tree/tree-cursor.ts";
import type { PageFile } from "../bolt/pages/page-file.ts";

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
export function readSnapshotStatus(pages: PageFile): SnapshotStatus {
  const keys = new LiveKeys();
  const hash = new SpanHash();
  let revision = 0;
  let version = "";
  for (const [name, root] of readBuckets(pages, pages.meta.rootPage)) {
    hash.add(newSpan(byteBuffer(name)));
    const tree = new TreeCursor(pages, root);
    tree.rewind();
    while (tree.next()) {
      const { key, value } = tree;
      hash.add(key);
      // Go's ForEach passes a nested bucket without a value.
      if (tree.isBucket) continue;
      hash.add(value);
      if (name === KEY_BUCKET) revision = countKey(pages, tree, keys);
      else if (name === META_BUCKET && textOf(key) === VERSION_KEY) version = textOf(value);
    }
  }
  const totalSize = pages.meta.endPage * pages.pageBytes;
  return { hash: hash.flush(), revision, totalKey: keys.count, totalSize, version };
}

/** The CRC-32C of spans whose bytes do not change. The pairs of a leaf are hashed as one block. */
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
    const span = { bytes: key, start: 0, end: key.length };
    if (id.isTombstone) keys.delete(span);
    else keys.add(span);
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

/** One Set holds at most 2^24 values; this many Sets are enough for all keys that fit on a disk. */
const PARTS = 256;

/** Counts live user keys exactly. Each key costs its length plus about 60 bytes of memory. */
export class LiveKeys {
  readonly #parts = Array.from({ length: PARTS }, () => new Set<string>());

  get count(): number {
    return this.#parts.reduce((sum, { size }) => sum + size, 0);
  }

  add(key: ByteSpan): void {
    this.#partOf(key).add(textOf(key));
  }

  delete(key: ByteSpan): void {
    this.#partOf(key).delete(textOf(key));
  }

  #partOf({ bytes, start, end }: ByteSpan): Set<string> {
    // Keys with a running number differ in their last bytes.
    const from = Math.max(start, end - 4);
    let sum = 0;
    for (let i = from; i < end; i++) sum = (sum * 31 + bytes[i]!) & 0xff;
    return this.#parts[sum]!;
  }
}
