/** Memory that a scan reuses for the pages that it passes. It is replaced when too small. */
export interface ScanBuffer {
  bytes: Uint8Array;
}

/** The first `length` bytes of `buffer`, with any contents. */
export function reserved(buffer: ScanBuffer, length: number): Uint8Array {
  if (buffer.bytes.length < length) buffer.bytes = new Uint8Array(length);
  return buffer.bytes.length === length ? buffer.bytes : buffer.bytes.subarray(0, length);
}
