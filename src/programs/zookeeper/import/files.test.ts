import assert from "node:assert/strict";
import { test } from "node:test";
import { logOf, snapshotOf } from "../testing/data-files.ts";
import { adler32, openSnapshot, transactionsOf } from "./files.ts";

const log = (): Buffer => logOf(Buffer.from("one"), Buffer.from("tBo"));
const FIRST = 16;
const SECOND = 32;
const END = 48;

function read(file: Buffer): string {
  const seen: string[] = [];
  for (const txn of transactionsOf(file, (text) => seen.push(text))) seen.push(txn.toString());
  return seen.join();
}

test("the checksum is Adler-32", () => {
  assert.equal(adler32(Buffer.alloc(1000, 255)), 0xe6e9e446);
});

test("a log ends at its zeros, and a warning says if it has none", () => {
  assert.equal(read(Buffer.concat([log()], 20_000)), "one,tBo");
  assert.equal(read(log().subarray(0, END + 12)), "one,tBo");
  assert.equal(read(logOf()), "");
  assert.equal(read(Buffer.of()), "is empty");
  assert.match(read(log().subarray(0, END + 11)), /^one,tBo,lacks the usual zeros/);
  assert.match(read(logOf().subarray(0, FIRST + 11)), /^lacks the usual zeros/);
});

test("an unfinished record is left out before zeros, and refused at the end of the file", () => {
  for (let at = SECOND + 5; at < END; at++) {
    assert.match(read(log().fill(0, at)), /^one,ends with an unfinished write/);
    assert.throws(() => read(log().subarray(0, at)), /record at byte 32 is damaged or cut off/);
  }
});

test("no flipped bit of a record passes for an unfinished write", () => {
  for (let bit = 8 * FIRST; bit < 8 * END; bit++) {
    const file = log();
    file[bit >> 3] ^= 1 << (bit & 7);
    assert.throws(() => read(file), /is damaged/);
  }
});

test("damage before a complete record is refused", () => {
  assert.throws(() => read(log().fill(0, FIRST, SECOND)), /byte 16/);
  const withLongLength = log()
    .fill(0, FIRST, FIRST + 8)
    .fill(80, FIRST + 11, FIRST + 12);
  assert.throws(() => read(withLongLength), /byte 16/);
});

test("a file of another kind or version is refused", () => {
  assert.throws(() => read(log().fill(3, 7, 8)), /header is unknown/);
  assert.throws(() => openSnapshot("s", log()), /header is unknown/);
  assert.throws(() => openSnapshot("s", snapshotOf([]).fill(1, 20, 21)), /checksum is wrong/);
});
