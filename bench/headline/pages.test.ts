import assert from "node:assert/strict";
import { test } from "node:test";
import { readPage, RESULTS_PAGE } from "../report.ts";
import { lossesText } from "./losses.ts";
import { type Section, sectionsOf } from "./sections.ts";

const results = readPage(RESULTS_PAGE);

function mediansOf({ rows }: Section): string[][] {
  return rows.map(({ cells }) => cells.slice(0, 3));
}

function tableOf(readme: string): string[][] {
  const sections = sectionsOf(readPage(`../${readme}`));
  return mediansOf(sections.find(({ rows }) => rows[0]?.headings[1] === "Skein")!);
}

/**
 * The rows of the front page. They are fixed, whether Skein wins or loses them
 * (docs/design/testing.md#performance-figures).
 */
const FRONT_PAGE = /^The leader|disk hangs|syncs stall|^Puts|CPU per member|memory per member/;

test("both READMEs show the same seven rows of the recorded summary", () => {
  const recorded = mediansOf(sectionsOf(results)[0]!).filter(([label]) => FRONT_PAGE.test(label!));
  assert.equal(recorded.length, 7);
  assert.deepEqual(tableOf("README.md"), recorded);
  const figuresOf = (line: string[]) => line.join(" ").match(/\d[\d,.]*( [mµ]?s\b| MiB)?/g);
  assert.deepEqual(tableOf("README.zh-CN.md").map(figuresOf), recorded.map(figuresOf));
});

test("the results list their largest losses, and none of our targets", () => {
  assert.ok(results.includes(lossesText()), "run: npm run bench -- losses");
  assert.doesNotMatch(results, /\b(targets?|aims?|met)\b/i);
});
