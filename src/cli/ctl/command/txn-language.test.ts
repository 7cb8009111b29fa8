import assert from "node:assert/strict";
import { test } from "node:test";
import { around, HIGH_TEXT } from "../../../base/testing/hard-text.ts";
import { splitWords } from "./txn-language.ts";

test("no byte outside ASCII separates words, or gets lost", () => {
  for (const word of [...HIGH_TEXT, ...HIGH_TEXT.map(around)]) {
    const words = splitWords(`put ${word} '${word}'\t"${word}" ${word}`);
    assert.deepEqual(words, ["put", word, word, word, word]);
  }
});
