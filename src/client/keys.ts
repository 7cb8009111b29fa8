import { toBytes, wrongType } from "./arguments.ts";
import type { Bytes, KeySelector } from "./types.ts";

export { toBytes };

/** One zero byte: as a range end it means "to the end of the key space". */
const END_OF_KEYS = Uint8Array.of(0);
const NONE = new Uint8Array(0);

/**
 * The exclusive range end for `prefix`: increments the last byte below 0xff and drops the bytes
 * after it. Returns `\0` (unbounded) if there is no such byte.
 */
export function prefixEnd(prefix: Bytes): Uint8Array {
  const bytes = toBytes(prefix, "prefix");
  for (let at = bytes.length - 1; at >= 0; at--) {
    const byte = bytes[at] as number;
    if (byte === 0xff) continue;
    // Not `slice`: on a Buffer that would share the caller's memory.
    const end = new Uint8Array(bytes.subarray(0, at + 1));
    end[at] = byte + 1;
    return end;
  }
  return END_OF_KEYS;
}

/** Key and range end on the wire. @throws RangeError when the selectors contradict each other. */
export function selectKeys(
  key: Bytes,
  selector: KeySelector,
): { readonly key: Uint8Array; readonly rangeEnd: Uint8Array } {
  const bytes = toBytes(key);
  const { rangeEnd, prefix, fromKey } = selector;
  if (prefix !== undefined && typeof prefix !== "boolean") {
    throw wrongType("the prefix option", "true or false (pass the prefix as the key)", prefix);
  }
  const chosen = [rangeEnd !== undefined, prefix === true, fromKey === true];
  if (chosen.filter(Boolean).length > 1) {
    throw new RangeError("only one of rangeEnd, prefix and fromKey can be given");
  }
  if (rangeEnd !== undefined) return { key: bytes, rangeEnd: toBytes(rangeEnd, "rangeEnd") };
  if (prefix !== true && fromKey !== true) return { key: bytes, rangeEnd: NONE };
  if (bytes.length === 0) return { key: END_OF_KEYS, rangeEnd: END_OF_KEYS };
  return { key: bytes, rangeEnd: prefix === true ? prefixEnd(bytes) : END_OF_KEYS };
}
