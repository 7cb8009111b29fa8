import assert from "node:assert/strict";
import { test } from "node:test";
import { newSpan } from "../../../base/span.ts";
import { ChangeOverlay } from "./change-overlay.ts";

test("changes can be counted at any time without losing later ones", () => {
  const overlay = new ChangeOverlay();
  const append = (main: number): void =>
    overlay.append({ main, sub: 0, isTombstone: false }, 3, newSpan());
  append(7);
  assert.equal(overlay.count, 1);
  append(8);
  append(9);
  assert.equal(overlay.count, 3);
  overlay.removeAppended(8, 0);
  assert.equal(overlay.count, 2);
  overlay.removeStored(5, 0, false);
  assert.equal(overlay.count, 3);
});
