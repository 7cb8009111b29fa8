/**
 * Names bytes without owning or copying them: `bytes[start, end)`. Callers keep spans and refill
 * them, so a hot path makes no object per request. Who fills one says how long it stays valid.
 */
export interface ByteSpan {
  bytes: Uint8Array;
  start: number;
  end: number;
}

const EMPTY = new Uint8Array(0);
/**
 * V8 keeps arrays up to this size among its objects, where they cost little. A view of one moves it
 * out of there, which takes ten times as long as a copy.
 */
const SMALL_ARRAY_BYTES = 64;

/** A new reusable span, empty or over the whole of `bytes`. */
export function newSpan(bytes: Uint8Array = EMPTY): ByteSpan {
  return { bytes, start: 0, end: bytes.length };
}

/**
 * A copy of `bytes[start, end)`, which must lie within `bytes`, for whoever must keep them.
 * (`slice` of a Buffer is none.)
 */
export function copyOf(bytes: Uint8Array, start = 0, end = bytes.length): Uint8Array {
  if (end - start > SMALL_ARRAY_BYTES) return new Uint8Array(bytes.subarray(start, end));
  const copy = new Uint8Array(end - start);
  for (let i = 0; i < copy.length; i++) copy[i] = bytes[start + i];
  return copy;
}

/** `bytes[start, end)` to be read only: a view or a copy, whichever costs less. */
export function partOf(bytes: Uint8Array, start: number, end: number): Uint8Array {
  return bytes.length > SMALL_ARRAY_BYTES ? bytes.subarray(start, end) : copyOf(bytes, start, end);
}

/** A copy of the bytes that `span` names, for whoever must keep them. */
export function copyOfSpan({ bytes, start, end }: ByteSpan): Uint8Array {
  return copyOf(bytes, start, end);
}

/** All `parts` in one; a single one is returned as it is. */
export function joinBytes(parts: readonly Uint8Array[]): Uint8Array {
  if (parts.length === 1) return parts[0]!;
  const bytes = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0));
  let at = 0;
  for (const part of parts) {
    bytes.set(part, at);
    at += part.length;
  }
  return bytes;
}

/** Unsigned bytewise order, a proper prefix first: negative, 0 or positive. */
export function compareSpans(a: ByteSpan, b: ByteSpan): number {
  const lengthA = a.end - a.start;
  const lengthB = b.end - b.start;
  const shared = lengthA < lengthB ? lengthA : lengthB;
  const bytesA = a.bytes;
  const bytesB = b.bytes;
  for (let i = 0; i < shared; i++) {
    const difference = bytesA[a.start + i] - bytesB[b.start + i];
    if (difference !== 0) return difference;
  }
  return lengthA - lengthB;
}
