import assert from "node:assert/strict";
import { test } from "node:test";
import { crc32 } from "node:zlib";
import { Prng } from "../../../base/prng.ts";
import { copyOfSpan, newSpan } from "../../../base/span.ts";
import { FULL_TIER, sized } from "../../../base/testing/tier.ts";
import {
  assertSound,
  commitAll,
  fileBytes,
  newWorld,
  openIn,
  PAGE_BYTES,
  PATH,
  runToEnd,
  settle,
  type World,
} from "../../testing/defragmentation-world.ts";
import { PageFile } from "../pages/page-file.ts";
import type { BoltBackend } from "./bolt-backend.ts";

const WINDOW_BYTES = 16 * 1024 * 1024;

/** Writes `count` values, and deletes every second one. */
function thinned(count: number, bytesOf: (main: number) => number) {
  const world = newWorld(1);
  const backend = openIn(world);
  const out = newSpan();
  for (let main = 1; main <= count; main += 1) {
    backend.appendChange({ main, sub: 0, isTombstone: false }, bytesOf(main), out);
    out.bytes.fill(main, out.start, out.end);
  }
  commitAll(world, backend);
  for (let main = 1; main <= count; main += 2) backend.deleteChange(main, 0);
  commitAll(world, backend);
  return { world, backend };
}

/** No value that stays fits into the gap that a deleted one leaves. */
const alternating = (main: number): number => (main % 2 === 0 ? 300_000 : 200_000);

/** The end of the pages, according to the newest commit on the disk. */
function endPageOf({ disk }: World): number {
  const file = disk.openSync(PATH, {});
  const { endPage } = new PageFile(disk, file, PATH).meta;
  disk.closeSync(file);
  return endPage;
}

function checksumOf(backend: BoltBackend): number {
  let sum = 0;
  for (const cursor = backend.changes(); cursor.next();) sum = crc32(copyOfSpan(cursor.value), sum);
  return sum;
}

test(
  "gaps that are shorter than every value are closed, with little working space",
  FULL_TIER,
  () => {
    const { world, backend } = thinned(200, alternating);
    const content = checksumOf(backend);
    const sizeBefore = backend.sizeBytes;
    runToEnd(world, backend, () => {
      assert.ok(backend.sizeBytes <= sizeBefore, "the working space counts for the quota");
      assert.ok(endPageOf(world) * PAGE_BYTES <= sizeBefore + WINDOW_BYTES);
    });
    assert.ok(fileBytes(world) < 1.07 * backend.sizeInUseBytes, `${fileBytes(world)} bytes`);
    assert.equal(checksumOf(backend), content);
    assertSound(world.disk, "after");
  },
);

test("a few values of any size leave no large gaps", () => {
  for (let seed = 1; seed <= sized({ quick: 2, full: 12 }); seed += 1) {
    const prng = new Prng(seed);
    const { world, backend } = thinned(40, () => Math.floor(2 ** (8 + 12 * prng.float())));
    runToEnd(world, backend);
    assert.ok(fileBytes(world) < 1.06 * backend.sizeInUseBytes + 400_000, `seed ${seed}`);
  }
});

test("the file does not grow beside a reader, or if that is forbidden", () => {
  for (const hasReader of [true, false]) {
    const { world, backend } = thinned(20, alternating);
    const before = endPageOf(world);
    if (hasReader) backend.openRoot();
    const work = backend.newDefragmentation();
    work.mayGrow = () => hasReader;
    while (["working", "commit"].includes(work.step(() => false))) {
      backend.commit();
      settle(world, backend);
      assert.ok(endPageOf(world) <= before, hasReader ? "beside a reader" : "when forbidden");
    }
  }
});
