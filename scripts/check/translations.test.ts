import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { test } from "node:test";
import { checkTranslations } from "./translations.ts";

for (const [english, chinese] of [
  ["README.md", "README.zh-CN.md"],
  ["docs/a.md", "docs/zh/a.md"],
  ["docs/guides/a.md", "docs/zh/guides/a.md"],
] as const) {
  test(`a change of ${english} warns, and fails a release, until it is translated`, (t) => {
    const root = mkdtempSync(path.join(tmpdir(), "skein-translations-"));
    t.after(() => rmSync(root, { recursive: true }));
    const write = (page: string, text: string): void => {
      mkdirSync(path.join(root, page, ".."), { recursive: true });
      writeFileSync(path.join(root, page), text);
    };
    const run = (...args: string[]): string => {
      const levels: string[] = [];
      const code = checkTranslations(root, args, (line) => levels.push(line.split(":")[0]!));
      return [code, ...levels].join(" ");
    };
    write(english, "one key\n");
    write(chinese, "一个键\n");
    assert.equal(run("--release"), "1 error", "never recorded");
    assert.equal(run("--record", chinese), "0");
    write(english, "one\nkey\n");
    assert.equal(run("--release"), "0", "only wrapped");
    write(english, "two keys\n");
    assert.equal(run(), "0 warning");
    assert.equal(run("--release"), "1 error");
    assert.equal(run("--record", chinese), "0");
    write(english, "one key\n");
    assert.equal(run(), "0 warning", "an earlier record no longer counts");
  });
}

test("a translation links to a translation where there is one", (t) => {
  const root = mkdtempSync(path.join(tmpdir(), "skein-translations-"));
  t.after(() => rmSync(root, { recursive: true }));
  mkdirSync(path.join(root, "docs/zh"), { recursive: true });
  for (const page of ["a.md", "b.md", "untranslated.md", "zh/b.md"]) {
    writeFileSync(path.join(root, "docs", page), "");
  }
  const exitCodeWithLinkTo = (target: string): number => {
    writeFileSync(path.join(root, "docs/zh/a.md"), `[链接](${target})\n`);
    return checkTranslations(root, [], () => {});
  };
  assert.equal(exitCodeWithLinkTo("../b.md#heading"), 1);
  assert.equal(exitCodeWithLinkTo("b.md"), 0);
  assert.equal(exitCodeWithLinkTo("../untranslated.md"), 0);
  assert.equal(exitCodeWithLinkTo("../a.md"), 0, "its own original");
});
