import assert from "node:assert/strict";
import { test } from "node:test";
import { isRelatedCluster, RESTORE_BITS } from "./restored-ids.ts";

const ID = 0xcdf8_1819_4e3a_8c32n;
const isRelated = (bits: bigint): boolean => isRelatedCluster((ID ^ bits).toString(16), ID);

test("only the ids that a restore can make are related", () => {
  const { withDenials, withoutAlarms, withQueue } = RESTORE_BITS;
  for (const bits of [0n, withDenials, withoutAlarms, withQueue, withQueue | withDenials])
    assert.equal(isRelated(bits), true, bits.toString(16));
  assert.equal(isRelated(1n), false);
  assert.equal(isRelated(0x0100n), false, "a part of one group of bits");
  assert.equal(isRelatedCluster("no id", ID), false);
  assert.equal(isRelatedCluster(undefined, ID), false);
});
