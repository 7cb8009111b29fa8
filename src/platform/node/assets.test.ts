// These tests run from the sources. The long suite `package` covers the other two forms.
import assert from "node:assert/strict";
import { test } from "node:test";
import { readAsset } from "./assets.ts";

test("a file is read by its path from the root", () => {
  assert.match(String(readAsset("docs/README.md")), /^# /);
});

test("what is not a file reads as undefined", () => {
  for (const name of ["docs/missing.md", "docs", "LICENSE/x", "x".repeat(5000), "docs/\0"]) {
    assert.equal(readAsset(name), undefined, name);
  }
});

test("text from a request cannot leave the folder that it is appended to", () => {
  for (const rest of ["../LICENSE", "decisions/../../LICENSE", "..\\LICENSE", "/README.md"]) {
    assert.equal(readAsset(`docs/${rest}`), undefined, rest);
  }
});
