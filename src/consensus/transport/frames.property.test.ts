import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../base/testing/fast-check.ts";
import { FULL_TIER } from "../../base/testing/tier.ts";
import { AWAITED_BYTES_MAX, PartReader } from "./frames.ts";

test("parts are the same however their bytes arrive, and never change afterwards", async () => {
  const sizes = fc.array(fc.integer({ min: 1, max: 200 }), { minLength: 1 });
  const check = (partSizes: number[], pushSizes: number[]): void => {
    const wanted = partSizes.map((length, n) => Uint8Array.from({ length }, (_, at) => n + at));
    const all = Buffer.concat(wanted);
    const reader = new PartReader();
    const parts: Uint8Array[] = [];
    for (let at = 0, turn = 0; at < all.length; turn += 1) {
      const end = Math.min(all.length, at + pushSizes[turn % pushSizes.length]!);
      reader.push(all, at, end);
      all.fill(0, at, end);
      at = end;
      if (turn % 3 === 1 && end < all.length) continue;
      for (let part; (part = reader.take(partSizes[parts.length] ?? 1)) !== null;) parts.push(part);
    }
    assert.deepEqual(parts, wanted);
  };
  await fc.assert(fc.property(sizes, sizes, check));
});

test("a huge size that a peer claims gets no memory", () => {
  assert.equal(new PartReader().take(2 ** 52), null);
});

test(
  "a large part that arrives byte by byte takes little more memory than its bytes",
  FULL_TIER,
  () => {
    const reader = new PartReader();
    const part = Buffer.alloc(AWAITED_BYTES_MAX + 1, "0123456");
    const heapBytes = process.memoryUsage().heapUsed;
    for (let at = 0; at < part.length; at++) reader.push(part, at, at + 1);
    // An array for each byte would take 400 MiB. The rest of this allowance is for garbage.
    assert.ok(process.memoryUsage().heapUsed - heapBytes < 200 * 2 ** 20);
    assert.ok(part.equals(reader.take(part.length)!));
  },
);
