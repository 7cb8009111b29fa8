import assert from "node:assert/strict";
import { test } from "node:test";
import { latin1 } from "../../base/testing/bytes.ts";
import { stub } from "../../base/testing/stub.ts";
import { byteText } from "../../base/text.ts";
import { createPutRequest } from "../../proto/gen/etcdserverpb.ts";
import { v2ExpiryOf } from "../../state/auth/v2-expiry.ts";
import { decodeNode, descendantsOf, encodeNode, keyOf, modifiedIndexOf } from "./layout.ts";

const KEYS = "/skein/v2/keys";
const decode = (key: string, value: string) =>
  decodeNode(stub({ key: latin1(key), value: latin1(value), modRevision: 50 }));

test("a node has a fixed format, which keeps every byte of its path and value", () => {
  const key = `${KEYS}/a/\xff/`;
  const value = "file compareAndSwap 17 1767225600000/30\n\xfe\n\0";
  const node = decode(key, value)!;
  assert.deepEqual(node, {
    path: "/a/\xff",
    isDirectory: false,
    value: "\xfe\n\0",
    createdIndex: 17,
    revision: 50,
    expiresMs: 1767225600000,
    ttl: 30,
    action: "compareAndSwap",
  });
  assert.deepEqual(byteText(keyOf(node.path)), key);
  assert.deepEqual(byteText(encodeNode(node)), value);
});

test("a directory keeps its first index, and the root never expires", () => {
  const values = ["dir - 7 -\n", "dir - - -\n", "file - 7 -\n"];
  assert.deepEqual(
    values.map((value) => modifiedIndexOf(decode(`${KEYS}/a/`, value)!)),
    [7, 50, 50],
  );
  assert.equal(decode(`${KEYS}/`, "dir - - 5\n")!.expiresMs, null);
});

test("keys and values of any other form are not nodes", () => {
  for (const rest of ["", "x/", "/a", "//", "/a//b/", `${"/a".repeat(101)}/`])
    assert.equal(decode(KEYS + rest, "dir - - -\n"), null, rest);
  assert.equal(decode("/skein/v3/keys/a/", "dir - - -\n"), null);
  for (const header of [
    "",
    "\ndir - - -",
    "dir - -",
    "dir get - -",
    "dir - x -",
    "dir - - 1x",
    `dir - - ${"1".repeat(80)}`,
  ])
    assert.equal(decode(`${KEYS}/a/`, `${header}\n`), null, header);
});

test("delete denials see exactly the deletion that a node's TTL schedules", () => {
  const subtreeEnd = byteText(descendantsOf("/a").rangeEnd);
  for (const isDirectory of [true, false]) {
    for (const expiresMs of [null, 10, 19]) {
      const node = { path: "/a", isDirectory, expiresMs, value: "1\n", action: null };
      const value = encodeNode({ ...node, ttl: expiresMs === 10 ? 5 : null });
      const range = v2ExpiryOf({ ...createPutRequest(), key: keyOf("/a"), value });
      assert.equal(range && byteText(range.rangeEnd), expiresMs && (isDirectory ? subtreeEnd : ""));
    }
  }
});
