import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeMemberContext } from "../../state/membership/membership.ts";
import type { Logger } from "../../platform/logger.ts";
import { ConfChangeType } from "../../raft/conf-change.ts";
import { encodeConfChange } from "../../raft/conf-change-codec.ts";
import { NO_DATA } from "../../raft/types.ts";
import { memberConfig } from "../config.ts";
import type { StartState } from "../storage/open-log.ts";
import { type ForceContext, forcedAlone, refuseHalfForced } from "./forced-cluster.ts";

const OWN = 1n;
const OTHER = 2n;
const FORMER = 3n;
const SILENT: Logger = { enabled: () => false, log: () => {}, with: () => SILENT };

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
  assert.throws(() => startWith(ConfChangeType.removeNode, OTHER, 2), /was interrupted/);
  assert.throws(() => startWith(ConfChangeType.addNode, OWN, 2), /was interrupted/);
  startWith(ConfChangeType.removeNode, FORMER, 2);
  startWith(ConfChangeType.addNode, OTHER, 2);
  startWith(ConfChangeType.addNode, OWN, 1);
});

test("a learner whose forced start wrote no more than its promotion is refused, too", () => {
  assert.throws(() => startWith(ConfChangeType.addNode, OWN, 2, false), /was interrupted/);
  startWith(ConfChangeType.addNode, OWN, 1, false);
});

test("a newcomer whose log still gives its peer URL to another member is not forced", () => {
  const config = memberConfig({ dataDir: "data" });
  const peerUrls = config.initialAdvertisePeerUrls.map(({ text }) => text);
  const member = { id: FORMER, name: "", peerUrls, clientUrls: [], isLearner: false };
  const context = encodeMemberContext(member);
  const change = encodeConfChange({
    id: 0n,
    type: ConfChangeType.addNode,
    nodeId: FORMER,
    context,
  });
  const log = { entries: [{ ...change, term: 1, index: 1 }], lastIndex: 1 };
  // It has no log to write to: the refusal has to come first.
  const start = { ...log, memberId: OWN, hardState: { term: 2, vote: 0n, commit: 1 } };
  assert.throws(
    () =>
      forcedAlone(start as unknown as StartState, null, config, { logger: SILENT } as ForceContext),
    /another member still had its peer URL/,
  );
});
