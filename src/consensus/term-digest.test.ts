import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../base/testing/bytes.ts";
import { termDigest } from "./term-digest.ts";

test("a digest is an unsigned CRC-32C that depends on request, index and earlier terms", () => {
  const a = utf8("123456789");
  const b = utf8("b");
  assert.equal(termDigest(0, a), 0xe3069283);
  const digests = [termDigest(5, a), termDigest(5, b), termDigest(6, a), termDigest(5, a, 77)];
  assert.equal(new Set(digests).size, 4);
});
