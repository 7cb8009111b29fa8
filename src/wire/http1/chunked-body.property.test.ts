import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../base/testing/fast-check.ts";
import { sized } from "../../base/testing/tier.ts";
import {
  ChunkedBody,
  COPIED_BYTES_MAX,
  KEPT_BYTES_MAX,
  SMALL_FLUSHES_MAX,
  type Wire,
} from "./chunked-body.ts";
import { Http1Reader } from "./message-reader.ts";

const HEAD = Buffer.from("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n");

/** Reads the bytes that it is given as late as its contract allows. */
class LateWire implements Wire {
  readonly copiesOnWrite: boolean;
  isBlocked = false;
  readonly buffers = new Set<ArrayBufferLike>();
  readonly #sent: Uint8Array[] = [HEAD];
  #queue: Uint8Array[] = [];

  constructor(copiesOnWrite: boolean) {
    this.copiesOnWrite = copiesOnWrite;
  }

  write(bytes: Uint8Array): void {
    this.buffers.add(bytes.buffer);
    this.#queue.push(bytes);
    if (!this.isBlocked) this.#drain();
  }

  queuedBytes(): number {
    return this.#queue.reduce((sum, { length }) => sum + length, 0);
  }

  end(): void {
    this.#drain();
  }

  /** The body that the other side has read, which must be complete. */
  received(): Buffer {
    const parts: Uint8Array[] = [];
    let ends = 0;
    const handler = {
      onHead: () => {},
      onBody: (bytes: Uint8Array, start: number, end: number) => {
        parts.push(Buffer.from(bytes.subarray(start, end)));
      },
      onEnd: () => void (ends += 1),
      onMalformed: assert.fail,
    };
    new Http1Reader(handler, true).push(Buffer.concat(this.#sent));
    assert.equal(ends, 1);
    return Buffer.concat(parts);
  }

  #drain(): void {
    for (const bytes of this.#queue) this.#sent.push(this.copiesOnWrite ? bytes.slice() : bytes);
    this.#queue = [];
  }
}

test("a body arrives as appended, however long the connection keeps the buffers", async () => {
  const around = (size: number) => fc.integer({ min: size - 30, max: size + 30 });
  const size = fc.oneof(fc.nat(20), fc.nat(40_000), around(16 * 1024), around(COPIED_BYTES_MAX));
  const steps = fc.array(fc.record({ size, flushes: fc.boolean(), isBlocked: fc.boolean() }));
  await fc.assert(
    fc.property(fc.boolean(), steps, (copiesOnWrite, all) => {
      const wire = new LateWire(copiesOnWrite);
      const body = new ChunkedBody(wire);
      const parts = all.map((step, at) => {
        const part = Buffer.alloc(step.size, `${at},`);
        body.write(part);
        wire.isBlocked = step.isBlocked;
        if (step.flushes) body.flush();
        return part;
      });
      body.end();
      assert.ok(wire.received().equals(Buffer.concat(parts)));
    }),
    { numRuns: sized({ quick: 50, full: 500 }) },
  );
});

test("megabytes to a connection that keeps up leave no garbage", () => {
  const wire = new LateWire(true);
  const body = new ChunkedBody(wire);
  for (let round = 0; round < 100; round += 1) {
    body.write(new Uint8Array(64 * 1024));
    body.flush();
  }
  assert.equal(wire.buffers.size, 1);
});

test("a large buffer is reused while large flushes go on, and a huge one never", () => {
  const wire = new LateWire(true);
  const body = new ChunkedBody(wire);
  const sent: Buffer[] = [];
  const flush = (...sizes: number[]): void => {
    for (const size of sizes) body.write(sent[sent.push(Buffer.alloc(size, sent.length)) - 1]!);
    body.flush();
  };
  for (let round = 0; round < 2; round += 1) {
    flush(COPIED_BYTES_MAX + 1);
    for (let count = 0; count < SMALL_FLUSHES_MAX; count += 1) flush(1);
  }
  assert.ok(wire.buffers.size === 1 && body.bytes.length > COPIED_BYTES_MAX);
  flush(1);
  assert.ok(body.bytes.length < COPIED_BYTES_MAX);
  flush(9, KEPT_BYTES_MAX, KEPT_BYTES_MAX + 1);
  assert.ok(body.bytes.length < COPIED_BYTES_MAX);
  body.end();
  assert.ok(wire.received().equals(Buffer.concat(sent)));
});
