import assert from "node:assert/strict";
import { test } from "node:test";
import { readPage, RESULTS_PAGE } from "../report.ts";
import { lossesText } from "./losses.ts";

const results = readPage(RESULTS_PAGE);

test("the results list their largest losses, and none of our targets", () => {
  assert.ok(results.includes(lossesText()), "run: npm run bench -- losses");
  assert.doesNotMatch(results, /\b(targets?|aims?|met)\b/i);
});
