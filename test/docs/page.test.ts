import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { originalOf, translations } from "../../scripts/check/translations.ts";
import { ROOT, withTempDir } from "../integration/program.ts";
import { stepsOf } from "./page.ts";
import { testedPages } from "./suite.ts";

const block = (info: string, text: string): string => `\`\`\`${info}\n${text}\n\`\`\`\n`;
const read = (page: string): string => readFileSync(path.join(ROOT, page), "utf8");

const CASES: readonly (readonly [name: string, page: string, status: number])[] = [
  [
    "blocks share variables, files and background output",
    block("sh", "mkdir a; cd a; WORD=hello") +
      block("text file=b", "world") +
      block("sh background=job", "echo $WORD; cat b") +
      block("text output=job", "hel…\nworld") +
      block("console retry", "$ echo x >>c; cat c\nx\nx") +
      block('sh skip="fails"', "false"),
    0,
  ],
  ["a failure in the middle of a script fails the page", block("sh", "false\ntrue"), 1],
  ["additional output fails the page", block("console", "$ echo a\na\n$ echo a b\na"), 1],
  ["an unexpected exit code fails the page", block("console", "$ echo a; false\na"), 1],
];

for (const [name, page, expected] of CASES) {
  test(name, { skip: process.platform === "win32" && "needs Bash" }, () =>
    withTempDir(async (cwd) => {
      writeFileSync(path.join(cwd, "page.md"), page);
      const args = [path.join(import.meta.dirname, "run-page.ts"), "page.md", cwd];
      const { status, stderr } = spawnSync(process.execPath, args, { cwd, encoding: "utf8" });
      assert.equal(status, expected, stderr);
    }),
  );
}

test("a block that would silently not run is refused", () => {
  for (const info of ["", "bash", "sh skip", "sh backgrond=a", "console", "text follow=x"]) {
    assert.throws(() => stepsOf(block(info, "true")), /^Error: line 1: /, info);
  }
});

test("every tested page has steps", () => {
  for (const page of testedPages()) assert.notEqual(stepsOf(read(page)).length, 0, page);
});

test("the front page's test has each command that the README names in a sentence", () => {
  const script = read("test/docs/front-page.md").replaceAll("$", "");
  const commands = read("README.md").match(/(?<=`)(npm|bin\/[^ `]+) [^`]+(?=`)/g)!;
  for (const command of commands) assert.ok(script.includes(command), command);
});

test("an up-to-date translation has the same steps as its original", () => {
  const steps = (page: string) => stepsOf(read(page)).map((step) => ({ ...step, line: 0 }));
  for (const { page, isStale } of translations(ROOT)) {
    if (!isStale) assert.deepEqual(steps(page), steps(originalOf(page)), page);
  }
});

test("every symptom of the runbook, and every message of a start, has a tested remedy", () => {
  const sections = read("docs/guides/runbook.md").split("\n## ");
  const tables = sections[0]! + sections.find((each) => each.startsWith("A member does not start"));
  const symptoms = Array.from(tables.matchAll(/^\| (.*?) \|.*\n(?!\|-)/gm), (row) => row[1]!);
  const remedies = read("test/docs/remedies.md");
  assert.ok(symptoms.length > 20);
  assert.deepEqual(
    symptoms.filter((each) => !remedies.includes(each)),
    [],
  );
});
