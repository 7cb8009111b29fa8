import assert from "node:assert/strict";
import { test } from "node:test";
import { crc32 } from "node:zlib";
import { crc32c } from "../../../base/crc32c.ts";
import { MemoryDump } from "../../../base/memory-dump.ts";
import type { ChangeId } from "../../backend/backend.ts";
import { writeU32 } from "../pages/format.ts";
import { LeafBuilder } from "../pages/page-builder.ts";
import { REVISION_BYTES, TOMBSTONE_MARK, writeRevisionKey } from "../pages/revision-key.ts";
import { LeafOutlines } from "./leaf-outlines.ts";

const CHANGES: readonly ChangeId[] = [
  { main: 7, sub: 0, isTombstone: false },
  { main: 7, sub: 2 ** 31 - 1, isTombstone: true },
  { main: 2 ** 53 - 1, sub: 1, isTombstone: false },
];

/** A leaf that claims three pages. Value `index` is filled with `index + 1`. */
function leafOf(changes: readonly ChangeId[], valueBytes: number): Uint8Array {
  const leaf = new LeafBuilder();
  for (const [index, { main, sub, isTombstone }] of changes.entries()) {
    const keyEnd = REVISION_BYTES + (isTombstone ? 1 : 0);
    const pair = new Uint8Array(keyEnd + valueBytes).fill(index + 1);
    writeRevisionKey(pair, main, sub);
    if (isTombstone) pair[REVISION_BYTES] = TOMBSTONE_MARK;
    leaf.add(pair, { keyStart: 0, keyEnd, end: pair.length, flags: 0 });
  }
  const page = new Uint8Array(leaf.sizeBytes);
  writeU32(page, 0, 9);
  writeU32(page, 12, 2);
  leaf.finish({ pageBytes: 1024, newPage: () => ({ id: 9, page }) });
  return page;
}

test("an outline finds each value of its leaf, with both checksums", () => {
  const outlines = new LeafOutlines();
  const leaf = leafOf(CHANGES, 700);
  outlines.add(9, leaf);
  const outline = outlines.get(9)!;
  for (const [index, { main, sub }] of CHANGES.entries()) {
    assert.equal(outline.indexOf(main, sub), index);
    const start = outline.valueStart(index);
    const value = leaf.subarray(start, start + outline.valueBytes(index));
    assert.deepEqual(value, new Uint8Array(700).fill(index + 1));
    assert.equal(outline.checksum(index), crc32(value));
    assert.equal(outline.crc32c(index), crc32c(value));
  }
  assert.equal(outline.indexOf(7, 1), -1);
  assert.equal(outline.sizeBytes, leaf.length);
  const keys = leafOf(CHANGES, 0);
  const built = outline.keysPage({ bytes: new Uint8Array(999).fill(0xff) });
  assert.deepEqual(built.subarray(0, keys.length), keys);
});

test("a single page has no outline, and neither has a leaf with other keys", () => {
  const outlines = new LeafOutlines();
  const single = leafOf(CHANGES, 10);
  writeU32(single, 12, 0);
  outlines.add(2, single);
  const foreign = leafOf(CHANGES, 0);
  outlines.add(3, foreign.fill(0x41, foreign.length - REVISION_BYTES));
  assert.equal(outlines.pages, 0);
});

test("outlines survive the reclaiming of the memory around them", () => {
  const outlines = new LeafOutlines();
  const changes = Array.from({ length: 100 }, (_, sub) => ({ main: 5, sub, isTombstone: false }));
  const leaf = leafOf(changes, 1);
  const ids = Array.from({ length: 2500 }, (_, at) => 10 * at);
  for (const id of ids) outlines.add(id, leaf);
  for (const id of ids) if (id % 1000 !== 0) outlines.delete(id);
  assert.ok(outlines.reclaim(1), "there is memory to reclaim");
  while (outlines.reclaim(65_536));
  assert.equal(outlines.pages, 25 * 3);
  for (const id of ids) assert.equal(outlines.get(id)?.page, id % 1000 === 0 ? id : undefined);
});

test("the memory of outlines is as checkpoints have it", () => {
  const outlines = new LeafOutlines();
  outlines.add(20_000, leafOf(CHANGES, 700));
  const dump = new MemoryDump();
  outlines.mirror(dump);
  const sum = crc32(JSON.stringify([dump.numbers, dump.pieces.map((piece) => crc32(piece))]));
  assert.equal(sum, 3197772782, `raise CHECKPOINT_VERSION, and expect ${sum}`);
});
