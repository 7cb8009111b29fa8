import assert from "node:assert/strict";
import { test } from "node:test";
import { crc32c } from "../../../base/crc32c.ts";
import { inOneGo } from "../../../base/sliced.ts";
import { newSpan } from "../../../base/span.ts";
import { VirtualClock } from "../../../sim/world/clock.ts";
import { VirtualDisk } from "../../../sim/world/disk.ts";
import { KeyIndex } from "../index/key-index.ts";
import { FLAG_LEASE, FLAG_TOMBSTONE } from "../index/records.ts";
import { CHECKPOINT_VERSION, readCheckpoint, readTable, writeCheckpoint } from "./checkpoint.ts";

const KEYS = 40_000;

/** Leaves two levels of branches, a key with its own segment, long chains, and free places. */
function churn(index: KeyIndex, keys: number, firstMain: number): KeyIndex {
  const generation = { create: 0, version: 0 };
  let main = firstMain;
  const change = (key: string, flags: number): void => {
    const record = index.findOrAdd(newSpan(Buffer.from(key)));
    index.generationOfNextPut(record, ++main, generation);
    index.apply(record, { main, sub: main % 3, flags, sizeBytes: main % 999 }, generation);
  };
  const name = (i: number): string => `${firstMain}/${100_000 + i}${"k".repeat(i % 5)}`;
  for (let i = 0; i < keys; i++) change(name(i), i % 2 === 0 ? 0 : FLAG_LEASE);
  for (const flags of [FLAG_TOMBSTONE, 0]) change(String(main).padEnd(300_001, "k"), flags);
  for (let i = keys / 10; i < keys * 0.9; i++) change(name(i), FLAG_TOMBSTONE);
  for (let i = 0; i < 600; i++) change("often", 0);
  for (let record = 1; record < index.records.top; record++) {
    if (index.records.keyLocation(record) !== 0) index.compact(record, main - 500);
  }
  return index;
}

function saved(index: KeyIndex) {
  const disk = new VirtualDisk({ clock: new VirtualClock(), seed: 1 });
  const file = disk.openSync("index", { write: true, create: true });
  inOneGo(writeCheckpoint(disk, file, { index, lastMain: 77 }, "1.2"));
  const table = inOneGo(readTable(disk, file))!;
  const read = () => {
    const found = inOneGo(readTable(disk, file));
    return found === null ? null : inOneGo(readCheckpoint(disk, file, found));
  };
  const size = disk.sizeSync(file);
  return { disk, file, table, read, size, tableAt: size - 8 - JSON.stringify(table).length };
}

test("an index from a checkpoint goes on just as the one that was saved", () => {
  const original = churn(new KeyIndex(7), KEYS, 1);
  const { index, lastMain } = saved(original).read()!;
  assert.equal(lastMain, 77);
  const [wanted, found] = [original, index].map((each) => {
    const { inUseBytes, capacityBytes, liveCount, recordCount } = churn(each, KEYS, 1_000_000);
    return { inUseBytes, capacityBytes, liveCount, recordCount, table: saved(each).table };
  });
  assert.deepEqual(found, wanted);
});

test("the index's memory and hash are those of CHECKPOINT_VERSION", () => {
  const { table } = saved(churn(new KeyIndex(7), KEYS, 1));
  // Add a line for each version; never change one.
  const golden = new Map([
    [1, 3702820439],
    [2, 3980189649],
  ]);
  const sum = crc32c(Buffer.from(JSON.stringify(table)));
  assert.equal(sum, golden.get(CHECKPOINT_VERSION), `raise CHECKPOINT_VERSION, and add ${sum}`);
});

test("a checkpoint with a flipped bit, or cut short, is refused", () => {
  const { disk, file, read, size, tableAt } = saved(churn(new KeyIndex(7), 10, 1));
  const places = [tableAt - 1];
  for (let at = 0; at < tableAt; at += 200_003) places.push(at);
  for (let at = tableAt; at < size; at++) places.push(at);
  for (const at of places) {
    disk.flip("index", at, 1);
    assert.ok(read() === null, `flipped at ${at}`);
    disk.flip("index", at, 1);
  }
  assert.ok(read() !== null);
  for (const length of [size - 1, size - 8, tableAt, 4096, 8, 7, 0]) {
    disk.truncateSync(file, length);
    assert.ok(read() === null, `cut at ${length}`);
  }
});

test("a checkpoint of another version is refused", () => {
  const { disk, file, read, table, tableAt } = saved(new KeyIndex(7));
  for (const version of [CHECKPOINT_VERSION, CHECKPOINT_VERSION + 1]) {
    const text = Buffer.from(JSON.stringify({ ...table, version }));
    const foot = new Uint8Array(Uint32Array.of(text.length, crc32c(text)).buffer);
    disk.writeSync(file, Buffer.concat([text, foot]), tableAt);
    assert.equal(read() !== null, version === CHECKPOINT_VERSION);
  }
});
