import assert from "node:assert/strict";
import { test } from "node:test";
import { KeyTree, type TreeNode } from "./key-tree.ts";

function treeOf(keys: Iterable<string>, separator = "/", childrenMax = Infinity): TreeNode {
  const shape = { prefix: Buffer.of(), separator: Buffer.from(separator), depth: 9 };
  const tree = new KeyTree({ ...shape, childrenMax });
  for (const key of keys) {
    // Only marked keys have a size: "+" live bytes, and "!" more bytes of history.
    const bytes = key.endsWith("+") ? 5 : 0;
    const historyBytes = key.endsWith("!") ? 9 : 0;
    tree.add(Buffer.from(key), { keys: 1, bytes, historyBytes });
  }
  return tree.finish();
}

const outline = ({ name, keys, children }: TreeNode): string =>
  `${name}${keys}${children.length > 0 ? `(${children.map(outline).join(" ")})` : ""}`;

test("a key may also be a prefix, and separators may lead or repeat", () => {
  const keys = ["/x/y", "a", "a-b", "a/", "a//c", "a/b", "a0"];
  assert.equal(outline(treeOf(keys)), "7(/x/1(y1) a1 a-b1 a/3(/c1 b1) a01)");
  assert.equal(outline(treeOf(["a::b", "a::c:d"], "::")), "2(a::2(b1 c:d1))");
});

test("the largest children are kept and come first, history included", () => {
  const keys = ["a", "b/1", "b/2", "b/3+", "c", "d", "e", "f", "g/1", "g/2+", "g/3!"];
  const tree = treeOf(keys, "/", 2);
  assert.equal(outline(tree), "11(g/3(3!1 2+1) b/3(3+1 11))");
  assert.equal(tree.omitted.keys, 5);
  assert.equal(tree.bytes, 10);
  assert.equal(tree.historyBytes, 9);
});

test("a child that is left out gives its memory back", () => {
  const keys = Array.from({ length: 40 }, (_, at) => `${100 + at}/`.padEnd(2 ** 20, "x"));
  assert.equal(outline(treeOf([...keys, "z!"], "/", 1)), "41(z!1)");
});

test("beyond its memory limit the tree only counts", () => {
  const keys = Array.from({ length: 100 }, (_, at) => String(100 + at).padEnd(2 ** 20, "x"));
  const { children, omitted } = treeOf(keys);
  assert.equal(children.length, 32);
  assert.equal(omitted.keys, 68);
});
