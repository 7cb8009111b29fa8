import assert from "node:assert/strict";
import { test } from "node:test";
import { copyOfSpan, newSpan } from "../../../base/span.ts";
import { ChecksummedDatabase, DB } from "../../testing/checksummed-database.ts";
import { LeafLengths } from "../cache/leaf-lengths.ts";
import { LeafBuilder } from "./page-builder.ts";

/** With its key, a value takes three sectors of a leaf with four. Its last sector is zeros. */
const valueOf = (main: number): Uint8Array => new Uint8Array(1300).fill(main, 0, 700);

function opened() {
  const database = new ChecksummedDatabase(1);
  const [first, span] = [database.open(), newSpan()];
  for (let main = 1; main <= 9; main += 1) {
    first.appendChange({ main, sub: 0, isTombstone: false }, 1300, span);
    span.bytes.set(valueOf(main), span.start);
  }
  first.commit();
  database.close(first);
  const [backend, { disk }] = [database.open(), database];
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

test("a lookup, a seek and a scan each read a long leaf once, without its padding", () => {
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
  assert.deepEqual([cursor.next(), cursor.main], [true, 6]);
  assert.deepEqual(
    reads.map(({ bytes }) => bytes),
    [1536, 1536, 1536, 1536],
  );
});

test("a long leaf that is deleted at a cursor is freed whole, and is not read again", () => {
  const { backend, span, reads } = opened();
  const [cursor, usedBytes] = [backend.changes(), backend.sizeInUseBytes];
  while (cursor.next() && cursor.main < 5);
  const { offset } = reads.splice(0).at(-1)!;
  assert.ok(!backend.deleteChange(5, 1, cursor));
  assert.ok(!backend.deleteChange(10, 0, cursor));
  reads.length = 0;
  assert.ok(backend.deleteChange(5, 0, cursor));
  assert.ok(!backend.deleteChange(5, 0, cursor));
  backend.commit();
  assert.ok(!reads.some((read) => read.offset === offset));
  assert.equal(usedBytes - backend.sizeInUseBytes, 2048);
  assert.ok(!backend.deleteChange(5, 0, cursor));
  const found = [4, 5, 6].map((main) => backend.getChange(main, 0, span));
  assert.deepEqual(found, [true, false, true]);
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

test("a long leaf is lone only while it has one change; those of etcd have two", () => {
  const lengths = new LeafLengths(1024);
  for (const count of [1, 2, 1, 0]) {
    const [leaf, page] = [new LeafBuilder(), new Uint8Array(2048)];
    while (leaf.count < count)
      leaf.add(valueOf(1), { keyStart: 0, keyEnd: 17, end: 600, flags: 0 });
    leaf.finish({ pageBytes: 1024, newPage: () => ({ id: 7, page }) });
    lengths.set(7, count === 0 ? null : page);
    assert.deepEqual([lengths.isLone(7), lengths.get(7)], [count === 1, count === 0 ? 0 : 2]);
  }
});

test("damage in the last sector that is read is found", () => {
  const healthy = opened();
  healthy.backend.getChange(5, 0, healthy.span);
  const { backend, disk, span } = opened();
  disk.flip(DB, healthy.reads[0]!.offset + 1300, 1);
  assert.throws(() => backend.getChange(5, 0, span), /checksum/u);
  const cursor = backend.changes();
  assert.throws(() => {
    while (cursor.next());
  }, /checksum/u);
  assert.throws(() => backend.deleteChange(5, 0), /checksum/u);
});
