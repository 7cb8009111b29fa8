import assert from "node:assert/strict";
import { test } from "node:test";
import { newSpan } from "../../base/span.ts";
import { runAll } from "../../storage/backend/backend.contract.ts";
import { openMemoryBackend } from "../../storage/testing/memory/memory-backend.ts";
import { SpaceBackend } from "./space-backend.ts";

/** A space between two others that are not empty. */
function between(): SpaceBackend {
  const shared = openMemoryBackend();
  for (const space of [255, 257]) {
    const neighbour = new SpaceBackend(shared, space);
    neighbour.appendChange({ main: 1, sub: 0, isTombstone: false }, 0, newSpan());
    neighbour.put("alarm", Uint8Array.of(1), Uint8Array.of(2));
  }
  shared.commit();
  return new SpaceBackend(shared, 256);
}

runAll("a space", between);

test("a cursor at the end of its space finds a later change", () => {
  const space = between();
  const cursor = space.changes();
  assert.equal(cursor.next(), false);
  space.appendChange({ main: 2 ** 40, sub: 2 ** 30, isTombstone: true }, 0, newSpan());
  assert.equal(cursor.next(), true);
  assert.deepEqual([cursor.main, cursor.sub, cursor.isTombstone], [2 ** 40, 2 ** 30, true]);
  assert.equal(cursor.next(), false);
});
