import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../base/testing/fast-check.ts";
import { copyOfSpan, newSpan } from "../../base/span.ts";
import { createPutRequest, encodePutRequestToBytes } from "../../proto/gen/etcdserverpb.ts";
import { ByteWriter } from "../../base/byte-writer.ts";
import { peekPutKey } from "./put-entry.ts";

const SEED = 32;

function entryOf(key: Uint8Array, valueBytes: number): Uint8Array {
  const value = new Uint8Array(valueBytes);
  const put = encodePutRequestToBytes({ ...createPutRequest(), key, value });
  const out = new ByteWriter();
  out.byte(0x22);
  out.varint(put.length);
  out.raw(put, 0, put.length);
  return out.bytes.slice(0, out.length);
}

test(`the short key of a put is peeked without reading past the entry (seed ${SEED})`, async () => {
  const keys = fc.uint8Array({ minLength: 1, maxLength: 200, size: "max" });
  const property = fc.property(keys, fc.nat(20_000), fc.nat(210), (key, valueBytes, cut) => {
    const entry = entryOf(key, valueBytes);
    const found = newSpan();
    assert.equal(peekPutKey(entry, found), key.length < 128);
    if (key.length < 128) assert.deepEqual(copyOfSpan(found), key);
    if (peekPutKey(entry.subarray(0, cut), found)) assert.ok(found.end <= cut);
  });
  await fc.assert(property, { seed: SEED });
});
