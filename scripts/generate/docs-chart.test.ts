import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { chart, CHART_FILE } from "./docs-chart.ts";

test("the README's chart shows the recorded benchmarks", () => {
  assert.ok(
    readFileSync(CHART_FILE, "utf8") === chart(),
    "run: node scripts/generate/docs-chart.ts",
  );
});
