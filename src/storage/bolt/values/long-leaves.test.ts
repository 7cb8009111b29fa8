import assert from "node:assert/strict";
import { test } from "node:test";
import { crc32c } from "../../../base/crc32c.ts";
import { copyOfSpan, newSpan } from "../../../base/span.ts";
import { ChecksummedDatabase, DB } from "../../testing/checksummed-database.ts";

/** With its key, a value takes two pages alone. Three values share a leaf of four pages. */
const valueOf = (main: number): Uint8Array => new Uint8Array(1300).fill(main, 0, 700);

function opened() {
  const database = new ChecksummedDatabase(1);
  const first = database.open();
  const span = newSpan();
  for (let main = 1; main <= 9; main += 1) {
    first.appendChange({ main, sub: 0, isTombstone: false }, 1300, span);
    span.bytes.set(valueOf(main), span.start);
  }
  first.commit();
  database.close(first);
  const backend = database.open();
  const { disk } = database;
  backend.getChange(1, 0, span);
  const reads: { offset: number; bytes: number }[] = [];
  const readSync = disk.readSync.bind(disk);
  disk.readSync = (file, target, offset, ...part) => {
    const bytes = readSync(file, target, offset, ...part);
    reads.push({ offset, bytes });
    return bytes;
  };
  return { backend, disk, span, reads };
}

test("a lookup, a seek and a scan each read only their value, and only once", () => {
  const { backend, span, reads } = opened();
  assert.ok(backend.getChange(2, 0, span));
  assert.deepEqual(copyOfSpan(span), valueOf(2));
  const cursor = backend.changes();
  for (const main of [4, 5]) {
    if (main === 4) cursor.seek(main, 0);
    else cursor.next();
    cursor.seek(main, 0);
    assert.ok(cursor.next());
    assert.deepEqual(copyOfSpan(cursor.value), valueOf(main));
  }
  assert.ok(backend.deleteChange(5, 0, cursor));
  cursor.seek(5, 0);
  assert.equal(cursor.next(), true);
  assert.equal(cursor.main, 6);
  assert.deepEqual(
    reads.map(({ bytes }) => bytes),
    [1300, 1300, 1300, 1300],
  );
});

test("a long leaf whose changes are all deleted at a cursor is freed, and is never read", () => {
  const { backend, span, reads } = opened();
  const cursor = backend.changes();
  const usedBytes = backend.sizeInUseBytes;
  assert.ok(!backend.deleteChange(10, 0, cursor));
  reads.length = 0;
  cursor.seek(4, 0);
  for (const main of [4, 5, 6]) {
    assert.ok(cursor.next(1300));
    assert.deepEqual(cursor.unread, { bytes: 1300, crc32c: crc32c(valueOf(main)) });
    assert.ok(backend.deleteChange(main, 0, cursor));
    assert.ok(!backend.deleteChange(main, 0, cursor));
  }
  backend.commit();
  assert.ok(
    reads.every(({ bytes }) => bytes === 1024),
    "only single pages are read",
  );
  assert.equal(usedBytes - backend.sizeInUseBytes, 4096);
  assert.ok(!backend.deleteChange(6, 0, cursor));
  assert.ok(!backend.deleteChange(7, 1, cursor));
  const found = [3, 4, 5, 6, 7].filter((main) => backend.getChange(main, 0, span));
  assert.deepEqual(found, [3, 7]);
});

test("any deletions leave exactly the other values, also beside an append", () => {
  const mains = [4, 5, 6, 7, 8, 9];
  for (let mask = 0; mask < 2 ** mains.length; mask += 1) {
    const { backend, span } = opened();
    const deleted = mains.filter((_, at) => (mask & (1 << at)) !== 0);
    for (const main of deleted) backend.deleteChange(main, 0);
    backend.appendChange({ main: 10, sub: 0, isTombstone: false }, 1300, span);
    span.bytes.set(valueOf(10), span.start);
    backend.commit();
    for (const main of [...mains, 10]) {
      const found = backend.getChange(main, 0, span) ? copyOfSpan(span) : null;
      assert.deepEqual(found, deleted.includes(main) ? null : valueOf(main));
    }
  }
});

test("the values that a deletion moves count as a part of the open batch", () => {
  const { backend } = opened();
  backend.deleteChange(5, 0);
  backend.maintain(0);
  assert.equal(backend.rewrittenBytes, 4096);
  assert.ok(backend.pendingBytes > 4096);
  backend.commit();
  assert.equal(backend.pendingBytes, 0);
});

test("an append keeps the last leaf, unless that is deleted in the same batch", () => {
  for (const isDeleted of [false, true]) {
    const { backend, span } = opened();
    if (isDeleted) assert.ok(backend.deleteChange(9, 0));
    backend.appendChange({ main: 10, sub: 0, isTombstone: false }, 1300, span);
    backend.commit();
    const found = [8, 9, 10].map((main) => backend.getChange(main, 0, span));
    assert.deepEqual(found, [true, !isDeleted, true]);
  }
});

test("damage in the last byte of a value is found", () => {
  const healthy = opened();
  healthy.backend.getChange(5, 0, healthy.span);
  const { backend, disk, span } = opened();
  disk.flip(DB, healthy.reads[0]!.offset + 1299, 1);
  assert.throws(() => backend.getChange(5, 0, span), /checksum/u);
  const cursor = backend.changes();
  assert.throws(() => {
    while (cursor.next());
  }, /checksum/u);
  assert.throws(() => backend.deleteChange(5, 0), /checksum/u);
});
