import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../base/testing/fast-check.ts";
import { encodeEntryToBytes } from "../../proto/gen/raftpb.ts";
import { decodeEntry, PayloadError, plainEntryIndex, plainEntryTerm } from "./codec.ts";

/** The index that `decodeEntry` reads; 0 when it refuses the bytes. */
function indexOf(bytes: Uint8Array): number {
  try {
    return decodeEntry(bytes).index;
  } catch (error) {
    assert.ok(error instanceof PayloadError);
    return 0;
  }
}

test("plainEntryIndex reads the entries of every etcd version", async () => {
  const entry = fc.record({
    type: fc.nat(2),
    term: fc.integer({ min: 1, max: 2 ** 40 }),
    index: fc.integer({ min: 1, max: 2 ** 48 }),
    data: fc.uint8Array({ maxLength: 200, size: "max" }),
  });
  await fc.assert(
    fc.property(entry, fc.nat(7), (fields, more) => {
      const short = encodeEntryToBytes(fields);
      const long = fields.type === 0 ? Uint8Array.of(8, 0, ...short) : short;
      for (const written of [short, long]) {
        const bytes = Uint8Array.of(...new Uint8Array(more).fill(8), ...written, 1);
        const found = plainEntryIndex(bytes, more, more + written.length);
        // No writer makes entries this short, so `plainEntryIndex` may leave them to `decodeEntry`.
        assert.ok(found === fields.index || (found === 0 && written.length < 6));
        if (found !== 0) assert.equal(plainEntryTerm(bytes, more), fields.term);
      }
    }),
  );
});

test("plainEntryIndex returns 0 for malformed entries", () => {
  for (const type of [0, 1]) {
    const whole = encodeEntryToBytes({ type, term: 3, index: 700, data: new Uint8Array(20) });
    for (let at = 0; at < whole.length; at += 1) {
      assert.equal(plainEntryIndex(whole, 0, at), at < 6 ? 0 : indexOf(whole.subarray(0, at)));
      for (let bit = 0; bit < 8; bit += 1) {
        const damaged = whole.with(at, whole[at]! ^ (1 << bit));
        const found = plainEntryIndex(damaged, 0, damaged.length);
        if (found !== 0) assert.equal(found, indexOf(damaged), `byte ${at}, bit ${bit}`);
      }
    }
  }
});
