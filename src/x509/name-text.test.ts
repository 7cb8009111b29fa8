import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeDer, Tag } from "./der.ts";
import { nameText } from "./name-text.ts";

const CN = 3;
const SERIAL = 5;
const O = 10;
const attribute = (arc: number, text: string): Buffer =>
  encodeDer(
    Tag.sequence,
    encodeDer(Tag.oid, Buffer.of(0x55, 4, arc)),
    encodeDer(Tag.utf8String, Buffer.from(text)),
  );
const textOf = (...parts: Buffer[][]): string =>
  nameText(Buffer.concat(parts.map((part) => encodeDer(Tag.set, ...part))));

test("a name is written last part first, and a value cannot imitate further parts", () => {
  assert.equal(textOf([attribute(O, "Ex")], [attribute(CN, "änn")]), "CN=änn,O=Ex");
  assert.equal(textOf([attribute(CN, " a,O=Ex\\ ")]), "CN=\\ a\\,O\\=Ex\\\\\\ ");
  assert.equal(textOf([attribute(CN, "a"), attribute(SERIAL, "1")]), "CN=a+2.5.4.5=#0c0131");
});
