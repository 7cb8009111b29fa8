import assert from "node:assert/strict";
import { test } from "node:test";
import { HISTORY_FIELD } from "../../consensus/transport/identity.ts";
import { REMOVED_TEXTS } from "../../consensus/transport/removal.ts";
import type { ClusterMember } from "../../state/membership/membership.ts";
import { encodeMember } from "../../storage/schema/members.ts";
import { wholeBody } from "../../wire/http1/whole-body.ts";
import { member, RepairRig } from "../repair/testing/rig.ts";
import { noteFormerMembers, Rivals } from "./rivals.ts";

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
      const isNamesake = theirId !== "c1" && fields.get(HISTORY_FIELD) !== "";
      if (target.startsWith("/raft") && (isNamesake || fields.get("x-etcd-cluster-id") !== theirId))
        return reply({ status: 412, headers, body: "" });
      if (target.startsWith("/raft"))
        return reply({ status: 410, headers, body: REMOVED_TEXTS[410] });
      const body = target === "/members" ? `[${theirs.map(encodeMember).join()}]` : "false";
      reply({ status: 200, headers, body });
    }),
  );
  const found: bigint[] = [];
  const rivals = new Rivals({
    platform: rig.platform,
    dataDir: "data",
    electionTimeoutMs: 1000,
    // The flag with the peer URLs may be missing or stale.
    identity: () => ({ ...ids, serverVersion: "3.7.1", peerUrls: [], history: "1-1-3-9" }),
    historyFields: () => [],
    hasBegunAnew: () => true,
    hasLeftBehind: () => false,
    isMember: (id) => id < REMOVED,
    knows: (id) => id < CALLER,
    isOwnUrl: (url) => url === OWN_URL,
    isConnectedTo: () => false,
    read: (done) => rig.clock.defer(() => done(isCurrent)),
    onRival: (id) => found.push(id),
  });
  rivals.start();
  /** Whether a rival is found after member `id` has dialled `count` times, a second apart. */
  const findsRival = (id: bigint, count: number, isProven: boolean): boolean => {
    for (let dial = 0; dial < count; dial += 1) {
      rig.clock.startTimer(dial * 1000, () =>
        rivals.examineCaller(id, member(1).peerUrls, isProven),
      );
    }
    rig.wait<void>((done) => rig.clock.startTimer(20_000, done));
    return found.length > 0;
  };
  return { findsRival };
}

test("an unknown caller with a quorum is a rival only if this member is up to date", () => {
  const theirs = [member(1), member(9), member(10)];
  assert.equal(forced(theirs).findsRival(CALLER, 1, false), true);
  assert.equal(forced(theirs, { isCurrent: false }).findsRival(CALLER, 1, false), false);
});

test("a namesake whose URL leads to a member of this cluster is no rival", () => {
  assert.equal(forced([member(1), member(4), member(5)]).findsRival(2n, 1, true), false);
});

test("a caller that has removed this member is a rival only if it goes on dialling", () => {
  const theirs = [member(9, { peerUrls: member(1).peerUrls })];
  assert.equal(forced(theirs).findsRival(CALLER, 1, true), false);
  assert.equal(forced(theirs).findsRival(CALLER, 2, true), true);
});

test("a rival is known by its id, even if it spells its peer URL in another way", () => {
  assert.equal(forced([member(9)]).findsRival(CALLER, 2, true), true);
});

test("a cluster with a member that joined this one after the force is a copy of it", () => {
  const theirs = [member(4), member(9, { peerUrls: member(1).peerUrls })];
  assert.equal(forced(theirs).findsRival(CALLER, 2, true), false);
});

test("a rival may have a member that this one had removed before the force", () => {
  assert.equal(forced([member(8), member(9)]).findsRival(CALLER, 2, true), true);
});

test("a quorum that lists this address under another id is a rival, unless it is a copy", () => {
  const successor = member(11, { peerUrls: [OWN_URL] });
  assert.equal(forced([member(9), member(10), successor]).findsRival(CALLER, 1, true), true);
  assert.equal(forced([member(9), member(10), member(11)]).findsRival(CALLER, 1, true), false);
  const copy = [member(4), member(9), member(10), member(12), successor];
  assert.equal(forced(copy).findsRival(CALLER, 1, true), false);
});

test("only one listed member stands for this one", () => {
  const theirs = [member(1), member(9), member(11, { peerUrls: [OWN_URL] })];
  assert.equal(forced(theirs).findsRival(CALLER, 1, true), true);
});

test("a restored member finds a forced peer by itself, if their cluster ids differ", () => {
  const peer = member(3, { peerUrls: member(1).peerUrls });
  const findsRival = (theirId: string): boolean =>
    forced([peer], { theirId, restoredWith: [peer] }).findsRival(CALLER, 0, false);
  assert.equal(findsRival("1000000c1"), true);
  assert.equal(findsRival("c1"), false, "that peer reports the removal");
  assert.equal(findsRival("c2"), false, "another cluster");
});

test("a quorum with an unrelated cluster id is a rival only if it lists this member's id", () => {
  const findsRival = (...theirs: ClusterMember[]): boolean =>
    forced(theirs, { theirId: "c2" }).findsRival(CALLER, 2, true);
  assert.equal(findsRival(member(1), member(9), member(10)), true);
  assert.equal(findsRival(member(1), member(8), member(9)), true, "no removal reaches member 8");
  assert.equal(findsRival(member(9), member(10), member(11, { peerUrls: [OWN_URL] })), false);
  assert.equal(findsRival(member(1), member(9)), false, "no quorum without this member");
});
