import assert from "node:assert/strict";
import { test } from "node:test";
import { RepairRig } from "../repair/testing/rig.ts";
import { noteFinalStop } from "./final-stop.ts";

test("a stop records its peer, and whether --force-new-cluster was already set", () => {
  for (const forceNewCluster of [false, true]) {
    const { disk, config, marks } = new RepairRig({ forceNewCluster });
    const { message, remedy } = noteFinalStop(disk, config, "other-history", 0xabn);
    assert.match(
      `${message} ${remedy}`,
      /member ab .*--data-dir.*aside.*--rejoin.*data\/member\/other-history$/u,
    );
    assert.equal(marks.read("other-history"), "ab");
    assert.equal(marks.has("forced"), forceNewCluster);
  }
});

test("the member stops even if it cannot record why", () => {
  const { disk, config } = new RepairRig({ dataDir: "missing" });
  const { message } = noteFinalStop(disk, config, "other-history", 2n);
  assert.match(message, /another history/u);
});
