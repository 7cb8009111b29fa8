import { varintSize } from "../../base/byte-writer.ts";
import { type Entry, EntryType, REFUSED_DATA } from "../types.ts";

/**
 * The protobuf size of an entry, used for the message and apply limits. Term and index are always
 * encoded. Empty data is omitted, as is the type of a normal entry (but see REFUSED_DATA).
 */
export function encodedBytes({ type, term, index, data }: Entry): number {
  let bytes = 2 + varintSize(term) + varintSize(index);
  if (type !== EntryType.normal || data === REFUSED_DATA) bytes += 2;
  if (data.length > 0) bytes += 1 + varintSize(data.length) + data.length;
  return bytes;
}

/** Encoded bytes of all `entries`. */
export function totalEncodedBytes(entries: readonly Entry[]): number {
  let bytes = 0;
  for (let at = 0; at < entries.length; at += 1) bytes += encodedBytes(entries[at]!);
  return bytes;
}

/** Total size of the entries' data, used for the uncommitted and inflight limits. */
export function totalPayloadBytes(entries: readonly Entry[]): number {
  let bytes = 0;
  for (let at = 0; at < entries.length; at += 1) bytes += entries[at]!.data.length;
  return bytes;
}

/**
 * The exclusive end of the prefix of `entries[start, end)` that fits into `maxBytes`. The first
 * entry is always included, so that an oversized entry can be sent.
 */
export function endWithin(
  entries: readonly Entry[],
  start: number,
  end: number,
  maxBytes: number,
): number {
  if (start >= end || maxBytes === Number.POSITIVE_INFINITY) return end;
  let bytes = encodedBytes(entries[start]!);
  for (let at = start + 1; at < end; at += 1) {
    bytes += encodedBytes(entries[at]!);
    if (bytes > maxBytes) return at;
  }
  return end;
}
