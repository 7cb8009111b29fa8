import assert from "node:assert/strict";
import { test } from "node:test";
import { clusterIdFor, isRelatedCluster, RESTORE_BITS } from "./restored-ids.ts";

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

test("every content gives a related id of its own", () => {
  const digests = ["00000000", "00000001", "00fffffe", "80000000"];
  const ids = digests.map((hex) => clusterIdFor(Buffer.from(hex, "hex"), ID));
  assert.equal(new Set([ID, ...ids]).size, digests.length + 1);
  for (const id of ids) {
    assert.equal(isRelatedCluster(id.toString(16), ID), true);
    assert.equal(isRelatedCluster(id.toString(16), ids[1]! ^ RESTORE_BITS.withQueue), true);
  }
  assert.equal(isRelated(1n << 56n), false);
});
