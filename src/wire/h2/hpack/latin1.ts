import { byteText } from "../../../base/text.ts";

const TEXT = String.fromCharCode;

/** The type of `Buffer.prototype.latin1Slice`, which works for any byte array. */
type Slice = (this: Uint8Array, start: number, end: number) => string;
/** Node does not document that method. The documented way needs a Buffer for each call. */
const LATIN1_SLICE: Slice =
  (Buffer.prototype as unknown as { latin1Slice?: Slice }).latin1Slice ??
  function (start, end) {
    return byteText(this.subarray(start, end));
  };

/**
 * The `byteText` of `bytes[start, end)`, tuned for the header fields of each request. It makes no
 * view. Short texts are made without calling into C++, as that call takes longer than the rest
 * (measured for 8 bytes: 91 against 32 ns).
 */
export function latin1Text(bytes: Uint8Array, start: number, end: number): string {
  const b = bytes;
  const i = start;
  switch (end - start) {
    case 0:
      return "";
    case 1:
      return TEXT(b[i]);
    case 2:
      return TEXT(b[i], b[i + 1]);
    case 3:
      return TEXT(b[i], b[i + 1], b[i + 2]);
    case 4:
      return TEXT(b[i], b[i + 1], b[i + 2], b[i + 3]);
    case 5:
      return TEXT(b[i], b[i + 1], b[i + 2], b[i + 3], b[i + 4]);
    case 6:
      return TEXT(b[i], b[i + 1], b[i + 2], b[i + 3], b[i + 4], b[i + 5]);
    case 7:
      return TEXT(b[i], b[i + 1], b[i + 2], b[i + 3], b[i + 4], b[i + 5], b[i + 6]);
    case 8:
      return TEXT(b[i], b[i + 1], b[i + 2], b[i + 3], b[i + 4], b[i + 5], b[i + 6], b[i + 7]);
    default:
      return LATIN1_SLICE.call(bytes, start, end);
  }
}
