import assert from "node:assert/strict";
import { test } from "node:test";
import { inOneGo } from "../../../base/sliced.ts";
import { createKeyValue, encodeKeyValueToBytes } from "../../../proto/gen/mvccpb.ts";
import { IndexBuilder } from "./restore.ts";

/** Builds the index of one put at each of `mains`; returns the last. */
function restored(mains: readonly number[], compacted: number): number {
  const builder = new IndexBuilder(1);
  for (const main of mains) {
    const put = { key: Buffer.from(`k${main}`), createRevision: main, modRevision: main };
    const bytes = encodeKeyValueToBytes({ ...createKeyValue(), ...put, version: 1 });
    builder.add({ main, sub: 0, isTombstone: false }, bytes, 0, bytes.length);
    builder.flush();
  }
  return inOneGo(builder.finish(compacted)).lastMain;
}

test("revisions may be missing up to that of the last compaction, and no later ones", () => {
  assert.equal(restored([2, 3, 4], -1), 4);
  assert.equal(restored([3, 7, 8], 6), 8);
  assert.throws(() => restored([3, 7, 8], 5), /7\.0 is without the revision before it/);
  assert.throws(() => restored([3, 4], -1), /3\.0 is without the revision before it/);
});
