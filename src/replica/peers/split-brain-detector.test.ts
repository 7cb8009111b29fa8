import assert from "node:assert/strict";
import { test } from "node:test";
import { HISTORY_FIELD } from "../../consensus/transport/identity.ts";
import { REMOVED_TEXTS } from "../../consensus/transport/removal.ts";
import type { ClusterMember } from "../../state/membership/membership.ts";
import { encodeMember } from "../../storage/schema/members.ts";
import { wholeBody } from "../../wire/http1/whole-body.ts";
import { member, RepairRig } from "../repair/testing/rig.ts";
import { noteFormerMembers, SplitBrainDetector } from "./split-brain-detector.ts";

const REMOVED = 8n;
const CALLER = 9n;
const OWN_URL = "http://own:2380";

/** Member 1 was forced. One server stands for the caller's URL, and member 2 for this cluster. */
function forced(
  theirs: readonly ClusterMember[],
  { isCurrent = true, theirId = "c1", restoredWith = [] as ClusterMember[] } = {},
) {
  const rig = new RepairRig();
  const ids = { memberId: 1n, clusterId: 0xc1n };
  const former = [member(1, { peerUrls: member(2).peerUrls }), ...restoredWith];
  noteFormerMembers(rig.disk, "data", { ...ids, members: former });
  const headers = [["X-Etcd-Cluster-ID", theirId]] as const;
  rig.peerPort.attach(({ request: { target, headers: fields }, reply }) =>
    wholeBody(1, () => {
      const reusesRemovedId = theirId !== "c1" && fields.get(HISTORY_FIELD) !== "";
      if (
        target.startsWith("/raft") &&
        (reusesRemovedId || fields.get("x-etcd-cluster-id") !== theirId)
      )
        return reply({ status: 412, headers, body: "" });
      if (target.startsWith("/raft"))
        return reply({ status: 410, headers, body: REMOVED_TEXTS[410] });
      const body = target === "/members" ? `[${theirs.map(encodeMember).join()}]` : "false";
      reply({ status: 200, headers, body });
    }),
  );
  const found: bigint[] = [];
  const detector = new SplitBrainDetector({
    platform: rig.platform,
    config: { dataDir: "data", electionTimeoutMs: 1000 },
    // The flag with the peer URLs may be missing or stale.
    identity: () => ({ ...ids, serverVersion: "3.7.1", peerUrls: [], history: "1-1-3-9" }),
    guard: {
      formerTerm: 1,
      historyFields: () => [],
      isForceRemoved: () => false,
      knows: (id) => id < CALLER,
    },
    memberOf: (id) => (id < REMOVED ? member(Number(id), { peerUrls: [OWN_URL] }) : undefined),
    isConnectedTo: () => false,
    read: (done) => rig.clock.defer(() => done(isCurrent)),
    onCompetingQuorum: (id) => found.push(id),
  });
  detector.start();
  /** Whether a quorum is found after member `id` has dialled `count` times, a second apart. */
  const findsQuorum = (id: bigint, count: number, isOutsider: boolean): boolean => {
    for (let dial = 0; dial < count; dial += 1) {
      rig.clock.startTimer(dial * 1000, () =>
        detector.examineCaller(id, member(1).peerUrls, isOutsider),
      );
    }
    rig.wait<void>((done) => rig.clock.startTimer(20_000, done));
    return found.length > 0;
  };
  return { findsQuorum };
}

test("an unknown caller with a quorum competes only if this member is up to date", () => {
  const theirs = [member(1), member(9), member(10)];
  assert.equal(forced(theirs).findsQuorum(CALLER, 1, false), true);
  assert.equal(forced(theirs, { isCurrent: false }).findsQuorum(CALLER, 1, false), false);
});

test("a reused id whose URL leads to a member of this cluster does not compete", () => {
  assert.equal(forced([member(1), member(4), member(5)]).findsQuorum(2n, 1, true), false);
});

test("a caller that has removed this member competes only if it keeps dialling", () => {
  const theirs = [member(9, { peerUrls: member(1).peerUrls })];
  assert.equal(forced(theirs).findsQuorum(CALLER, 1, true), false);
  assert.equal(forced(theirs).findsQuorum(CALLER, 2, true), true);
});

test("a competing member is known by its id, even if it spells its peer URL in another way", () => {
  assert.equal(forced([member(9)]).findsQuorum(CALLER, 2, true), true);
});

test("a cluster with a member that joined this one after the force is a copy of it", () => {
  const theirs = [member(4), member(9, { peerUrls: member(1).peerUrls })];
  assert.equal(forced(theirs).findsQuorum(CALLER, 2, true), false);
});

test("a competing member may have a peer that this one removed before it was forced", () => {
  assert.equal(forced([member(8), member(9)]).findsQuorum(CALLER, 2, true), true);
});

test("a quorum that lists this address under another id competes, unless it is a copy", () => {
  const successor = member(11, { peerUrls: [OWN_URL] });
  assert.equal(forced([member(9), member(10), successor]).findsQuorum(CALLER, 1, true), true);
  assert.equal(forced([member(9), member(10), member(11)]).findsQuorum(CALLER, 1, true), false);
  const copy = [member(4), member(9), member(10), member(12), successor];
  assert.equal(forced(copy).findsQuorum(CALLER, 1, true), false);
});

test("only one listed member stands for this one", () => {
  const theirs = [member(1), member(9), member(11, { peerUrls: [OWN_URL] })];
  assert.equal(forced(theirs).findsQuorum(CALLER, 1, true), true);
});

test("a restored member finds a forced peer by itself, if their cluster ids differ", () => {
  const peer = member(3, { peerUrls: member(1).peerUrls });
  const findsQuorum = (theirId: string): boolean =>
    forced([peer], { theirId, restoredWith: [peer] }).findsQuorum(CALLER, 0, false);
  assert.equal(findsQuorum("1000000c1"), true);
  assert.equal(findsQuorum("c1"), false, "that peer reports the removal");
  assert.equal(findsQuorum("c2"), false, "another cluster");
});

test("a quorum with an unrelated cluster id competes only if it lists this member's id", () => {
  const findsQuorum = (...theirs: ClusterMember[]): boolean =>
    forced(theirs, { theirId: "c2" }).findsQuorum(CALLER, 2, true);
  assert.equal(findsQuorum(member(1), member(9), member(10)), true);
  assert.equal(findsQuorum(member(1), member(8), member(9)), true, "no removal reaches member 8");
  assert.equal(findsQuorum(member(9), member(10), member(11, { peerUrls: [OWN_URL] })), false);
  assert.equal(findsQuorum(member(1), member(9)), false, "no quorum without this member");
});
