// Finds the valid records of a segment in which any part may be damaged.

import { crc32cUpdate } from "../../base/crc32c.ts";
import { RecordType, WORD_BYTES } from "./format.ts";
import { RecordHead } from "./record-reader.ts";
import { frameAt } from "./tail-scan.ts";

/** A record whose checksum continues that of the frame before it. */
export interface ValidRecord {
  readonly type: number;
  /** The running checksum after it. */
  readonly crc: number;
  /** The payload, as a view of the segment. */
  readonly data: Uint8Array;
  /**
   * True if length words lead from the start of the segment to this record. If not, a search has
   * found it, and it may be a part of a client's value.
   */
  readonly isFramed: boolean;
}

/**
 * Yields the valid records in `bytes`, and between them the offset at which each damaged part
 * begins. `bytes` must be at the start of their buffer. Zeros at the end are not damage.
 */
export function* validRecords(bytes: Uint8Array): Generator<ValidRecord | number> {
  const words = new Int32Array(bytes.buffer, 0, bytes.length >>> 2);
  const head = new RecordHead();
  // The checksum that the last frame states, and the one of its payload. Either may be damaged.
  let chains: number[] = [];
  let validEnd = 0;
  let isFramed = true;
  let isReported = false;
  for (let at = 0; at + WORD_BYTES <= bytes.length;) {
    const isZero = words[at >>> 2] === 0;
    const length = isZero ? 0 : frameAt(bytes, at, bytes.length, head);
    if (length === 0) {
      if (chains.length > 0) chains = [];
      isFramed = false;
      at += WORD_BYTES;
      if (isZero) continue;
    } else {
      const data = bytes.subarray(at + WORD_BYTES + head.headBytes, at + WORD_BYTES + length);
      const sums = chains.map((chain) => crc32cUpdate(chain, data, 0, data.length));
      const isValid = sums.includes(head.crc) || (at === 0 && head.type === RecordType.crc);
      chains = isValid ? [head.crc] : [head.crc, ...sums.slice(0, 1)];
      at += WORD_BYTES + Math.ceil(length / WORD_BYTES) * WORD_BYTES;
      if (isValid) {
        validEnd = at;
        isReported = false;
        yield { type: head.type, crc: head.crc, data, isFramed };
        continue;
      }
    }
    if (!isReported) yield validEnd;
    isReported = true;
  }
}
