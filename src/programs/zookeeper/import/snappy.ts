// Decompresses the streams of snappy-java: a header, then Snappy blocks that each have a length.
// The format has no checksum, so damage is left for the snapshot's own checksum to find.
// The library snappyjs 0.7 does not fit: a damaged length can make it loop for ever.

import { JuteReader } from "../protocol/jute.ts";

const HEADER_BYTES = 16;
/** Twice the block size of snappy-java, and the most that Snappy compresses in one piece. */
const BLOCK_BYTES_MAX = 65_536;
/** The kinds of element, from Snappy's format description. Other copies have 2 or 4 bytes. */
const Kind = { literal: 0, nearCopy: 1 } as const;
/** The length of a longer literal follows its tag. */
const SHORT_LITERAL_MAX = 60;

/** @throws Error if the stream is cut off or a block is too large. */
export function unsnappy(file: Buffer): Buffer {
  const input = new JuteReader(file.subarray(HEADER_BYTES));
  const out = Buffer.alloc(BLOCK_BYTES_MAX);
  const blocks: Buffer[] = [];
  while (!input.isAtEnd) blocks.push(Buffer.from(expand(input.buffer() ?? Buffer.of(), out)));
  return Buffer.concat(blocks);
}

function expand(block: Buffer, out: Buffer): Buffer {
  // A block starts with its expanded length as a varint, which we do not need.
  let at = block.findIndex((byte) => byte < 0x80) + 1;
  const number = (bytes: number): number => block.readUIntLE((at += bytes) - bytes, bytes);
  let end = 0;
  while (at < block.length) {
    const tag = number(1);
    const kind = tag & 3;
    let length = kind === Kind.nearCopy ? ((tag >> 2) & 7) + 4 : (tag >> 2) + 1;
    if (kind === Kind.literal) {
      if (length > SHORT_LITERAL_MAX) length = number(length - SHORT_LITERAL_MAX) + 1;
      block.copy(out, end, at, (at += length));
    } else {
      const distance =
        kind === Kind.nearCopy ? ((tag >> 5) << 8) + number(1) : number(2 * kind - 2);
      // Byte by byte, because a copy may overlap its own output.
      for (let to = end; to < end + length; to++) out[to] = out[to - distance];
    }
    end += length;
    if (end > out.length) throw new Error("a compressed block is too large");
  }
  return out.subarray(0, end);
}
