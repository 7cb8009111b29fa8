/**
 * A reference to `bytes[start, end)` that does not own the memory. Hot paths reuse spans to avoid
 * allocation. The function that fills a span documents how long it stays valid.
 */
export interface ByteSpan {
  bytes: Uint8Array;
  start: number;
  end: number;
}

const EMPTY = new Uint8Array(0);
/**
 * V8 stores typed arrays up to this size on its heap. Taking a view moves the array off the heap,
 * which is ten times slower than copying it. The native methods of Buffer move it too, and V8 can
 * abort the process if that starts a garbage collection
 * (docs/design/process.md#garbage-collection).
 */
export const SMALL_ARRAY_BYTES = 64;

/** A new reusable span, empty or over the whole of `bytes`. */
export function newSpan(bytes: Uint8Array = EMPTY): ByteSpan {
  return { bytes, start: 0, end: bytes.length };
}

/** Copies `bytes[start, end)`, which must be in bounds. Unlike `slice`, it also copies a Buffer. */
export function copyOf(bytes: Uint8Array, start = 0, end = bytes.length): Uint8Array {
  if (end - start > SMALL_ARRAY_BYTES) return new Uint8Array(bytes.subarray(start, end));
  const copy = new Uint8Array(end - start);
  for (let i = 0; i < copy.length; i++) copy[i] = bytes[start + i];
  return copy;
}

/** Returns `bytes[start, end)` for reading: a view or a copy, whichever is cheaper. */
export function partOf(bytes: Uint8Array, start: number, end: number): Uint8Array {
  return bytes.length > SMALL_ARRAY_BYTES ? bytes.subarray(start, end) : copyOf(bytes, start, end);
}

/** Copies the bytes of a span. */
export function copyOfSpan({ bytes, start, end }: ByteSpan): Uint8Array {
  return copyOf(bytes, start, end);
}

/** Concatenates `parts`. A single part is returned without copying. */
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
