// Compares the template engine with Go's own. SKEIN_SEED and SKEIN_ROUNDS choose other templates.

import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import path from "node:path";
import { test } from "node:test";
import { fromByteString, toByteString } from "../../../src/base/text.ts";
import { templateFunctions } from "../../../src/programs/confd/functions.ts";
import { keyFunctions } from "../../../src/programs/confd/key-functions.ts";
import { BUILTINS } from "../../../src/programs/confd/template/builtins.ts";
import { render } from "../../../src/programs/confd/template/evaluator.ts";
import { func, isTrue, TemplateError } from "../../../src/programs/confd/template/values.ts";
import { timeValue } from "../../../src/programs/confd/time.ts";
import { ROOT } from "../../integration/program.ts";
import { Generator } from "./generate.ts";

const SEED = Number(process.env["SKEIN_SEED"] ?? 1);
const ROUNDS = Number(process.env["SKEIN_ROUNDS"] ?? 1000);
const PROGRAM = path.join(ROOT, "node_modules", ".cache", "skein-template-oracle");

const build = spawnSync("go", ["build", "-trimpath", "-buildvcs=false", "-o", PROGRAM, "."], {
  cwd: path.join(import.meta.dirname, "oracle"),
  env: { ...process.env, CGO_ENABLED: "0", GOTOOLCHAIN: "local" },
  encoding: "utf8",
});
const skip = build.status === 0 ? false : `needs Go 1.27: ${build.error?.message ?? build.stderr}`;

const functions = {
  ...templateFunctions(new Map(), "confd"),
  // Go's comparisons, without the conversions of the fork.
  ...BUILTINS,
  at: func(["int"], (ms) => timeValue(Number(ms))),
  match: func(["string", "string"], async (pattern, key) =>
    isTrue(await keyFunctions(new Map([[key, ""]]))["gets"]!.call(pattern)),
  ),
};

/** Asserts the same output, or a failure on both sides. Returns how many rendered. */
async function compare(sources: readonly string[]): Promise<number> {
  const input = JSON.stringify(sources);
  const results = JSON.parse(
    execFileSync(PROGRAM, { input, encoding: "utf8", maxBuffer: 2 ** 30 }),
  ) as { output: string | null; error: string }[];
  const differences: string[] = [];
  for (const [index, source] of sources.entries()) {
    const { output, error } = results[index]!;
    const expected = error === "" ? atob(output ?? "") : new Error(error);
    const actual = await render("t", toByteString(source), { functions }).catch((e: unknown) => {
      if (e instanceof TemplateError) return e;
      throw e;
    });
    if (expected === actual || (expected instanceof Error && actual instanceof Error)) continue;
    const show = (result: string | Error): string => JSON.stringify(fromByteString(String(result)));
    const short = source.replace(/^\{\{\$d := json `.*?`\}\}/, "…");
    differences.push(
      `${JSON.stringify(short)}\n  Go:    ${show(expected)}\n  Skein: ${show(actual)}`,
    );
  }
  const shortest = differences.sort((a, b) => a.length - b.length).slice(0, 12);
  assert.ok(
    differences.length === 0,
    `seed ${SEED}: ${differences.length} differ\n${shortest.join("\n")}`,
  );
  return results.filter(({ error }) => error === "").length;
}

test("generated templates render as in Go", { skip }, async (t) => {
  const generator = new Generator(SEED);
  const rendered = await compare(Array.from({ length: ROUNDS }, () => generator.template()));
  t.diagnostic(`seed ${SEED}: ${rendered} of ${ROUNDS} rendered, and the others failed in both`);
  assert.ok(rendered > ROUNDS / 2 && rendered < ROUNDS);
});

test("printf formats as in Go", { skip }, async () => {
  const generator = new Generator(SEED);
  assert.equal(await compare(Array.from({ length: ROUNDS }, () => generator.printf())), ROUNDS);
});

test("key patterns match as in Go", { skip }, async () => {
  const generator = new Generator(SEED);
  const pairs = Array.from({ length: ROUNDS }, () => generator.glob());
  const malformed = ["/[", "/[]", "/[a-]", "/[^]", "/\\"].map((pattern) => [pattern, "/a"]);
  const sources = [...pairs, ...malformed].map(([glob, key]) => `{{match \`${glob}\` \`${key}\`}}`);
  assert.equal(await compare(sources), ROUNDS);
});

test("times format as in Go", { skip }, async () => {
  const layouts = [
    "Jan 2, 2006 at 3:04pm (MST)",
    "2006-01-02T15:04:05.999999999Z07:00",
    "Monday, 02-Jan-06 03:4:5 PM -0700 Z0700 -07 -07:00:00",
    "Mon January _2 __2 002 1 _2006 .000 ,000000 .9 Month Janet 20060102150405",
  ];
  const calls = [
    ...layouts.map((layout) => `.Format "${layout}"`),
    ...". .UTC .Unix .UnixNano .Year .Month .Day .YearDay .Weekday .Hour .Minute .Second".split(
      " ",
    ),
    'printf "%02d %s" .Month .Month',
    "(.Add -90000000000).Local",
    "toJson .",
  ];
  const sources = [1_422_048_896_093, 1_720_051_200_000, 1_735_689_599_500].flatMap((ms) =>
    calls.map((call) => `{{with at ${ms}}}{{${call}}}{{end}}`),
  );
  for (const zone of ["UTC", "America/Los_Angeles", "Europe/Berlin", "Asia/Kolkata"]) {
    process.env["TZ"] = zone;
    assert.equal(await compare(sources), sources.length);
  }
});
