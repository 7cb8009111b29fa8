import assert from "node:assert/strict";
import { test } from "node:test";
import { Der, encodeDer, Tag } from "./der.ts";

const der = (hex: string): Der => new Der(Buffer.from(hex, "hex"));
const zeros = (count: number): string => "00".repeat(count);

/** Inputs are in hexadecimal. */
function reads(
  read: (element: Der) => unknown,
  valid: Record<string, unknown>,
  invalid: string[],
): void {
  for (const [hex, value] of Object.entries(valid)) assert.equal(read(der(hex)), value, hex);
  for (const hex of invalid) assert.throws(() => read(der(hex)), /^Error: x509: \w/u, hex);
}

test("a length has its shortest form, and the content is complete", () => {
  const heads = { "0400": 0, "047f": 127, "048180": 128, "04820100": 256, "0483010000": 65_536 };
  for (const [head, length] of Object.entries(heads)) {
    assert.equal(encodeDer(4, Buffer.alloc(length)).toString("hex"), head + zeros(length));
    assert.equal(der(`${head}${zeros(length)}ff`).next().bytes.length, length);
  }
  const padded = ["0480", "04817f", "04820080", "048701", "1f01", "bf01"].map(
    (head) => head + zeros(200),
  );
  reads((each) => each.next(), {}, ["", "04", "0401", "0481", "048201", ...padded]);
});

test("children are read in order, and must have the tag that is asked for", () => {
  const list = der("050004000400");
  assert.equal(list.optional(Tag.octetString), undefined);
  assert.throws(() => list.next(Tag.octetString), /malformed/u);
  assert.equal(list.optional(Tag.null)?.tag, Tag.null);
  assert.equal(list.isAtEnd, false);
  assert.equal(list.rest(Tag.octetString).length, 2);
  assert.equal(list.isAtEnd, true);
  assert.throws(() => der("04000500").rest(Tag.octetString), /malformed/u);
});

test("a boolean is 00 or ff", () => {
  reads((each) => each.asBoolean(), { "00": false, ff: true }, ["", "01", "ffff", "0000"]);
});

test("an integer is signed and has no padding, and a number has at most 64 bits", () => {
  const valid = { "00": 0, "7f": 127, "0080": 128, ff: -1, ff7f: -129, [`01${zeros(7)}`]: 2 ** 56 };
  reads((each) => each.asNumber(), valid, ["", "0000", "007f", "ff80", "ffff", `01${zeros(8)}`]);
  assert.equal(der(`01${zeros(7)}01`).asBigInt(), 2n ** 64n + 1n);
});

test("a bit string has at most seven unused bits, which are zero", () => {
  const valid = { "00": "", "00ff": "ff", "0780": "80", "01fffe": "fffe" };
  reads((each) => each.asBits().toString("hex"), valid, ["", "01", "0800", "0101", "0740"]);
});

test("an IA5String has only ASCII characters", () => {
  reads((each) => each.asAscii(), { "": "", "617f": "a\x7f" }, ["6180"]);
});

test("the numbers of an identifier are complete, unpadded and below 2^31", () => {
  const valid = {
    "27": "0.39",
    "2a00": "1.2.0",
    "8837": "2.999",
    "55818000": "2.5.16384",
    "2a87ffffff7f": "1.2.2147483647",
  };
  reads((each) => each.asOid(), valid, ["", "2a81", "2a8001", "2a8880808000"]);
  assert.equal(der("2a8880808000").asOid(Infinity), "1.2.2147483648");
});
