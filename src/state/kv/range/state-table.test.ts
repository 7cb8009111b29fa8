import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { Prng } from "../../../base/prng.ts";
import { newSpan } from "../../../base/span.ts";
import { collectGarbage } from "../../../base/testing/collect-garbage.ts";
import { openStore } from "../../mvcc/store/kv-store.ts";
import { newKeyState } from "../../mvcc/types.ts";
import { createRangeRequest } from "../../../proto/gen/etcdserverpb.ts";
import { openMemoryBackend } from "../../../storage/testing/memory/memory-backend.ts";
import { planRange } from "./range-plan.ts";
import { keyRangeOf } from "./range-reader.ts";
import { StateTable } from "./state-table.ts";

const KEYS = 50;
const VALUE_BYTES = 200_000;
const MOVES = 2000;
const SORT_BY_VERSION = 1;
const SORT_BY_VALUE = 4;

test("large values that are alike are compared a few in a step, and not kept", async () => {
  const store = openStore({ backend: openMemoryBackend(), hashSeed: 7 });
  // The values differ only in their last byte, and come in equal pairs.
  const last = (key: number): number => ((key * 7) % KEYS) >> 1;
  for (let key = 0; key < KEYS; key += 1) {
    const value = new Uint8Array(VALUE_BYTES);
    value[VALUE_BYTES - 1] = last(key);
    store.begin();
    store.put(newSpan(Uint8Array.of(97, key)), newSpan(value), 0n);
    store.end();
  }
  const all = { key: Uint8Array.of(97), rangeEnd: Uint8Array.of(98) };
  const request = { ...createRangeRequest(), ...all, sortOrder: 1, sortTarget: SORT_BY_VALUE };
  const table = new StateTable(request, planRange(request));
  const cursor = store.newCursor();
  cursor.open(keyRangeOf(request), store.currentRevision);
  while (cursor.next()) table.add(cursor);
  let steps = 1;
  let readBytes = 0;
  let mostBytes = 0;
  const spans: WeakRef<object>[] = [];
  const readKeyValue = store.readKeyValue.bind(store);
  store.readKeyValue = (state, out) => {
    readBytes += state.sizeBytes;
    mostBytes = Math.max(mostBytes, readBytes);
    spans.push(new WeakRef(out));
    return readKeyValue(state, out);
  };
  for (; !table.stepSort(store, MOVES); readBytes = 0) steps += 1;
  // A weak reference holds its target until the current task has ended.
  await setImmediate();
  collectGarbage();
  assert.ok(spans.every((span) => span.deref() === undefined));
  assert.ok(steps >= 10, `${steps} steps`);
  assert.ok(mostBytes < 15 * VALUE_BYTES, `${mostBytes} bytes in one step`);
  const state = newKeyState();
  const found = Array.from({ length: KEYS }, (_, place) => {
    table.read(place, state);
    // The first revision of a store has no keys.
    return state.modRevision - 2;
  });
  const keys = Array.from({ length: KEYS }, (_, key) => key);
  assert.deepEqual(
    found,
    keys.toSorted((a, b) => last(a) - last(b) || a - b),
  );
});

test("many rows are sorted, and take no more memory than the table says", () => {
  // Just beyond a power of two, where an array that doubles wastes most.
  const rows = 2 ** 14 + 1;
  const store = openStore({ backend: openMemoryBackend(), hashSeed: 7 });
  const request = { ...createRangeRequest(), sortOrder: 1, sortTarget: SORT_BY_VERSION };
  const table = new StateTable(request, planRange(request));
  const state = newKeyState();
  // Buffers that a collection finds are freed by the next one at the latest.
  collectGarbage();
  collectGarbage();
  const before = process.memoryUsage().arrayBuffers;
  for (let row = 0; row < rows; row += 1) table.add({ ...state, version: (row * 7) % rows });
  assert.ok(process.memoryUsage().arrayBuffers - before <= table.memoryBytes);
  table.sort(store);
  for (let place = 0; place < rows; place += 1) {
    table.read(place, state);
    assert.equal(state.version, place);
  }
});

test("values are sorted with a few reads each, whatever they have in common", () => {
  const rows = 1000;
  const prng = new Prng(7);
  const tail = (): number[] => Array.from({ length: prng.below(6) }, () => prng.pick([0, 1, 255]));
  for (const beginningBytes of [0, 7, 600]) {
    const store = openStore({ backend: openMemoryBackend(), hashSeed: 7 });
    const values = Array.from({ length: rows }, () =>
      Buffer.concat([Buffer.alloc(beginningBytes, prng.pick(["a", "b"])), Buffer.from(tail())]),
    );
    for (const [row, value] of values.entries()) {
      store.begin();
      store.put(newSpan(Uint8Array.of(97, row >> 8, row)), newSpan(value), 0n);
      store.end();
    }
    let reads = 0;
    const readKeyValue = store.readKeyValue.bind(store);
    store.readKeyValue = (state, out) => {
      reads += 1;
      return readKeyValue(state, out);
    };
    for (const sign of [1, -1]) {
      const all = { key: Uint8Array.of(97), rangeEnd: Uint8Array.of(98) };
      const order = { sortOrder: sign > 0 ? 1 : 2, sortTarget: SORT_BY_VALUE };
      const request = { ...createRangeRequest(), ...all, ...order };
      const table = new StateTable(request, planRange(request));
      const cursor = store.newCursor();
      cursor.open(keyRangeOf(request), store.currentRevision);
      while (cursor.next()) table.add(cursor);
      reads = 0;
      table.sort(store);
      const state = newKeyState();
      const found = values.map((_, place) => {
        table.read(place, state);
        return state.modRevision - 2;
      });
      const expected = [...values.keys()].sort((a, b) => sign * values[a]!.compare(values[b]!));
      assert.deepEqual(found, expected);
      assert.ok(reads < 7 * rows, `${reads} reads behind ${beginningBytes} common bytes`);
    }
  }
});
