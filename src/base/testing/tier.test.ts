/** scripts/test/test.test.ts runs this file in both tiers, and counts its tests. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { FULL_TIER, sized } from "./tier.ts";

test("a size is that of the tier, and full without one", () => {
  assert.equal(sized({ quick: "quick", full: "full" }), process.env["SKEIN_TEST_TIER"] ?? "full");
});

test("a test of the full tier never runs at the quick size", FULL_TIER, () => {
  assert.equal(sized({ quick: 1, full: 2 }), 2);
});
