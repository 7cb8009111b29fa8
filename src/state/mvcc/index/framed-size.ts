import { varintSize } from "../../../base/varint.ts";

/** A one-byte tag. */
const TAG_BYTES = 1;

/** Bytes of a message of `sizeBytes` as an element of a repeated field: tag, length, message. */
export function framedBytes(sizeBytes: number): number {
  return TAG_BYTES + varintSize(sizeBytes) + sizeBytes;
}

/** Bytes of a KeyValue with neither value nor lease. */
export function bareKeyValueBytes(
  keyBytes: number,
  createRevision: number,
  modRevision: number,
  version: number,
): number {
  const numbers = varintSize(createRevision) + varintSize(modRevision) + varintSize(version);
  return 4 * TAG_BYTES + varintSize(keyBytes) + keyBytes + numbers;
}
