import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteWriter } from "../../base/byte-writer.ts";
import { fromHex } from "../../base/testing/bytes.ts";
import { EntryType } from "../../raft/types.ts";
import { Reader, writeEntries, writeNodeId, written } from "./encoding.ts";

const MALFORMED = { name: "FormatError", message: /malformed number|truncated bytes/ };

test("numbers, node ids and flags are read as they were written", () => {
  const out = new ByteWriter();
  const numbers = [0, 127, 128, 2 ** 32, 2 ** 49, Number.MAX_SAFE_INTEGER - 1];
  const ids = [1n, 2n ** 32n, 2n ** 64n - 1n];
  for (const id of ids) writeNodeId(out, id);
  for (const number of [...numbers, 0, 1]) out.varint(number);
  const input = new Reader(written(out));
  for (const id of ids) assert.equal(input.nodeId(), id);
  for (const number of numbers) assert.equal(input.number(), number);
  assert.equal(input.flag(), false);
  assert.equal(input.isDone, false);
  assert.equal(input.flag(), true);
  assert.equal(input.isDone, true);
});

test("a number that is cut off, too long or without a safe successor is refused", () => {
  for (const hex of ["", "80", "808080808080808000", "ffffffffffffff0f"])
    assert.throws(() => new Reader(fromHex(hex)).number(), MALFORMED, hex);
});

test("entries have a fixed format, own their data, and are refused if cut off or unknown", () => {
  const entries = [
    { type: EntryType.normal, term: 5, index: 7, data: fromHex("") },
    { type: EntryType.confChangeV2, term: 6, index: 8, data: fromHex("abcd") },
  ];
  const out = new ByteWriter();
  const bytes = fromHex("02 000500 020602abcd");
  writeEntries(out, entries);
  assert.deepEqual(written(out), bytes);
  const frame = Buffer.from(bytes);
  const read = new Reader(frame).entries(7);
  frame.fill(0);
  assert.deepEqual(read, entries);
  for (const end of bytes.keys())
    assert.throws(() => new Reader(bytes.slice(0, end)).entries(7), MALFORMED);
  assert.throws(() => new Reader(bytes.with(1, 1)).entries(7), /unknown entry type/);
});
