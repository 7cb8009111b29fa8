import assert from "node:assert/strict";
import { test } from "node:test";
import { findGoldenFiles, SCENARIOS_DIR, SUITES } from "./golden-folders.ts";
import { describeMismatch, replay } from "./replay.ts";

for (const { name, suite, text } of findGoldenFiles(SCENARIOS_DIR)) {
  test(`${name} prints what was recorded`, () => {
    const { mismatch } = replay(text, SUITES[suite]!());
    assert.equal(mismatch === null ? "" : describeMismatch(mismatch), "");
  });
}
