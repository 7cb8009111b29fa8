import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../base/prng.ts";
import { SlabCopier } from "./slab-copier.ts";
import { Timers } from "./timers.ts";

const SEED = Number(process.env["SEED"] ?? 1);

test(`timers come by time, then by number (SEED=${SEED})`, () => {
  const prng = new Prng(SEED);
  const timers = new Timers();
  const left: { readonly atMs: number; readonly number: number }[] = [];
  const seen: number[] = [];
  for (let number = 1; number <= 3000; number += 1) {
    const atMs = prng.below(50);
    left.push({ atMs, number });
    timers.push(atMs, number, () => seen.push(number));
    if (prng.chance(0.6)) continue;
    left.sort((a, b) => a.atMs - b.atMs || a.number - b.number);
    const first = left.shift()!;
    assert.equal(timers.firstMs, first.atMs);
    assert.equal(timers.firstNumber, first.number);
    timers.pop()();
    assert.equal(seen.at(-1), first.number);
  }
  assert.equal(timers.size, left.length);
});

test("copies from one slab are independent", () => {
  const copier = new SlabCopier();
  const source = Uint8Array.from({ length: 5000 }, (_, at) => at);
  const copies = [1, 64, 65, 1000, 4096, 5000].map((end) => copier.copy(source, 0, end));
  const expected = copies.map(({ length }) => source.slice(0, length));
  source.fill(0);
  assert.deepEqual(copies, expected);
  copies[2]!.fill(9);
  assert.deepEqual(copies[3], expected[3]);
});
