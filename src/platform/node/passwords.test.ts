import assert from "node:assert/strict";
import { test } from "node:test";
import { nativeBcrypt, NODE_PASSWORDS, WORKER_BCRYPT } from "./passwords.ts";

test("the native library and the fallback salt their hashes, and accept each other's", async () => {
  const both = [await nativeBcrypt(), WORKER_BCRYPT];
  for (const [writer, reader] of [both, both.toReversed()]) {
    const hash = await writer.hash("pä\0ss", 4);
    assert.notEqual(await writer.hash("pä\0ss", 4), hash);
    assert.equal(await reader.verify("pä\0ss", hash), true);
    assert.equal(await reader.verify("pä", hash), false);
  }
});

test("an empty or malformed hash matches no password", async () => {
  for (const hash of [
    "",
    "x",
    `$2a$99$${"a".repeat(53)}`,
    `$2a$04$${"a".repeat(21)}${"ä".repeat(16)}`,
  ]) {
    assert.equal(await new Promise((done) => NODE_PASSWORDS.verify("", hash, done)), false);
    assert.equal(await WORKER_BCRYPT.verify("", hash), false);
  }
});
