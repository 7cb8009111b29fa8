/**
 * Readers of intact databases and WAL segments. They share no code with `src/storage`, so a mistake
 * there cannot hide itself.
 */
import assert from "node:assert/strict";
import { decodeEntry, type Entry } from "../../../src/proto/gen/raftpb.ts";
import { decodeRecord } from "../../../src/proto/gen/walpb.ts";

const HEADER_BYTES = 16;
const ELEMENT_BYTES = 16;
const BRANCH = 1;
const LEAF = 2;
/** Offsets in a meta page. */
const META = { pageBytes: 24, root: 32, txid: 64 } as const;
const ENTRY_RECORD = 2;

/** One bucket of a database. */
export interface Bucket {
  readonly pairs: [key: Buffer, value: Buffer][];
  /** The ids of its pages, with overflow pages. The root comes first; an inline bucket has none. */
  readonly pages: number[];
  /** The ids of its leaves that have no overflow pages. */
  readonly shortLeaves: number[];
}

/** The buckets of one commit by name. The list of the buckets has the empty name. */
export function readBuckets(
  file: Buffer,
  commit: "last" | "previous" = "last",
): Map<string, Bucket> {
  const second = file.readUInt32LE(META.pageBytes);
  const isSecondLast = file.readUInt32LE(second + META.txid) > file.readUInt32LE(META.txid);
  const meta = isSecondLast === (commit === "last") ? second : 0;
  const list = readBucket(file, file.subarray(meta + META.root));
  const buckets = new Map([["", list]]);
  for (const [name, header] of list.pairs) buckets.set(String(name), readBucket(file, header));
  return buckets;
}

function readBucket(file: Buffer, header: Buffer): Bucket {
  const pageBytes = file.readUInt32LE(META.pageBytes);
  const bucket: Bucket = { pairs: [], pages: [], shortLeaves: [] };
  const visit = (id: number): void => {
    const page = file.subarray(id * pageBytes);
    assert.equal(page.readUInt32LE(0), id, "the id in a page's header");
    const overflow = page.readUInt32LE(12);
    for (let at = 0; at <= overflow; at++) bucket.pages.push(id + at);
    if (page[8] === BRANCH) {
      for (const element of elementsOf(page)) visit(page.readUInt32LE(element + 8));
      return;
    }
    if (overflow === 0) bucket.shortLeaves.push(id);
    bucket.pairs.push(...pairsOf(page));
  };
  const root = header.readUInt32LE(0);
  if (root === 0) bucket.pairs.push(...pairsOf(header.subarray(HEADER_BYTES)));
  else visit(root);
  return bucket;
}

function elementsOf(page: Buffer): number[] {
  const length = page.readUInt16LE(10);
  return Array.from({ length }, (_, at) => HEADER_BYTES + at * ELEMENT_BYTES);
}

function pairsOf(leaf: Buffer): Bucket["pairs"] {
  assert.equal(leaf[8], LEAF, "the type of a page");
  return elementsOf(leaf).map((element) => {
    const keyAt = element + leaf.readUInt32LE(element + 4);
    const valueAt = keyAt + leaf.readUInt32LE(element + 8);
    const end = valueAt + leaf.readUInt32LE(element + 12);
    return [leaf.subarray(keyAt, valueAt), leaf.subarray(valueAt, end)];
  });
}

/** The value of `key` in a bucket. */
export function valueOf(bucket: Bucket | undefined, key: string): Buffer | undefined {
  return bucket?.pairs.find(([each]) => String(each) === key)?.[1];
}

/** The big-endian number with which the value of `key` begins; 0 if there is no such key. */
export function numberOf(bucket: Bucket | undefined, key: string): number {
  return Number(valueOf(bucket, key)?.readBigUInt64BE(0) ?? 0);
}

/** The entries of a WAL segment, each with the offset at which its record ends. */
export function readEntries(segment: Buffer): (Entry & { readonly end: number })[] {
  const entries = [];
  for (let at = 0; at < segment.length && segment.readUInt32LE(at) > 0;) {
    const end = at + 8 + segment.readUInt32LE(at);
    const { type, data } = decodeRecord(segment, at + 8, end);
    if (type === ENTRY_RECORD) entries.push({ ...decodeEntry(data, 0, data.length), end });
    at = Math.ceil(end / 8) * 8;
  }
  return entries;
}
