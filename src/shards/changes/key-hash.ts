import { crc32c } from "../../base/crc32c.ts";
import type { ByteSpan } from "../../base/span.ts";

/**
 * Adds a stored KeyValue to the result of Shards.KeyHash, which begins at 0. HashKV cannot check a
 * backup: it covers sub-revisions, which the groups can only guess once they have compacted.
 */
export function addToKeyHash(hash: number, { bytes, start, end }: ByteSpan): number {
  return (hash + crc32c(bytes, start, end)) >>> 0;
}
