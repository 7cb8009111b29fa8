import { crc32 } from "node:zlib";
import { CRC_BLOCKS } from "../../../base/crc32c.ts";

/**
 * The checksum that verifies a value which is read without the rest of its leaf: the CRC-32 of
 * IEEE 802.3, as an unsigned number. With the optional library it takes a fifth of the time of a
 * page checksum or a CRC-32C, and without it about as long as a page checksum.
 */
export function valueChecksum(value: Uint8Array): number {
  const { ieeeInHardware } = CRC_BLOCKS;
  if (ieeeInHardware !== null) return ieeeInHardware(value);
  CRC_BLOCKS.onSoftware?.(value.length);
  return crc32(value);
}
