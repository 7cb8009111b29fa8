import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../base/testing/fast-check.ts";
import { sized } from "../../base/testing/tier.ts";
import { messageDescriptors } from "../gen/descriptors.ts";
import { messageOf } from "../testing/arbitrary.ts";
import { viaBufbuild } from "../testing/libraries.ts";
import { parseSchema } from "../testing/model.ts";
import { fromBase64 } from "./base64.ts";
import { encode, parse, print } from "../testing/json.ts";
import { JsonError, JsonReader } from "./parse.ts";
import { JsonScanner } from "./scanner.ts";
import { JsonEncoder } from "./to-json.ts";

const schema = parseSchema();
const library = viaBufbuild(schema);
const numRuns = Number(process.env["PROTO_RUNS"] ?? sized({ quick: 1, full: 8 }));
const apiMessages = [...schema.packages.values()]
  .flatMap((p) => p.messages)
  .filter((m) => messageDescriptors[m.fullName] !== undefined);

test("every API message: JSON equal to another library's, and back", async () => {
  assert.ok(apiMessages.length > 110);
  for (const model of apiMessages) {
    const descriptor = messageDescriptors[model.fullName];
    assert.ok(descriptor !== undefined);
    await fc.assert(
      fc.property(messageOf(model), (message) => {
        const { fullName } = model;
        const bytes = encode(fullName, message);
        const expected = library.toJson(model, bytes);
        assert.deepEqual(parse(fullName, JSON.stringify(expected, null, 1)), message, fullName);
        const text = print(fullName, message);
        assert.deepEqual(JSON.parse(text), expected, fullName);
        const encoder = new JsonEncoder(descriptor, bytes.length);
        let pieces = encoder.push(bytes, 0, 0);
        for (let at = 0; at < bytes.length; at++) pieces += encoder.push(bytes, at, at + 1);
        assert.equal(pieces, text, "byte by byte");
        assert.deepEqual(library.fromJson(model, text), bytes, model.fullName);
      }),
      { numRuns },
    );
  }
});

/** Feeds `text` to the scanner byte by byte. */
function isOneValue(text: string): boolean {
  const scanner = new JsonScanner();
  const bytes = Buffer.from(text);
  let values = 0;
  try {
    for (let at = 0; at < bytes.length;) {
      const end = scanner.scan(bytes, at, at + 1);
      if (end >= 0) values++;
      at = end >= 0 ? end : at + 1;
    }
    return values + Number(scanner.end()) === 1;
  } catch (error) {
    if (!(error instanceof JsonError)) throw error;
    return false;
  }
}

test("the reader and the scanner accept what JSON.parse accepts", async () => {
  /** As the reader keeps it: numbers as text, objects as lists of members. */
  const plain = (value: unknown): unknown => {
    if (typeof value !== "object" || value === null) return value;
    if (Array.isArray(value)) return value.map(plain);
    if ("text" in value) return Number(value.text);
    return Object.fromEntries(
      (value as { members: [string, unknown][] }).members.map(([k, v]) => [k, plain(v)]),
    );
  };
  const cut = fc.tuple(fc.json({ stringUnit: "binary" }), fc.nat(), fc.constantFrom("", '"', "}"));
  await fc.assert(
    fc.property(cut, ([whole, at, tail]) => {
      const text = at % 3 === 0 ? whole.slice(0, at % (whole.length + 1)) + tail : whole;
      // The cut may have split a pair of surrogates, which only we refuse.
      fc.pre(text.isWellFormed());
      let expected: unknown;
      let valid = true;
      try {
        expected = JSON.parse(text);
      } catch {
        valid = false;
      }
      assert.equal(isOneValue(text), valid, text);
      const reader = new JsonReader(text);
      try {
        const value = reader.next();
        if (reader.atEnd()) assert.deepEqual(plain(value), expected);
        else assert.equal(valid, false);
      } catch (error) {
        if (!(error instanceof JsonError)) throw error;
        assert.equal(valid, false, text);
      }
    }),
    { numRuns: 300 },
  );
});

test("base64 there and back, both alphabets", async () => {
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 40 }), (bytes) => {
      const text = Buffer.from(bytes).toString("base64");
      assert.deepEqual(fromBase64(text), bytes);
      assert.deepEqual(fromBase64(Buffer.from(bytes).toString("base64url")), bytes);
    }),
    { numRuns: 200 },
  );
  const long = new Uint8Array(40_000).map((_, i) => i * 7);
  assert.deepEqual(fromBase64(Buffer.from(long).toString("base64")), long);
});
