import assert from "node:assert/strict";
import { test } from "node:test";
import { BufferPool } from "../../base/buffer-pool.ts";
import { OutputBuffer } from "./output.ts";

const KIB = 1024;

test("a connection whose socket is behind gets its slabs back once all was taken", () => {
  const out = new OutputBuffer(new BufferPool());
  const seen = new Set<ArrayBufferLike>();
  for (let round = 0; round < 20; round += 1) {
    // The socket takes the output of eight iterations, and only then says that it was sent.
    for (let iteration = 0; iteration < 8; iteration += 1) {
      out.reserve(40 * KIB);
      out.end += 40 * KIB;
      seen.add(out.take()!.buffer);
    }
    out.recycle();
  }
  assert.ok(seen.size < 24, `${seen.size} slabs for ${20 * 8 * 40} KiB`);
});

test("a slab that was outgrown is free at once, unless some of it was taken", () => {
  for (const isTaken of [false, true]) {
    const pool = new BufferPool();
    const out = new OutputBuffer(pool);
    out.reserve(100 * KIB);
    const first = out.bytes;
    out.end += 100 * KIB;
    if (isTaken) out.take();
    out.reserve(180 * KIB);
    assert.equal(pool.take(first.length).buffer === first.buffer, !isTaken);
  }
});
