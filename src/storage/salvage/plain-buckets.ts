import { type ByteSpan, newSpan } from "../../base/span.ts";
import { byteText, compareBytes } from "../../base/text.ts";
import type { BucketCursor, ChangeCursor, PlainBackend, PlainBucket } from "../backend/backend.ts";
import type { Pair } from "./leaves.ts";

/** Plain buckets in memory, so that `storage/schema` can read and change salvaged pairs. */
export class PlainBuckets implements PlainBackend {
  readonly #buckets = new Map<PlainBucket, Map<string, Pair>>();

  /** Replaces the contents of a bucket. */
  set(bucket: PlainBucket, pairs: readonly Pair[]): void {
    this.#buckets.set(bucket, new Map(pairs.map((pair) => [byteText(pair.key), pair])));
  }

  /** The contents of a bucket, in key order. */
  pairs(bucket: PlainBucket): Pair[] {
    return [...(this.#buckets.get(bucket)?.values() ?? [])].sort((a, b) =>
      compareBytes(a.key, b.key),
    );
  }

  get(bucket: PlainBucket, key: Uint8Array, out: ByteSpan): boolean {
    const pair = this.#buckets.get(bucket)?.get(byteText(key));
    if (pair !== undefined) Object.assign(out, newSpan(pair.value));
    return pair !== undefined;
  }

  put(bucket: PlainBucket, key: Uint8Array, value: Uint8Array): void {
    if (!this.#buckets.has(bucket)) this.set(bucket, []);
    this.#buckets.get(bucket)!.set(byteText(key), { key, value, isBucket: false });
  }

  delete(bucket: PlainBucket, key: Uint8Array): boolean {
    return this.#buckets.get(bucket)?.delete(byteText(key)) ?? false;
  }

  /** Unlike the cursor of a database, it does not see later writes. */
  cursor(bucket: PlainBucket): BucketCursor {
    const pairs = this.pairs(bucket);
    let at = 0;
    const cursor = {
      key: newSpan(),
      value: newSpan(),
      seek(key: Uint8Array): void {
        at = pairs.findLastIndex((pair) => compareBytes(pair.key, key) < 0) + 1;
      },
      next(): boolean {
        const pair = pairs[at++];
        if (pair === undefined) return false;
        cursor.key = newSpan(pair.key);
        cursor.value = newSpan(pair.value);
        return true;
      },
    };
    return cursor;
  }

  getChange(): boolean {
    return false;
  }

  getChanges(): number {
    return 0;
  }

  changes(): ChangeCursor {
    return { main: 0, sub: 0, isTombstone: false, value: newSpan(), seek() {}, next: () => false };
  }
}
