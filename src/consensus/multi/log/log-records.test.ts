import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteWriter } from "../../../base/byte-writer.ts";
import { written } from "../encoding.ts";
import { HEADER_BYTES, sealFrame } from "../files.ts";
import { GroupLog } from "./group-log.ts";
import { LogReplay, writeAppend, writeState } from "./log-records.ts";
import { entriesFrom, membership, newDirectory, newLog } from "../testing/logs.ts";

type Write = (out: ByteWriter) => void;
const state: Write = (out) => writeState(out, newLog());
const tombstone: Write = (out) => writeState(out, { group: 0, replicaId: 3n, membership });

function append(index: number, ...terms: number[]): Write {
  return (out) => writeAppend(out, newLog(), entriesFrom(index, terms));
}

/** The bytes of a segment with one frame for each record. */
function segment(number: number, ...records: Write[]): Uint8Array {
  const out = new ByteWriter();
  for (const write of records) {
    const offset = out.length;
    out.all(new Uint8Array(HEADER_BYTES));
    write(out);
    sealFrame(out.bytes.subarray(offset, out.length), number, offset);
  }
  return written(out);
}

/** Replays files by number. Tells the terms of group 0, its first segment and the files' sizes. */
function replay(files: Record<number, Uint8Array>) {
  const { disk, dir } = newDirectory();
  const opened = Object.entries(files).map(([number, bytes]) => {
    const file = disk.openSync(dir.pathOf(Number(number), "log"), { write: true, create: true });
    disk.writeSync(file, bytes, 0);
    return file;
  });
  const { groups, segments } = new LogReplay(dir);
  const sizes = opened.map((file) => disk.sizeSync(file));
  assert.deepEqual(
    segments.map(({ bytes }) => bytes),
    sizes,
  );
  const { state: log, segment: needed } = groups.get(0)!;
  const terms = log instanceof GroupLog ? log.live.map(({ term }) => term).join("") : "removed";
  return { terms, needed, sizes };
}

const damagedAt = (bytes: Uint8Array, at: number): Uint8Array => bytes.with(at, bytes[at]! ^ 1);

for (const [rule, older, newer, terms, needed] of [
  [
    "an append replaces the entries from its index on",
    [state, append(2, 1, 1, 1)],
    [append(3, 2)],
    "12",
    4,
  ],
  ["an append without entries keeps them", [state, append(2, 1)], [append(0)], "1", 4],
  ["a state replaces all earlier records", [state, append(2, 1)], [state], "", 5],
  ["a tombstone replaces all earlier records", [state, append(2, 1)], [tombstone], "removed", 5],
  [
    "appends whose state was reclaimed are passed over",
    [append(9, 1)],
    [state, append(2, 3)],
    "3",
    5,
  ],
  ["the last segment may be empty", [tombstone, state], [], "", 4],
] as const) {
  test(rule, () => {
    const found = replay({ 4: segment(4, ...older), 5: segment(5, ...newer) });
    assert.equal(found.terms, terms);
    assert.equal(found.needed, needed);
  });
}

test("a log with a missing part or an unknown record is refused", () => {
  assert.throws(() => replay({ 1: segment(1, state), 3: segment(3, state) }), /file 2 is missing/);
  for (const records of [[append(2, 1)], [state, tombstone, append(2, 1)]])
    assert.throws(() => replay({ 2: segment(2, ...records) }), /log of group 0 is missing/);
  const unknown: Write = (out) => out.all(Uint8Array.of(4, 0, 0));
  assert.throws(() => replay({ 1: segment(1, state, unknown) }), /written by a newer version/);
});

test("a last frame that is torn at any byte is cut off, but only in the last segment", () => {
  const { length } = segment(1, state, append(2, 1));
  const whole = segment(1, state, append(2, 1), append(3, 2));
  for (let at = length; at < whole.length - 1; at += 1) {
    for (const torn of [whole.slice(0, at + 1), damagedAt(whole, at)]) {
      assert.deepEqual(replay({ 1: torn }), { terms: "1", needed: 1, sizes: [length] });
      assert.throws(() => replay({ 1: torn, 2: segment(2) }), new RegExp(`at offset ${length}`));
    }
  }
});

test("damage in any byte is refused if as much as the header of a later frame follows", () => {
  const { length } = segment(1, state, append(2, 1));
  const bytes = segment(1, state, append(2, 1), append(3, 2)).slice(0, length + HEADER_BYTES);
  for (let at = 0; at < length; at += 1)
    assert.throws(() => replay({ 1: damagedAt(bytes, at) }), /is damaged: wrong checksum/);
});

test("a copy of a frame inside a torn write is not taken for a later frame", () => {
  const bytes = segment(1, state, (out) => out.all(segment(1, tombstone)));
  assert.equal(replay({ 1: bytes.slice(0, -1) }).terms, "");
});
