import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "./prng.ts";
import { around, HARD_TEXT, HIGH_TEXT, isValidText } from "./testing/hard-text.ts";
import {
  bufferText,
  byteBuffer,
  byteText,
  fromByteString,
  lossyText,
  rawBytes,
  toByteString,
  trimAscii,
  trimSpaceBytes,
  utcText,
} from "./text.ts";

test("times are written as Date writes them", () => {
  const prng = new Prng(1);
  const edges = [
    "1970-01-01",
    "2000-02-29",
    "2000-03-01",
    "2100-02-28",
    "2100-03-01",
    "2024-12-31",
  ];
  const times = edges.map((day) => Date.parse(`${day}T23:59:59.999Z`));
  const rangeMs = 200 * 365 * 86_400_000;
  for (let i = 0; i < 10_000; i += 1) times.push(Math.floor(prng.float() * rangeMs));
  for (const ms of times) assert.equal(utcText(ms), new Date(ms).toISOString());
});

test("each byte becomes the character with its code", () => {
  const allBytes = Uint8Array.from({ length: 10_000 }, (_, at) => at * 7);
  for (const length of [0, 64, 65, 4096, 4097, 9000]) {
    const view = allBytes.subarray(3, 3 + length);
    const codes = Array.from(byteText(view), (character) => character.charCodeAt(0));
    assert.deepEqual(codes, Array.from(view));
  }
});

test("every conversion keeps each byte, or refuses it", () => {
  for (const bytes of HARD_TEXT.map(around)) {
    assert.equal(byteText(rawBytes(bytes)), bytes);
    assert.equal(bufferText(byteBuffer(bytes)), bytes);
    if (isValidText(bytes)) assert.equal(toByteString(fromByteString(bytes)), bytes);
    else assert.throws(() => fromByteString(bytes), /^ToolError: "[ -~]+" is not valid UTF-8/);
  }
});

test("trimming removes only whole spaces", () => {
  for (const bytes of HIGH_TEXT.map(around)) assert.equal(trimAscii(`\t ${bytes}\r\n`), bytes);
  const spaces = toByteString(" \u0085\u00a0\u3000\n");
  for (const bytes of HIGH_TEXT.filter((each) => !/^\p{White_Space}$/u.test(lossyText(each)))) {
    assert.equal(trimSpaceBytes(spaces + around(bytes) + spaces), around(bytes));
  }
  assert.equal(trimSpaceBytes(spaces), "");
});
