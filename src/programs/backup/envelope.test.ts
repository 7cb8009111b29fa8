import assert from "node:assert/strict";
import { createHash, randomBytes } from "node:crypto";
import { test } from "node:test";
import { seal, unseal } from "./envelope.ts";

const CONTENT = Buffer.from("content");
const KEYS = [randomBytes(32)];

/** What an attacker can do without the key. */
function withNewChecksum(name: string, file: Buffer): Buffer {
  const body = file.subarray(0, -32);
  return Buffer.concat([body, createHash("sha256").update(`${name}\0`).update(body).digest()]);
}

test("every flipped byte and every truncation is noticed", async () => {
  for (const keys of [null, KEYS]) {
    const file = await seal("a", CONTENT, keys);
    assert.deepEqual(await unseal("a", file, keys), CONTENT);
    for (let at = 0; at < file.length; at += 1) {
      const flipped = file.map((byte, place) => (place === at ? byte ^ 1 : byte));
      for (const bad of [flipped, file.subarray(0, at)]) {
        await assert.rejects(unseal("a", bad, keys), /a is damaged/);
      }
    }
  }
});

test("without the key, an encrypted file cannot be changed, renamed or replaced", async () => {
  const file = await seal("a", CONTENT, KEYS);
  await assert.rejects(unseal("b", withNewChecksum("b", file), KEYS), /b was changed/);
  file[file.length - 50]! ^= 1;
  await assert.rejects(unseal("a", withNewChecksum("a", file), KEYS), /a was changed/);
  await assert.rejects(unseal("a", await seal("a", CONTENT, null), KEYS), /a is not encrypted/);
});
