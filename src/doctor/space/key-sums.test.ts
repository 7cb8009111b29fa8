import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../base/testing/fast-check.ts";
import { crc32c } from "../../base/crc32c.ts";
import { KeySums } from "./key-sums.ts";

/** Each pair has one of the two hashes in common. The second differs by the CRC's polynomial. */
const SAME_FNV = ["costarring", "liquid"].map((text) => Buffer.from(text));
const SAME_CRC = ["0000000000", "f176ec0501"].map((text) => Buffer.from(text, "hex"));

test("each key is reported once, at its last change, with all of its versions", async () => {
  assert.equal(crc32c(SAME_CRC[0]!), crc32c(SAME_CRC[1]!));
  const change = fc.record({
    key: fc.constantFrom(...SAME_FNV, ...SAME_CRC),
    bytes: fc.nat(),
    isDeletion: fc.boolean(),
  });
  const property = fc.property(fc.array(change), (changes) => {
    const sums = new KeySums(new Set(changes.map(({ key }) => key)).size);
    for (const { key, bytes } of changes) sums.add(key, bytes);
    for (const each of changes) {
      const own = changes.filter(({ key }) => key === each.key);
      const old = each.isDeletion ? own : own.slice(0, -1);
      const usage = {
        keys: own.length - old.length,
        liveBytes: each.isDeletion ? 0 : each.bytes,
        oldVersions: old.length,
        historyBytes: old.reduce((sum, { bytes }) => sum + bytes, 0),
      };
      const expected = each === own.at(-1) ? usage : null;
      assert.deepEqual(sums.take(each.key, each.bytes, each.isDeletion), expected);
    }
  });
  await fc.assert(property);
  assert.throws(() => new KeySums(0).add(SAME_CRC[0]!, 1), /keysMax/);
});
