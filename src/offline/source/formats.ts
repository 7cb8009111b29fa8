// Recognizes by its first bytes how a file is packed. A database begins with eight zero bytes.

import { byteText } from "../../base/text.ts";

/** How many bytes `formatOf` needs. */
export const SIGNATURE_BYTES = 512;

/** A way to pack a file. */
export interface Format {
  readonly name: string;
  /** A command that unpacks it, without the file's name. */
  readonly command: string;
}

const FORMATS: readonly (Format & { readonly signature: string; readonly at?: number })[] = [
  { name: "gzip", signature: "\x1f\x8b\x08", command: "gzip -dk" },
  { name: "zip", signature: "PK\x03\x04", command: "unzip" },
  // An archive without entries begins with the end of its directory.
  { name: "zip", signature: "PK\x05\x06", command: "unzip" },
  { name: "split zip", signature: "PK\x07\x08", command: "7z x" },
  { name: "zstd", signature: "\x28\xb5\x2f\xfd", command: "zstd -d" },
  { name: "xz", signature: "\xfd7zXZ\0", command: "xz -dk" },
  { name: "bzip2", signature: "BZh", command: "bzip2 -dk" },
  { name: "lz4", signature: "\x04\x22\x4d\x18", command: "lz4 -d" },
  { name: "7z", signature: "7z\xbc\xaf\x27\x1c", command: "7z x" },
  { name: "tar", signature: "ustar", at: 257, command: "tar -xf" },
];

/** The format of a file that begins with `head`; undefined if it is not packed. */
export function formatOf(head: Uint8Array): Format | undefined {
  const text = byteText(head.subarray(0, SIGNATURE_BYTES));
  return FORMATS.find(({ signature, at }) => text.startsWith(signature, at));
}
