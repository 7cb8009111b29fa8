import assert from "node:assert/strict";
import { test } from "node:test";
import { lossyText, toByteString } from "../../base/text.ts";
import { listingJson } from "./json.ts";
import { ROOT_NODE } from "./snapshot.ts";
import type { Listing } from "./store.ts";

/** The pieces of a listing of the root, which has `count` files with this value. */
function piecesOf(value: string, count: number): string[] {
  const file = { ...ROOT_NODE, path: "/a", isDirectory: false, value, revision: 2 };
  const children = new Map([["", Array.from({ length: count }, () => file)]]);
  const header = {} as Listing["header"];
  return [...listingJson({ header, node: ROOT_NODE, children }, 0)];
}

test("short and long values are escaped alike, and come in short pieces", () => {
  const bytes = `${toByteString('<"中\u2028\n')}\xff`;
  for (const repeats of [0, 1, 200, 300, 50_000]) {
    const pieces = piecesOf(bytes.repeat(repeats), 2);
    const value = '\\u003c\\"中\\u2028\\n\ufffd'.repeat(repeats);
    const file = `{"key":"/a","value":"${value}","modifiedIndex":2,"createdIndex":0}`;
    const expected = `{"action":"get","node":{"dir":true,"nodes":[${file},${file}]}}\n`;
    assert.equal(pieces.join(""), expected);
    assert.ok(pieces.every(({ length }) => length < 32 * 1024));
  }
});

test("a short node is one piece", () => {
  assert.equal(piecesOf("v", 101).length - piecesOf("v", 1).length, 100);
});

test("an incomplete character does not swallow the quote or the escape after it", () => {
  for (const value of ["\xe4\xb8", '\xf0\x9f"', "\xc3\n"]) {
    const { node } = JSON.parse(piecesOf(value, 1).join(""));
    assert.equal(node.nodes[0].value, lossyText(value));
  }
});
