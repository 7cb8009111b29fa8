import assert from "node:assert/strict";
import { test } from "node:test";
import { crc32 } from "node:zlib";
import { CRC_BLOCKS, crc32c, crc32cUpdate } from "../../base/crc32c.ts";
import { useHardwareCrcUnderLoad } from "./hardware-crc.ts";

test("the library is loaded only under load, and gives the checksums of the tables", (t) => {
  t.after(() => {
    CRC_BLOCKS.inHardware = null;
    CRC_BLOCKS.ieeeInHardware = null;
  });
  const size = 1024 * 1024;
  const blocks = [new ArrayBuffer(size), new SharedArrayBuffer(size)].map((buffer) => {
    const bytes = new Uint8Array(buffer, 1);
    for (let at = 0; at < bytes.length; at++) bytes[at] = Math.imul(at, at) >>> 3;
    return bytes;
  });
  const sums = () =>
    blocks.flatMap((bytes) =>
      [0, 1, -1, 0x8000_0000, 0xffff_ffff].flatMap((crc) =>
        [700, 1027, 4096, 70_001].map((end) => crc32cUpdate(crc, bytes, 3, end)),
      ),
    );
  const expected = sums();
  let nowMs = 0;
  const run = (pauseMs: number): boolean => {
    for (let i = 0; i < 20; i++, nowMs += pauseMs) crc32c(blocks[0]!);
    return CRC_BLOCKS.inHardware !== null;
  };
  useHardwareCrcUnderLoad({ monotonicMs: () => nowMs });
  assert.ok(!run(1000), "1 MiB a second is no load");
  assert.ok(run(1), "1 MiB a millisecond is load");
  assert.deepEqual(sums(), expected);
  for (const block of blocks) assert.equal(CRC_BLOCKS.ieeeInHardware!(block), crc32(block));
});
