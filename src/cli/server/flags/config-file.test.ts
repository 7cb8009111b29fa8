import assert from "node:assert/strict";
import { test } from "node:test";
import { readConfigFile } from "./config-file.ts";

function errorOf(text: string): string {
  const result = readConfigFile(text, "f");
  return "error" in result ? result.error : "";
}

test("a file that is far too large is refused before the parser fills the memory", () => {
  assert.match(errorOf(`name: [${"a,".repeat(35_000)}]`), /^f is larger than 64 KiB/);
  assert.equal(errorOf(`${"# A comment.\n".repeat(4000)}name: a`), "");
});

test("a file is not parsed again for each of countless unindented lines", () => {
  const comments = `# ${"x".repeat(50_000)}\n`;
  const list = (items: number): string => `log-outputs: [\n${"a,\n".repeat(items)}a]`;
  assert.equal(errorOf(list(50)), "");
  assert.match(errorOf(comments + list(50)), /not valid YAML: .* indented/);
});
