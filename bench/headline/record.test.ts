import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { chart } from "./chart.ts";
import { CHART_FILE, headline } from "./record.ts";

const REMEDY = "run: npm run bench -- summary";

test("the README's chart shows the recorded benchmarks", () => {
  const { bars } = headline();
  assert.equal(bars.length, 12, "each topic has its best and its worst figure");
  assert.ok(readFileSync(CHART_FILE, "utf8") === chart(bars), REMEDY);
});

test("the page of results has the same runs as the chart, and none of our targets", () => {
  const page = readFileSync(new URL("../RESULTS.md", import.meta.url), "utf8");
  assert.ok(page.includes(headline().markdown), REMEDY);
  assert.doesNotMatch(page, /\b(targets?|aims?|met)\b/i);
});
