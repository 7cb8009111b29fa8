import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../base/prng.ts";
import { newSpan } from "../../base/span.ts";
import { utf8 } from "../../base/testing/bytes.ts";
import { openStore } from "../../state/mvcc/store/kv-store.ts";
import type { KvStore } from "../../state/mvcc/store/store.ts";
import { openMemoryBackend } from "../../storage/testing/memory/memory-backend.ts";
import { prefixOf } from "./key-names.ts";
import { QueueScan } from "./queue-scan.ts";

const SEED = 5;

/** The keys below "l/" by age, as they are kept beside the store. */
function randomKeys(store: KvStore, prng: Prng, writes: number): [string, number][] {
  const created = new Map<string, number>();
  for (let left = writes; left > 0; left -= 1) {
    const length = prng.below(40) === 0 ? 9000 : 1;
    const key = `l/${prng.below(writes)}${"x".repeat(length)}`;
    const revision = store.begin();
    if (prng.below(3) === 0) {
      if (store.delete(newSpan(utf8(key)))) created.delete(key);
    } else {
      store.put(newSpan(utf8(key)), newSpan(), 0n);
      if (!created.has(key)) created.set(key, revision);
    }
    store.end();
  }
  return [...created].sort((a, b) => a[1] - b[1]);
}

test("a scan finds the oldest keys without gaps, despite concurrent writes", () => {
  const prng = new Prng(SEED);
  for (const writes of [0, 1, 50, 600, 3000]) {
    const store = openStore({ backend: openMemoryBackend(), hashSeed: SEED });
    store.begin();
    for (const other of ["l", "l.", "l0", "k/1"]) store.put(newSpan(utf8(other)), newSpan(), 0n);
    store.end();
    const wanted = randomKeys(store, prng, writes);
    const scan = new QueueScan(store, prefixOf(utf8("l")), 0);
    for (let end = scan.step(0); end === false; end = scan.step(0)) randomKeys(store, prng, 20);
    const found = scan.take();
    scan.close();
    assert.deepEqual(
      found.map(({ key, createRevision }) => [new TextDecoder().decode(key), createRevision]),
      wanted.slice(0, found.length),
    );
    assert.ok(found.length === wanted.length || found.length > 5, `${found.length} of ${writes}`);
    assert.ok(found.length <= 256);
  }
});
