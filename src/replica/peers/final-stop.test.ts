import assert from "node:assert/strict";
import { test } from "node:test";
import { RepairRig } from "../repair/testing/rig.ts";
import { noteFinalStop, refuseFinalStop } from "./final-stop.ts";
import { noteNewCluster } from "./lone-member.ts";

test("a member that has met another history starts again only by the operator's choice", () => {
  const { disk, config } = new RepairRig();
  const file = "data/member/other-history";
  for (const choose of [() => noteNewCluster(disk, config, 1), () => disk.unlinkSync(file)]) {
    const { message, remedy } = noteFinalStop(disk, config, "other-history", 0xabn);
    assert.match(
      `${message} ${remedy}`,
      new RegExp(`member ab .*--data-dir.*aside.*--rejoin.*${file}$`, "u"),
    );
    assert.throws(() => refuseFinalStop(disk, config, ["other-history"]), { message, remedy });
    choose();
    refuseFinalStop(disk, config, ["other-history"]);
  }
});

test("the member stops even if it cannot record why", () => {
  const { disk } = new RepairRig();
  const { message } = noteFinalStop(disk, { dataDir: "missing" }, "other-history", 2n);
  assert.match(message, /another history/u);
});
