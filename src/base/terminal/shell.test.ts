import assert from "node:assert/strict";
import { test } from "node:test";
import { commandLine } from "./shell.ts";

test("a word stays one word in each shell, and runs nothing", () => {
  for (const [word, sh, cmd] of [
    ["m1=http://a:2380,b", "m1=http://a:2380,b", "m1=http://a:2380,b"],
    ["", "''", '""'],
    ["da ta", "'da ta'", '"da ta"'],
    ["C:\\data", "'C:\\data'", "C:\\data"],
    ["a b\\", "'a b\\'", '"a b\\\\"'],
    ["it's", "'it'\\''s'", `"it's"`],
    ['a"&calc', `'a"&calc'`, '"a""&calc"'],
    ["%PATH%", "%PATH%", '""^%"PATH"^%""'],
  ] as const) {
    assert.equal(commandLine(["x", word], "sh"), `x ${sh}`);
    assert.equal(commandLine(["x", word], "cmd"), `x ${cmd}`);
  }
});
