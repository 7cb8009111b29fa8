/**
 * Decodes base64 as Go's protojson does; undefined if invalid. Uses the URL alphabet if `-` or `_`
 * occurs. Padding is expected only if the length is a multiple of four. Line breaks and trailing
 * bits are ignored. A short result shares its ArrayBuffer with other data.
 */
export function fromBase64(text: string): Uint8Array | undefined {
  const decoded = Buffer.from(text, "base64");
  // Node's decoder accepts anything. Encoding again is the fastest check for the usual form.
  if (decoded.toString("base64") !== text && !isBase64(text)) return undefined;
  return new Uint8Array(decoded.buffer, decoded.byteOffset, decoded.length);
}

function isBase64(text: string): boolean {
  const isPadded = text.length % 4 === 0;
  const plain = text.replace(/[\r\n]+/g, "");
  if (isPadded && plain.length % 4 !== 0) return false;
  const body = isPadded ? plain.replace(/={1,2}$/, "") : plain;
  const foreign = /[-_]/.test(text) ? /[^A-Za-z0-9_-]/ : /[^A-Za-z0-9+/]/;
  return body.length % 4 !== 1 && !foreign.test(body);
}

/** Standard alphabet, padded. */
export function toBase64(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("base64");
}
