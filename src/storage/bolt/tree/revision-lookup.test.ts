import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../base/prng.ts";
import { newSpan } from "../../../base/span.ts";
import { VirtualClock } from "../../../sim/world/clock.ts";
import { VirtualDisk } from "../../../sim/world/disk.ts";
import { CHANGE_READS_MAX, newChangeBatch } from "../../backend/backend.ts";
import type { BackendReader, BackendRoot, ChangeId } from "../../backend/backend.ts";
import { openBolt } from "./bolt-backend.ts";

const SEED = 20261121;
const VALUE_BYTES = 200;
const ROUNDS = 60;
const CHANGES_PER_ROUND = 400;
const LOOKUPS_PER_ROUND = 400;

/** A number that the value of a change begins with. */
function markOf(main: number, sub: number): number {
  return (main * 31 + sub) % 251;
}

/** Asserts that exactly the changes in `live` are found; each is given as main × 4 + sub. */
function assertFinds(reader: BackendReader, live: ReadonlySet<number>, prng: Prng, end: number) {
  const out = newSpan();
  for (let i = 0; i < LOOKUPS_PER_ROUND; i++) {
    const id = prng.below(end + 8);
    const main = Math.floor(id / 4);
    assert.equal(reader.getChange(main, id % 4, out), live.has(id), `change ${main}.${id % 4}`);
    if (live.has(id)) assert.equal(out.bytes[out.start], markOf(main, id % 4), `value of ${id}`);
  }
}

test(`lookups stay right while pages are given up and rewritten (seed ${SEED})`, () => {
  const clock = new VirtualClock();
  const disk = new VirtualDisk({ clock, seed: SEED, latencyMs: { min: 0, max: 3 } });
  const backend = openBolt({ disk, path: "/db", onFailure: (error) => assert.fail(`${error}`) });
  const prng = new Prng(SEED);
  const live = new Set<number>();
  const out = newSpan();
  let root: { readonly reader: BackendRoot; readonly live: ReadonlySet<number> } | null = null;
  let end = 4;
  for (let round = 0; round < ROUNDS; round++) {
    for (let i = 0; i < CHANGES_PER_ROUND; i++) {
      end += 1 + prng.below(5);
      const change = { main: Math.floor(end / 4), sub: end % 4, isTombstone: false };
      backend.appendChange(change, VALUE_BYTES, out);
      out.bytes[out.start] = markOf(change.main, change.sub);
      live.add(end);
    }
    // Deletes half of the old changes, page by page: branches shrink, are joined, and used again.
    const from = prng.below(end);
    for (const id of [...live].filter((id) => id >= from && id < from + 1500)) {
      if (prng.below(4) === 0) continue;
      assert.equal(backend.deleteChange(Math.floor(id / 4), id % 4), true);
      live.delete(id);
    }
    if (round % 3 !== 0) backend.commit();
    if (round % 7 === 0) {
      root?.reader.close();
      root = { reader: backend.openRoot(), live: new Set(live) };
    }
    clock.runFor(prng.below(20));
    assertFinds(backend, live, prng, end);
    if (root !== null) assertFinds(root.reader, root.live, prng, end);
  }
});

test(`a batch in any order is found up to its first missing change (seed ${SEED})`, () => {
  const disk = new VirtualDisk({ clock: new VirtualClock(), seed: SEED });
  const backend = openBolt({ disk, path: "/db", onFailure: (error) => assert.fail(`${error}`) });
  const prng = new Prng(SEED);
  const out = newSpan();
  const all: (ChangeId & { readonly isThere: boolean })[] = [];
  // Neighbours differ in their subs, in the low halves of their mains, or only in the high ones.
  for (let main = 1; all.length < 5000; main += prng.below(4) === 0 ? 2 ** 32 : 1) {
    const subs = prng.below(3) === 0 ? 1 + prng.below(40) : 1;
    for (let sub = 0; sub < subs; sub++) {
      const change = { main, sub, isTombstone: false, isThere: prng.below(100) > 0 };
      if (change.isThere) {
        backend.appendChange(change, VALUE_BYTES, out);
        Buffer.from(out.bytes.buffer).writeUInt16LE(all.length, out.bytes.byteOffset + out.start);
      }
      all.push(change);
    }
  }
  backend.commit();
  const batch = newChangeBatch(CHANGE_READS_MAX);
  for (let round = 0; round < 1000; round++) {
    const leafIndex = [prng.below(all.length)];
    while (leafIndex.length < CHANGE_READS_MAX) {
      const step = prng.below(4) === 0 ? prng.below(41) - 20 : 1;
      leafIndex.push((leafIndex.at(-1)! + step + all.length) % all.length);
    }
    batch.count = leafIndex.length;
    batch.mains.set(leafIndex.map((place) => all[place]!.main));
    batch.subs.set(leafIndex.map((place) => all[place]!.sub));
    const missing = leafIndex.findIndex((place) => !all[place]!.isThere);
    const wanted = missing < 0 ? leafIndex : leafIndex.slice(0, missing);
    const values = Array.from({ length: backend.getChanges(batch) }, (_, at) =>
      Buffer.from(batch.bytes[at]!.subarray(batch.starts[at], batch.ends[at])),
    );
    assert.deepEqual(
      values.map((value) => value.readUInt16LE()),
      wanted,
    );
    assert.ok(values.every(({ length }) => length === VALUE_BYTES));
  }
});
