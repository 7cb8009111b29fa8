import { crc32cUpdate } from "../../../base/crc32c.ts";
import {
  elementAt,
  leafKeyBytes,
  leafKeyStart,
  leafValueBytes,
  pageCount,
} from "../pages/format.ts";

/** The tags of `key` and `value` in a stored KeyValue. Its other fields are varints. */
const KEY_TAG = 0x0a;
const VALUE_TAG = 0x2a;

/**
 * The CRC-32C of a well-formed leaf of changes, without the clients' values and the padding. It
 * covers all that the index is built from: keys, revisions, versions, leases and sizes. It is never
 * 0. The seed `pageSum` is the intact leaf's `pageChecksum`, so an older leaf cannot match.
 */
export function keysChecksum(leaf: Uint8Array, pageSum: number): number {
  const count = pageCount(leaf, 0);
  let sum = crc32cUpdate(pageSum, leaf, 0, elementAt(0, count));
  for (let index = 0; index < count; index++) {
    const element = elementAt(0, index);
    const keyStart = leafKeyStart(leaf, element);
    const keyEnd = keyStart + leafKeyBytes(leaf, element);
    const end = keyEnd + leafValueBytes(leaf, element);
    const value = findValue(leaf, keyEnd, end);
    sum = crc32cUpdate(sum, leaf, keyStart, value.start);
    sum = crc32cUpdate(sum, leaf, value.end, end);
  }
  return sum >>> 0 || 1;
}

/** The place of the field `value` in a KeyValue. It is empty if there is no such field. */
function findValue(bytes: Uint8Array, start: number, end: number): { start: number; end: number } {
  for (let at = start; at < end;) {
    const tag = bytes[at++];
    let number = 0;
    for (let unit = 1; at < end; unit *= 0x80) {
      const byte = bytes[at++]!;
      number += (byte & 0x7f) * unit;
      if (byte < 0x80) break;
    }
    if (tag === VALUE_TAG && at + number <= end) return { start: at, end: at + number };
    if (tag === KEY_TAG) at += number;
  }
  return { start: end, end };
}
