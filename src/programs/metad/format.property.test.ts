import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../base/testing/fast-check.ts";
import { parse } from "yaml";
import { PIECE_CHARACTERS } from "../common/pieces.ts";
import { type Document, render } from "./format.ts";

test("a document in pieces is the same document, and a long text has short pieces", async () => {
  const long = `x${"😀".repeat(PIECE_CHARACTERS)}\x01\n`;
  const short = ["", "no", "1", "a: b", "a\nb", " a\nb\n\n", "#", "\x01", "k".repeat(1100)];
  const text = fc.oneof(fc.constantFrom(long, ...short), fc.stringMatching(/^[eny1.:/ #-]{1,6}$/));
  const mapOf = (value: fc.Arbitrary<Document>) =>
    fc.array(fc.tuple(text, value), { maxLength: 4 }).map((entries) => new Map(entries));
  const isSame = (document: Document): void => {
    for (const format of ["application/json", "application/yaml"] as const) {
      const pieces = [...render(document, format)];
      assert.ok(pieces.every((each) => each.isWellFormed() && each.length < long.length));
      assert.deepEqual(parse(pieces.join(""), { mapAsMap: true, version: "1.1" }), document);
    }
  };
  await fc.assert(
    fc.property(
      mapOf(fc.oneof(text, mapOf(text), fc.array(mapOf(text), { maxLength: 2 }))),
      isSame,
    ),
    { numRuns: 300 },
  );
});
