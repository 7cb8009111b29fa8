import assert from "node:assert/strict";
import { test } from "node:test";
import fc from "fast-check";
import { PartReader } from "./frames.ts";

test("parts are the same however their bytes arrive, and never change afterwards", () => {
  const sizes = fc.array(fc.integer({ min: 1, max: 200 }), { minLength: 1 });
  const check = (partSizes: number[], pushSizes: number[]): void => {
    const wanted = partSizes.map((length, n) => Uint8Array.from({ length }, (_, at) => n + at));
    const [all, reader] = [Buffer.concat(wanted), new PartReader()];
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
  fc.assert(fc.property(sizes, sizes, check));
});

test("a huge size that a peer claims gets no memory", () => {
  assert.equal(new PartReader().take(2 ** 52), null);
});
