import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../base/prng.ts";
import { copyOfSpan, newSpan } from "../../../base/span.ts";
import { latin1 } from "../../../base/testing/bytes.ts";
import { decodeRangeResponse } from "../../../proto/gen/etcdserverpb.ts";
import { openMemoryBackend } from "../../../storage/testing/memory/memory-backend.ts";
import type { KeyRange } from "../types.ts";
import type { StoreData } from "./store-data.ts";
import { openStore } from "./kv-store.ts";
import type { FramedCopy, KvStore } from "./store.ts";

const span = (text: string) => newSpan(latin1(text));
const RANGE: KeyRange = { key: span("a"), end: span("zz") };
const ABSENT = 5000;
const SKIPS = 100;

function put(store: KvStore, key: string): number {
  store.begin();
  store.put(span(key), span("v"), 0n);
  return store.end();
}

/** Keys at `revision`, and many that came later: before, between and after them. */
interface Sparse {
  readonly store: KvStore;
  readonly revision: number;
  readonly keys: readonly string[];
  /** Records visited since the previous call. */
  readonly visits: () => number;
}

function sparse(): Sparse {
  const store = openStore({ backend: openMemoryBackend(), hashSeed: 1 });
  const keys = ["b", "m", "m0002500", "z"];
  for (const key of keys) put(store, key);
  const revision = store.currentRevision;
  for (const letter of ["a", "m", "zz"]) {
    for (let i = 0; i < ABSENT; i++) put(store, letter + String(i).padStart(7, "0"));
  }
  const { index } = store as unknown as StoreData;
  const stateAt = index.stateAt.bind(index);
  let count = 0;
  index.stateAt = (record, atRevision, out) => {
    count += 1;
    return stateAt(record, atRevision, out);
  };
  const visits = (): number => {
    const seen = count;
    count = 0;
    return seen;
  };
  return { store, revision, keys, visits };
}

function newCopy(bytes: number): FramedCopy {
  const target = new Uint8Array(bytes);
  return { target, offset: 0, limit: bytes, tag: 0x12, kvsMax: 99, kvs: 0, isAtEnd: false };
}

/** What may happen between two calls; the tree changes with each. */
const MEANWHILE: readonly [string, (store: KvStore, round: number) => void][] = [
  ["nothing", () => {}],
  ["keys are added", (store, round) => void put(store, `a0000000+${round}`)],
  [
    "keys are removed",
    (store, round) => {
      store.begin();
      const key = span(`m${String(ABSENT - 1 - round).padStart(7, "0")}`);
      store.delete(key);
      store.end();
      const { index } = store as unknown as StoreData;
      index.compact(index.find(key), store.currentRevision + 1);
    },
  ],
];

for (const [name, happens] of MEANWHILE) {
  test(`a cursor pauses after so many absent keys and goes on; meanwhile ${name}`, () => {
    const { store, revision, keys, visits } = sparse();
    const cursor = store.newCursor();
    cursor.open(RANGE, revision);
    const found: string[] = [];
    const key = newSpan();
    let calls = 0;
    for (; ; calls++) {
      cursor.skipsLeft = SKIPS;
      visits();
      const isFound = cursor.next();
      assert.ok(visits() <= SKIPS + 1);
      if (isFound) {
        cursor.readKey(key);
        found.push(Buffer.from(copyOfSpan(key)).toString());
      } else if (!cursor.isPaused) break;
      happens(store, calls);
    }
    assert.deepEqual(found, keys);
    assert.equal(cursor.isCompacted, false);
    assert.ok(calls > 50 && calls < (2.5 * ABSENT) / SKIPS, `${calls} calls`);
  });
}

test("copies pause as well, and an entry that does not fit is found again at once", () => {
  for (const keysOnly of [false, true]) {
    const { store, revision, keys, visits } = sparse();
    const cursor = store.newCursor();
    cursor.open(RANGE, revision);
    const copy = newCopy(30);
    let kvs = 0;
    let pauses = 0;
    let tooSmall = 0;
    do {
      cursor.skipsLeft = SKIPS;
      visits();
      // Every second call has no free space.
      copy.offset = 0;
      copy.limit = pauses % 2 === 0 && tooSmall === 0 ? 2 : 30;
      if (keysOnly) cursor.copyFramedKeys(copy);
      else cursor.copyFramed(copy);
      const seen = visits();
      assert.ok(seen <= SKIPS + 2, `${seen} visits`);
      kvs += copy.kvs;
      const isTooSmall = !cursor.isPaused && !copy.isAtEnd && copy.kvs === 0;
      if (copy.kvs > 0 && tooSmall > 0 && !cursor.isPaused) assert.ok(seen <= 2);
      tooSmall = isTooSmall ? tooSmall + 1 : 0;
      if (cursor.isPaused) pauses += 1;
      assert.ok(tooSmall <= 1);
    } while (!copy.isAtEnd);
    assert.equal(kvs, keys.length);
    assert.ok(pauses > 50, `${pauses} pauses`);
  }
});

test("a cursor that is never given more goes on all the same; opened anew it never pauses", () => {
  const { store, revision, keys } = sparse();
  const cursor = store.newCursor();
  cursor.open(RANGE, revision);
  cursor.skipsLeft = 1;
  let found = 0;
  for (;;) {
    if (cursor.next()) found += 1;
    else if (!cursor.isPaused) break;
  }
  assert.equal(found, keys.length);
  cursor.open(RANGE, revision);
  for (let i = 0; i < keys.length; i++) assert.ok(cursor.next());
  assert.equal(cursor.next(), false);
  assert.equal(cursor.isPaused, false);
});

test("leaves of deleted keys are passed over as one, and counted", () => {
  const { store, visits } = sparse();
  store.begin();
  store.deleteRange({ key: span("m0000000"), end: span("n") }, Infinity);
  store.end();
  const cursor = store.newCursor();
  cursor.open({ key: span("m"), end: span("n") }, store.currentRevision);
  const skips = 3;
  cursor.skipsLeft = skips;
  visits();
  assert.ok(cursor.next(), "m");
  assert.equal(cursor.next(), false);
  assert.ok(cursor.isPaused);
  let rounds = 1;
  do {
    cursor.skipsLeft = skips;
    rounds += 1;
  } while (!cursor.next() && cursor.isPaused);
  const looked = visits();
  assert.ok(looked < 150, "keys of the first leaf and the last");
  assert.ok(rounds * skips - looked > ABSENT / 100, "leaves of at most 100 keys");
});

test("a pause at the very end of the range is its end, whatever is put behind it", () => {
  const { store, revision } = sparse();
  const cursor = store.newCursor();
  const key = newSpan();
  cursor.open({ key: span("m"), end: span("m0001000!") }, revision);
  const found: string[] = [];
  for (let calls = 0; ; calls++) {
    cursor.skipsLeft = 1;
    if (cursor.next()) {
      cursor.readKey(key);
      found.push(Buffer.from(copyOfSpan(key)).toString());
    } else if (!cursor.isPaused) break;
    if (calls < 950) continue;
    // Between the end of the range and the first key after it, more than a leaf of them.
    for (let i = 0; i < 100; i++) put(store, `m0001000!${9999 - calls}-${i}`);
  }
  assert.deepEqual(found, ["m"]);
});

test("CMP7: a step of HashKV that looks for a first key visits no more than it is told to", () => {
  const { store, revision, visits } = sparse();
  const job = store.newHash(revision - 4, 0);
  visits();
  let steps = 0;
  while (!job.step(SKIPS, 0)) {
    assert.ok(visits() <= SKIPS + 1);
    steps += 1;
  }
  assert.ok(steps > 100, `${steps} steps`);
});

test("passing over entries is like stepping over them, while keys come and go", () => {
  const store = openStore({ backend: openMemoryBackend(), hashSeed: 1 });
  for (let i = 1000; i < 3000; i++) put(store, `k${i}`);
  const fast = store.newCursor();
  const slow = store.newCursor();
  let writes = 0;
  for (const kvsMax of [5000, 300, 64, 7]) {
    const range = { key: span("k1010"), end: span("k2900") };
    for (const cursor of [fast, slow]) cursor.open(range, store.currentRevision);
    const passed = { keys: 0, framedBytes: 0 };
    const stepped = { ...passed };
    for (let isGoingOn = true; isGoingOn; writes++) {
      store.begin();
      store.delete(span(`k${1000 + ((writes * 617) % 2000)}`));
      store.put(span(`k${2500 - writes}+`), span("later"), 0n);
      store.end();
      for (let i = 0; i < kvsMax && (isGoingOn = slow.next()); i++) {
        stepped.keys += 1;
        stepped.framedBytes += 2 + slow.sizeBytes;
      }
      assert.equal(fast.pass(kvsMax, passed), isGoingOn);
      assert.deepEqual(passed, stepped);
      if (isGoingOn) assert.equal(fast.modRevision, slow.modRevision);
    }
  }
});

const SEED = 20261225;

test(`copies respect size, count and range while the tree changes (seed ${SEED})`, () => {
  const prng = new Prng(SEED);
  const store = openStore({ backend: openMemoryBackend(), hashSeed: 1 });
  const keys = Array.from({ length: 1000 }, (_, at) => `k${String(at).padStart(4, "0")}`);
  for (const key of keys) put(store, key);
  const revision = store.currentRevision;
  const cursor = store.newCursor();
  for (let round = 0; round < 50; round++) {
    const from = prng.below(500);
    const to = from + 1 + prng.below(499);
    cursor.open({ key: span(keys[from]), end: span(keys[to]) }, revision);
    const found: string[] = [];
    for (const copy = newCopy(4000); !copy.isAtEnd;) {
      copy.offset = 0;
      copy.limit = 1 + prng.below(4000);
      copy.kvsMax = 1 + prng.below(200);
      cursor.copyFramed(copy);
      assert.ok(copy.offset <= copy.limit && copy.kvs <= copy.kvsMax);
      const { kvs } = decodeRangeResponse(copy.target, 0, copy.offset);
      found.push(...kvs.map(({ key }) => Buffer.from(key).toString()));
      // A new key makes the cursor look for its place again.
      if (prng.below(2) === 0) put(store, `a${store.currentRevision}`);
    }
    assert.deepEqual(found, keys.slice(from, to));
  }
});
