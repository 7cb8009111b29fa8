import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { headlineSections } from "../../bench/headline/record.ts";
import { readRuns } from "../../bench/headline/table.ts";
import { chart, CHART_FILE } from "./docs-chart.ts";

test("the README's chart shows the recorded benchmarks", () => {
  assert.ok(
    readFileSync(CHART_FILE, "utf8") === chart(),
    "run: node scripts/generate/docs-chart.ts",
  );
});

test("the chart shows every figure in which etcd is better", () => {
  const svg = chart();
  for (const { label, skein, etcd } of Object.values(readRuns()).flatMap(({ rows }) => rows)) {
    if (skein <= etcd) continue;
    assert.ok(svg.includes(`>${label}<`) && svg.includes(`>${(skein / etcd).toFixed(2)}×<`), label);
  }
});

test("the page of results has the same runs as the chart, and none of our targets", () => {
  const page = readFileSync(new URL("../../bench/RESULTS.md", import.meta.url), "utf8");
  assert.ok(page.includes(headlineSections(readRuns())));
  assert.doesNotMatch(page, /\b(targets?|aims?|met)\b/i);
});
