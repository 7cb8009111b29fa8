import assert from "node:assert/strict";
import { test } from "node:test";
import { CRC_BLOCKS, crc32c, crc32cUpdate } from "../../base/crc32c.ts";
import { useHardwareCrcUnderLoad } from "./hardware-crc.ts";

test("the library is loaded only under load, and gives the checksums of the tables", (t) => {
  t.after(() => (CRC_BLOCKS.inHardware = null));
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
  let [nowMs, tick] = [0, (_lateMs: number) => {}];
  const run = (pauseMs: number): boolean => {
    for (let i = 0; i < 10; i++, nowMs += pauseMs) {
      crc32c(blocks[0]!);
      tick(0);
    }
    return CRC_BLOCKS.inHardware !== null;
  };
  CRC_BLOCKS.softwareBytes = 0;
  useHardwareCrcUnderLoad({ monotonicMs: () => nowMs, observe: (observer) => (tick = observer) });
  assert.deepEqual([run(1000), run(1)], [false, true]);
  assert.deepEqual(sums(), expected);
});
