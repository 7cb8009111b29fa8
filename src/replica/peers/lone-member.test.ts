import assert from "node:assert/strict";
import { test } from "node:test";
import { RepairRig } from "../repair/testing/rig.ts";
import { noteNewCluster, noteOtherHistory, refuseOtherHistory } from "./lone-member.ts";

test("a member that has met another history starts again only by the operator's choice", () => {
  const { disk, config } = new RepairRig();
  const file = "data/member/other-history";
  for (const choose of [() => noteNewCluster(disk, config, 1), () => disk.unlinkSync(file)]) {
    const { message, remedy } = noteOtherHistory(disk, config, 0xabn);
    assert.match(
      `${message} ${remedy}`,
      new RegExp(`member ab .*--data-dir.*aside.*--rejoin.*${file}$`, "u"),
    );
    assert.throws(() => refuseOtherHistory(disk, config), { message, remedy });
    choose();
    refuseOtherHistory(disk, config);
  }
});

test("the member stops even if it cannot record why", () => {
  const { message } = noteOtherHistory(new RepairRig().disk, { dataDir: "missing" }, 2n);
  assert.match(message, /another history/u);
});
