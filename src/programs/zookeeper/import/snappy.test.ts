import assert from "node:assert/strict";
import { test } from "node:test";
import { jute } from "../testing/data-files.ts";
import { unsnappy } from "./snappy.ts";

const expand = (...blocks: string[]): string =>
  unsnappy(jute(0n, 0n, ...blocks.map((block) => Buffer.from(block, "latin1")))).toString();

test("each kind of element is expanded, and a copy may overlap itself", () => {
  const long = "abcde".padEnd(300, ".");
  for (const [block, text] of [
    [`\x3c\xec${"x".repeat(60)}`, "x".repeat(60)],
    [`\x80\x01\xf0\x7f${"x".repeat(128)}`, "x".repeat(128)],
    [`\xb1\x02\xf4\x2b\x01${long}\x25\x2c`, `${long}abcde`],
    ["\x07\x04ab\x12\x02\0", "abababa"],
    ["\x05\x04ab\x07\x01\0\0\0\0c", "abbbc"],
  ])
    assert.equal(expand(block, "\x01\0z"), `${text}z`);
});

test("a block expands to at most 64 KiB", () => {
  const full = `\x80\x80\x04\xf4\xff\xff${"x".repeat(65_536)}`;
  assert.equal(expand(full).length, 65_536);
  assert.throws(() => expand(`${full}\0x`), /too large/);
});

test("a length of 32 bits does not lead backwards", () => {
  assert.throws(() => expand("\x01\xfc\xfa\xff\xff\xffx"), /too large/);
});
