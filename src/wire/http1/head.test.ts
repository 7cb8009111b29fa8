import assert from "node:assert/strict";
import { test } from "node:test";
import { around, HIGH_TEXT } from "../../base/testing/hard-text.ts";
import { parseHead } from "./head.ts";

test("a target and a field keep every byte that is not ASCII", () => {
  for (const word of HIGH_TEXT.map(around)) {
    const head = parseHead(`PUT /k?value=${word} HTTP/1.1\r\nName: \t${word} `);
    assert.deepEqual(head?.line, ["PUT", `/k?value=${word}`, "HTTP/1.1"]);
    assert.equal(head.fields.get("name"), word);
  }
});

test("ASCII white space inside a target is malformed", () => {
  for (const space of "\t\n\v\f\r") assert.equal(parseHead(`GET /a${space}b HTTP/1.1`), null);
});
