import assert from "node:assert/strict";
import { test } from "node:test";
import {
  around,
  HARD_TEXT,
  HIGH_TEXT,
  isValidText,
  percentEscaped,
} from "../../base/testing/hard-text.ts";
import { jsonBodyText, queryBytes } from "./query.ts";

test("a parameter keeps its bytes, raw or escaped, also beside a malformed escape", () => {
  for (const word of HARD_TEXT.map(around)) {
    assert.equal(queryBytes(`a=${percentEscaped(word)}+%zz`).get("a"), `${word} %zz`);
  }
  for (const word of HIGH_TEXT.map(around)) {
    assert.equal(queryBytes(`a=${word}%41%`).get("a"), `${word}A%`);
  }
});

test("a JSON body is refused if decoding would change one of its strings", () => {
  for (const word of HIGH_TEXT.map(around)) {
    const body = Buffer.from(`"${word}"`, "latin1");
    if (isValidText(word)) assert.deepEqual(Buffer.from(jsonBodyText(body)), body);
    else assert.throws(() => jsonBodyText(body), { status: 400 });
  }
  const parts = ["", "a", "\\\\", "ud83d", "\\ud83d", "\\uDE00", "\\ud7ff"];
  for (const json of parts.flatMap((a) =>
    parts.flatMap((b) => parts.map((c) => `"${a}${b}${c}"`)),
  )) {
    const decode = () => jsonBodyText(Buffer.from(json));
    if ((JSON.parse(json) as string).isWellFormed()) assert.equal(decode(), json);
    else assert.throws(decode, { status: 400 }, json);
  }
});
