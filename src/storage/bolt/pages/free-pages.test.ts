import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../base/prng.ts";
import { FreePages } from "./free-pages.ts";

const SEED = 20261220;

/** The first of `count` free pages side by side in [from, to), found in the simplest way. */
function firstOf(free: ReadonlySet<number>, count: number, from: number, to: number): number {
  for (let first = from; first + count <= to; first += 1) {
    let run = 0;
    while (run < count && free.has(first + run)) run += 1;
    if (run === count) return first;
  }
  return -1;
}

test(`runs of free pages are found wherever they are, seed ${SEED}`, () => {
  const prng = new Prng(SEED);
  for (let world = 0; world < 60; world += 1) {
    const pages = 1 + prng.below(400);
    const share = [0.1, 0.5, 0.9, 0.99][world % 4]!;
    const real = new FreePages();
    const twin = new Set<number>();
    const add = (id: number): void => {
      if (twin.has(id)) return;
      twin.add(id);
      real.add(id, 1);
    };
    add(pages - 1);
    for (let id = 0; id < pages; id += 1) if (prng.chance(share)) add(id);
    for (let step = 0; step < 60; step += 1) {
      const count = 2 + prng.below(prng.chance(0.5) ? 6 : 100);
      const end = prng.below(pages + 1);
      const aimed = firstOf(twin, count, 0, end);
      assert.equal(real.fitsBelow(count, end), aimed >= 0);
      const first = real.take(count);
      assert.equal(first, firstOf(twin, count, 0, pages));
      for (let id = first; first >= 0 && id < first + count; id += 1) assert.ok(twin.delete(id));
      assert.equal(real.count, twin.size);
      for (let more = prng.below(20); more > 0; more -= 1) add(prng.below(pages));
    }
  }
});

test("a run that is nowhere is not looked for page by page", () => {
  let looks = 0;
  class Counted extends FreePages {
    override has(id: number): boolean {
      looks += 1;
      return super.has(id);
    }
  }
  const free = new Counted();
  // Two thirds of a GiB are free, but no two free pages are side by side.
  const pages = 512 * 1024;
  for (let id = 0; id < pages; id += 3) free.add(id, 1);
  looks = 0;
  for (let values = 0; values < 100; values += 1) assert.equal(free.take(3), -1);
  assert.ok(looks < pages / 32, `${looks} looks`);
});

test("a run that was missing is found when a page of a later block completes it", () => {
  for (const count of [2, 30, 4096, 4097, 10_000]) {
    const free = new FreePages();
    const first = 4095;
    free.add(100_000, 1);
    free.add(first, count - 1);
    assert.equal(free.take(count), -1);
    assert.ok(free.fitsBelow(count - 1, first + count - 1), "a shorter run is still found");
    free.add(first + count - 1, 1);
    assert.equal(free.take(count), first, `${count} pages`);
    assert.equal(free.take(1), 100_000);
  }
});
