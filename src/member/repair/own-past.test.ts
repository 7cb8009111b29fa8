import assert from "node:assert/strict";
import { test } from "node:test";
import { writeTextFile } from "../../platform/text-file.ts";
import { RepairRig } from "../../replica/repair/testing/rig.ts";
import { readingPast } from "./own-past.ts";

test("a crash while `member/joining` is written does not keep a rejoin from resuming", () => {
  const rig = new RepairRig();
  writeTextFile(rig.disk, "data/member/joining", "");
  assert.equal(rig.run(rig.routine.sliced(readingPast(rig.disk, rig.config))).memberId, null);
});
