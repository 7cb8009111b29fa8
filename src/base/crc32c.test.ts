import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "./testing/fast-check.ts";
import type * as Crc from "./crc32c.ts";
import { crc32c, crc32cCombine, crc32cOfView, crc32cUpdate } from "./crc32c.ts";
import { utf8 } from "./testing/bytes.ts";

/** Bit by bit, straight from the definition. */
function slow(crc: number, bytes: Uint8Array): number {
  let c = ~crc >>> 0;
  for (const byte of bytes) {
    c ^= byte;
    for (let i = 0; i < 8; i++) c = c & 1 ? (c >>> 1) ^ 0x82f63b78 : c >>> 1;
  }
  return ~c >>> 0;
}

test("known values", () => {
  assert.equal(crc32c(utf8("123456789")), 0xe3069283);
  assert.equal(crc32c(utf8("")), 0);
  // RFC 3720 B.4: 32 bytes of zeros, of ones, ascending, descending.
  assert.equal(crc32c(new Uint8Array(32)), 0x8a9136aa);
  assert.equal(crc32c(new Uint8Array(32).fill(0xff)), 0x62a8ab43);
  assert.equal(crc32c(Uint8Array.from({ length: 32 }, (_, i) => i)), 0x46dd794e);
  assert.equal(crc32c(Uint8Array.from({ length: 32 }, (_, i) => 31 - i)), 0x113fdb5c);
});

test("equals the definition for all lengths and cuts", async () => {
  // Unless told, lengths stay around ten.
  const bytes = fc.uint8Array({ maxLength: 100, size: "max" });
  await fc.assert(
    fc.property(bytes, fc.nat(100), fc.nat(0xffffffff), (data, cut, seed) => {
      const at = Math.min(cut, data.length);
      const whole = slow(seed, data);
      assert.equal(crc32cUpdate(seed, data, 0, data.length), whole);
      const view = new DataView(Uint8Array.of(1, 2, 3, ...data, 4).buffer, 3);
      assert.equal(crc32cOfView(seed, view, at, data.length), slow(seed, data.subarray(at)));
      const first = crc32cUpdate(seed, data, 0, at);
      assert.equal(crc32cUpdate(first, data, at, data.length), whole);
    }),
  );
});

test("a checksum continues over a block of which only the checksum is known", () => {
  const bytes = Uint8Array.from({ length: 300_000 }, (_, at) => Math.imul(at, at) >>> 5);
  for (const cut of [0, 1, 17, 37_857, 299_999, 300_000]) {
    const combined = crc32cCombine(crc32c(bytes, 0, cut), crc32c(bytes, cut), bytes.length - cut);
    assert.equal(combined, crc32c(bytes), `cut at ${cut}`);
  }
});

test("each function is right when it computes the first checksum of its thread", async () => {
  // Another URL gives another instance of the module, whose tables are still empty.
  const fresh = (name: string) => import(`./crc32c.ts?${name}`) as Promise<typeof Crc>;
  const bytes = new TextEncoder().encode("123456789");
  assert.equal((await fresh("bytes")).crc32c(bytes), 0xe3069283);
  assert.equal((await fresh("view")).crc32cOfView(0, new DataView(bytes.buffer), 0, 9), 0xe3069283);
});
