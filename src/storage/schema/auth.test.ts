import assert from "node:assert/strict";
import { test } from "node:test";
import { newSpan, copyOfSpan } from "../../base/span.ts";
import { fromHex, utf8 } from "../../base/testing/bytes.ts";
import { openMemoryBackend } from "../testing/memory/memory-backend.ts";
import { beginAuthRevision } from "./auth.ts";

test("a database without users begins at revision 1, and one that has another keeps it", () => {
  for (const stored of [null, "0000000000000007"]) {
    const backend = openMemoryBackend();
    const key = utf8("authRevision");
    if (stored !== null) backend.put("auth", key, fromHex(stored));
    beginAuthRevision(backend);
    const found = newSpan();
    assert.ok(backend.get("auth", key, found));
    assert.deepEqual(copyOfSpan(found), fromHex(stored ?? "0000000000000001"));
  }
});
