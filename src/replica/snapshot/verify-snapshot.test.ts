import assert from "node:assert/strict";
import { test } from "node:test";
import { Message, MessageType } from "../../raft/message.ts";
import { NO_CONF_STATE, NO_DATA } from "../../raft/types.ts";
import { someChanges, writeSnapshot } from "../../storage/restore/testing/rig.ts";
import { RepairRig } from "../repair/testing/rig.ts";
import { SnapshotTransfer, type SnapshotTransferOptions } from "./snapshot-transfer.ts";

test("after a force, the snapshot of an unknown sender must know this cluster's members", () => {
  const rig = new RepairRig();
  const { platform, membership } = rig;
  writeSnapshot(rig.disk, "/received", someChanges(3));
  const options = { platform, membership, dataDir: "data" };
  const transfer = new SnapshotTransfer(options as SnapshotTransferOptions);
  const problemFrom = (from: bigint): string | null => {
    const metadata = { index: 0, term: 1, confState: NO_CONF_STATE };
    const snapshot = { data: NO_DATA, metadata };
    const message = Object.assign(new Message(MessageType.snap, 1n), { from, snapshot });
    return rig.wait((done) => transfer.verify({ path: "/received.db", message }, done));
  };
  assert.equal(problemFrom(9n), null);
  rig.marks.set("former-members", "[]");
  assert.equal(problemFrom(2n), null);
  assert.match(String(problemFrom(9n)), /has never known member 1/u);
  rig.marks.clear("former-members");
  rig.marks.set("new-cluster", "1");
  assert.match(String(problemFrom(9n)), /has never known member 1/u, "after a restore");
});
