import assert from "node:assert/strict";
import { test } from "node:test";
import { newSpan, copyOfSpan } from "../../base/span.ts";
import { bytesOf, textBytes } from "../../proto/testing/hex.ts";
import { openMemoryBackend } from "../testing/memory/memory-backend.ts";
import { beginAuthRevision } from "./auth.ts";

test("a database without users begins at revision 1, and one that has another keeps it", () => {
  for (const stored of [null, "0000000000000007"]) {
    const backend = openMemoryBackend();
    const key = textBytes("authRevision");
    if (stored !== null) backend.put("auth", key, bytesOf(stored));
    beginAuthRevision(backend);
    const found = newSpan();
    assert.ok(backend.get("auth", key, found));
    assert.deepEqual(copyOfSpan(found), bytesOf(stored ?? "0000000000000001"));
  }
});
