import assert from "node:assert/strict";
import { isUtf8 } from "node:buffer";
import { test } from "node:test";
import { toByteString } from "../../../base/text.ts";
import { cutLine, cutLines } from "./long-lines.ts";

test("a line is cut after 200 bytes, and says how much is missing", () => {
  assert.equal(cutLine("a".repeat(200)), "a".repeat(200));
  assert.equal(cutLine("a".repeat(1200)), `${"a".repeat(200)}[... 1000 bytes]`);
});

test("a long line and its replacement show their difference, wherever it is", () => {
  for (let at = 0; at < 400; at++) {
    const line = (sign: string, word: string): string =>
      `  ${sign} ${"é".repeat(at)}${word}${"€".repeat(400 - at)}\n`;
    const text = cutLines(toByteString(`    short\n${line("-", "old")}${line("+", "new")}`));
    assert.match(text, /^ {4}short\n {2}- .*old.*\n {2}\+ .*new.*\n$/, `at ${at}`);
    assert.ok(text.length < 500, `at ${at}`);
    assert.ok(isUtf8(Buffer.from(text, "latin1")), `at ${at}`);
  }
});
