/** The compressed values of Kubernetes 1.38, as byte strings. */
import { deflateRawSync } from "node:zlib";
import { crc32c } from "../../base/crc32c.ts";

/** A frame with a valid checksum. */
export function framed(algorithm: number, body: string): string {
  const start = `\0k8s${String.fromCharCode(algorithm)}`;
  const checksum = Buffer.alloc(4);
  checksum.writeUInt32LE(crc32c(Buffer.from(start + body, "latin1")));
  return start + checksum.toString("latin1") + body;
}

function varint(value: number): string {
  if (value < 128) return String.fromCharCode(value);
  return String.fromCharCode((value & 127) | 128) + varint(value >> 7);
}

/** A frame with the algorithm DEFLATE. */
export function compressed(value: string): string {
  const stream = deflateRawSync(Buffer.from(value, "latin1"));
  return framed(1, varint(value.length) + stream.toString("latin1"));
}
