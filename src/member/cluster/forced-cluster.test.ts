import assert from "node:assert/strict";
import { test } from "node:test";
import { ConfChangeType } from "../../raft/conf-change.ts";
import { encodeConfChange } from "../../raft/conf-change-codec.ts";
import { NO_DATA } from "../../raft/types.ts";
import { refuseHalfForced } from "./forced-cluster.ts";

const [OWN, OTHER, FORMER] = [1n, 2n, 3n];

/** Starts a member whose log has one uncommitted change that no client asked for. */
function startWith(type: ConfChangeType, nodeId: bigint, term: number, isNewcomer = true): void {
  const entry = { ...encodeConfChange({ id: 0n, type, nodeId, context: NO_DATA }), term, index: 1 };
  const member = { name: "", peerUrls: [], clientUrls: [], isLearner: false };
  const members = [OWN, OTHER].map((id) => ({ ...member, id }));
  const joining = isNewcomer ? { memberId: OWN, clusterId: 9n, members } : null;
  const hardState = { term, vote: 0n, commit: 0 };
  refuseHalfForced({ memberId: OWN, joining, entries: [entry], hardState }, 0);
}

test("a newcomer tells its own forced changes from those that its leader sent", () => {
  assert.throws(() => startWith(ConfChangeType.removeNode, OTHER, 2), /cut off/);
  assert.throws(() => startWith(ConfChangeType.addNode, OWN, 2), /cut off/);
  startWith(ConfChangeType.removeNode, FORMER, 2);
  startWith(ConfChangeType.addNode, OTHER, 2);
  startWith(ConfChangeType.addNode, OWN, 1);
});

test("a learner whose forced start wrote no more than its promotion is refused, too", () => {
  assert.throws(() => startWith(ConfChangeType.addNode, OWN, 2, false), /cut off/);
  startWith(ConfChangeType.addNode, OWN, 1, false);
});
