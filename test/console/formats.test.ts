import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../src/base/testing/fast-check.ts";
import {
  displayed,
  escaped,
  fromHex,
  fromText,
  toHex,
  unescaped,
} from "../../console/src/lib/bytes.ts";
import { indentJson } from "../../console/src/lib/formats.ts";
import { increase, parseMetrics, quantile } from "../../src/base/metrics/scrape.ts";
import { formatted, problemOf, syntaxOf } from "../../console/src/keys/syntax.ts";
import { toYaml } from "../../console/src/lib/yaml.ts";

const pieces = fc.oneof(
  fc.integer({ min: 0, max: 255 }).map((byte) => String.fromCharCode(byte)),
  fc.constantFrom("\\", "\\x41", "\xed\xa0\x80", fromText("\ufeff键\u202e")),
);
const bytes = fc.array(pieces).map((all) => all.join(""));

test("any bytes survive being shown and typed in again", async () => {
  await fc.assert(
    fc.property(bytes, (any) => unescaped(escaped(any)) === any && fromHex(toHex(any)) === any),
  );
  assert.equal(escaped(`${fromText("键\u202e")}\xff\\`), String.raw`键\xe2\x80\xae\xff\\`);
});

test("a backslash is shown doubled only where the name could be taken for another", () => {
  const path = String.raw`C:\xampp\x64\php`;
  assert.equal(displayed(path), path);
  assert.equal(displayed("a\xff"), String.raw`a\xff`);
  assert.equal(displayed(String.raw`a\xff`), String.raw`a\\xff`);
});

test("JSON is indented like JSON.stringify, and keeps large numbers also as YAML", async () => {
  await fc.assert(
    fc.property(
      fc.jsonValue(),
      (value) => indentJson(JSON.stringify(value)) === JSON.stringify(value, null, 2),
    ),
  );
  assert.equal(indentJson('{"id":9007199254740993}'), '{\n  "id": 9007199254740993\n}');
  assert.equal(toYaml('{"id":9007199254740993}', true), "id: 9007199254740993\n");
});

test("the editor tells formats apart, and formatting keeps what YAML means", () => {
  const texts = ['{"a":1,,}', "[1,", "# note\na: [", "- a", "[section]", "http://a", "{{ a }}"];
  assert.equal(
    texts.map((text) => syntaxOf("k", text)).join(),
    "json,json,yaml,yaml,text,text,text",
  );
  for (const text of ["a: 1\na: 2", "a: *b", "a:\n\tb: 1"])
    assert.ok(problemOf(text, "yaml"), text);
  const yaml = `# note\na: 0755\nb: 1.10\nc: "1"\nd:\ne: ~\nf: !!int 1\n---\ng: 9007199254740993\n`;
  assert.equal(formatted(yaml.replaceAll(": ", ":   "), "yaml"), yaml);
  assert.equal(formatted("a: {{ .Value }}", "yaml"), null);
});

test("a quantile covers only what was observed between two scrapes", () => {
  const scrape = (...counts: number[]) =>
    parseMetrics(
      ["1", "3", "+Inf"].map((le, at) => `h_bucket{le="${le}"} ${counts[at]}`).join("\n"),
    );
  const before = scrape(100, 100, 100);
  assert.equal(quantile(increase(before, scrape(100, 110, 110)), /^h_bucket/, 0.5), 2);
  assert.equal(quantile(increase(before, before), /^h_bucket/, 0.5), null);
});
