import assert from "node:assert/strict";
import { test } from "node:test";
import { has } from "../../base/testing/needs.ts";
import { isInside, withSlashes } from "./system.ts";

test("a path is inside itself and its parents, and not inside a folder with a similar name", () => {
  for (const path of ["data", "data/", "./data/a/b", "data/..a"]) {
    assert.ok(isInside(path, "data"), path);
  }
  for (const path of [".", "data2", "data/../a", "../data"]) {
    assert.ok(!isInside(path, "data"), path);
  }
});

test("only on Windows, a backslash separates folders and the case does not count", () => {
  assert.equal(withSlashes("a\\b") === "a\\b", has("POSIX paths"));
  assert.equal(isInside("DATA\\a", "data"), !has("POSIX paths"));
  if (!has("POSIX paths")) assert.ok(!isInside("D:/data", "C:/"));
});
