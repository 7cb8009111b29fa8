import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualClock } from "../../sim/world/clock.ts";
import { VirtualDisk } from "../../sim/world/disk.ts";
import { encodeState } from "./codec.ts";
import { RecordType } from "./format.ts";
import { FrameWriter } from "./frame-writer.ts";

function written(frames: FrameWriter): Buffer {
  return Buffer.concat(frames.takeRuns().map(({ bytes, start, end }) => bytes.slice(start, end)));
}

test("a state record holds what encodeState makes", () => {
  const disk = new VirtualDisk({ clock: new VirtualClock(), seed: 1 });
  const fast = new FrameWriter(disk, { crc: 0, offset: 0 });
  const plain = new FrameWriter(disk, { crc: 0, offset: 0 });
  for (const term of [0, 1, 2 ** 40]) {
    for (const vote of [0n, 1n, 2n ** 64n - 1n, 0n]) {
      for (const commit of [0, 1, 127, 128, 2 ** 32, Number.MAX_SAFE_INTEGER]) {
        if (term === 0 && commit === 0) continue;
        fast.state({ term, vote, commit });
        plain.record(RecordType.state, encodeState({ term, vote, commit }));
        assert.deepEqual(written(fast), written(plain), `${term} ${vote} ${commit}`);
      }
    }
  }
});
