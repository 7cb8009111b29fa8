import assert from "node:assert/strict";
import { test } from "node:test";
import { FileSnapshot } from "./file-snapshot.ts";
import { META_PAGES, NO_PAGE } from "./format.ts";

const PAGE_BYTES = 4096;
const PIECE_BYTES = 1000;

/** A page that counts how many of its bytes were copied. */
class CountedBytes extends Uint8Array {
  static copied = 0;

  override slice(start?: number, end?: number): Uint8Array<ArrayBuffer> {
    const copy = new Uint8Array(super.subarray(start, end));
    CountedBytes.copied += copy.length;
    return copy;
  }
}

test("reading a snapshot in chunks does not copy a large page for each", () => {
  const largePages = 100;
  const large = new CountedBytes(largePages * PAGE_BYTES).map((_, at) => at % 251);
  const single = new CountedBytes(PAGE_BYTES).fill(7);
  const endPage = META_PAGES + largePages + 1;
  let isClosed = false;
  const snapshot = new FileSnapshot({
    source: {
      pageBytes: PAGE_BYTES,
      prepare: () => true,
      close: () => {},
      readUncached: (id) => (id === META_PAGES ? new CountedBytes(large.buffer) : single),
    },
    meta: { pageBytes: PAGE_BYTES, rootPage: 2, freeListPage: NO_PAGE, endPage, txid: 9 },
    isUsed: () => true,
    onClose: () => {
      isClosed = true;
    },
  });
  const all = new Uint8Array(snapshot.totalBytes);
  const piece = new Uint8Array(PIECE_BYTES);
  let at = 0;
  for (let read = snapshot.read(piece); read > 0; read = snapshot.read(piece)) {
    all.set(piece.subarray(0, read), at);
    at += read;
    // Between two reads the memory of single pages is used by others.
    if (at > (endPage - 1) * PAGE_BYTES) single.fill(0);
  }
  assert.equal(at, endPage * PAGE_BYTES);
  const start = META_PAGES * PAGE_BYTES;
  assert.deepEqual(Buffer.from(all.subarray(start, start + large.length)), Buffer.from(large));
  const last = all.subarray((endPage - 1) * PAGE_BYTES);
  assert.ok(last.every((byte) => byte === 7));
  assert.ok(CountedBytes.copied < 4 * PAGE_BYTES, `${CountedBytes.copied} bytes copied`);
  snapshot.close();
  assert.ok(isClosed);
});

test("free pages are not fetched", () => {
  const fetched: number[] = [];
  const snapshot = new FileSnapshot({
    source: {
      pageBytes: PAGE_BYTES,
      prepare: (id) => fetched.push(id) > 0,
      close: () => {},
      readUncached: () => new Uint8Array(PAGE_BYTES),
    },
    meta: { pageBytes: PAGE_BYTES, rootPage: 2, freeListPage: NO_PAGE, endPage: 100, txid: 9 },
    isUsed: (id) => id === 2 || id === 59 || id >= 100,
    onClose: () => {},
  });
  const piece = new Uint8Array(10 * PAGE_BYTES);
  do assert.ok(snapshot.prepare(piece.length, assert.fail));
  while (snapshot.read(piece) > 0);
  assert.deepEqual(fetched, [2, 59]);
});
