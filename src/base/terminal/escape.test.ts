import assert from "node:assert/strict";
import { test } from "node:test";
import { maskControls, printable, printableYaml } from "./escape.ts";

/** ESC, a carriage return, the one-byte form of `ESC [`, and a right-to-left override. */
const HOSTILE = "a\u001b\r\u009b\u202e键";

test("no form lets a control character reach the terminal", () => {
  assert.equal(printable(HOSTILE), "a\\x1b\\x0d\\x9b\\u{202e}键");
  assert.equal(maskControls(HOSTILE), "a????键");
  assert.equal(printableYaml(HOSTILE), "a\\u001b\\u000d\\u009b\\u202e键");
});

test("a combining accent is escaped only in a table, where it would shift the columns", () => {
  assert.equal(printable("e\u0301"), "e\\u{301}");
  assert.equal(maskControls("e\u0301"), "e\u0301");
  assert.equal(printableYaml("e\u0301"), "e\u0301");
});

test("YAML keeps its tabs", () => {
  assert.equal(printableYaml("a\tb"), "a\tb");
});
