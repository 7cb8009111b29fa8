import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "./testing/fast-check.ts";
import { appendBytes, ChunkQueue, SMALL_CHUNK_BYTES } from "./chunk-queue.ts";

test("a queue returns the bytes in order, whatever the sizes of its chunks", async () => {
  const step = fc.oneof(fc.constant("shift"), fc.nat(3), fc.nat(2 * SMALL_CHUNK_BYTES));
  const property = fc.property(fc.array(step, { size: "medium" }), (steps) => {
    const queue = new ChunkQueue();
    const pushed: Buffer[] = [];
    const shifted: Uint8Array[] = [];
    for (const each of steps) {
      if (each === "shift") {
        const oldest = queue.peek();
        assert.equal(queue.shift(), oldest);
        shifted.push(oldest ?? Buffer.of());
        continue;
      }
      const chunk = Buffer.alloc(each, pushed.length + 1);
      pushed.push(Buffer.from(chunk));
      queue.push(chunk);
      if (each < SMALL_CHUNK_BYTES) chunk.fill(0);
    }
    shifted.push(...queue.shiftAll());
    assert.deepEqual(Buffer.concat(shifted), Buffer.concat(pushed));
    assert.equal(queue.peek(), undefined);
  });
  await fc.assert(property);
});

test("single bytes take a few arrays, also if the queue is looked at in between", () => {
  const queue = new ChunkQueue();
  for (let i = 0; i < 40_000; i++) {
    queue.push(Uint8Array.of(i));
    queue.peek();
  }
  assert.equal(queue.shiftAll().length, 3);
});

test("appending single bytes allocates a few buffers, with bounded slack", () => {
  const buffers = new Set<ArrayBufferLike>();
  let bytes: Uint8Array | null = null;
  for (let i = 0; i < 10_000; i++) {
    bytes = appendBytes(bytes, Uint8Array.of(i));
    buffers.add(bytes.buffer);
    assert.ok(bytes.buffer.byteLength <= 1.5 * bytes.length);
  }
  assert.ok(buffers.size < 30, `${buffers.size} buffers`);
});
