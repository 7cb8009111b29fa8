import assert from "node:assert/strict";
import { test } from "node:test";
import { KeyTree, type TreeNode } from "./key-tree.ts";

function treeOf(keys: Iterable<string>, separator = "/"): TreeNode {
  const shape = { prefix: Buffer.of(), separator: Buffer.from(separator), depth: 9 };
  const tree = new KeyTree({ ...shape, childrenMax: Infinity });
  for (const key of keys) tree.add(Buffer.from(key), 0);
  return tree.root;
}

const outline = ({ name, keys, children }: TreeNode): string =>
  `${name}${keys}${children.length > 0 ? `(${children.map(outline).join(" ")})` : ""}`;

test("a key may also be a prefix, and separators may lead or repeat", () => {
  const keys = ["/x/y", "a", "a-b", "a/", "a//c", "a/b", "a0"];
  assert.equal(outline(treeOf(keys)), "7(/x/1(y1) a1 a-b1 a/3(/c1 b1) a01)");
  assert.equal(outline(treeOf(["a::b", "a::c:d"], "::")), "2(a::2(b1 c:d1))");
});

test("beyond its memory limit the tree only counts", () => {
  const keys = Array.from({ length: 100 }, (_, at) => String(100 + at).padEnd(2 ** 20, "x"));
  const { children, omitted } = treeOf(keys);
  assert.deepEqual([children.length, omitted.keys], [32, 68]);
});
