import assert from "node:assert/strict";
import { test } from "node:test";
import { nodeCrypto } from "../../platform/node/crypto.ts";
import { replacementId } from "../../replica/repair/replacement-id.ts";
import { member, type PeerState, RepairRig } from "../../replica/repair/testing/rig.ts";
import { SeededRandom } from "../../sim/world/random.ts";
import { clusterId, memberId } from "../../state/membership/identity.ts";
import { wholeBody } from "../../wire/http1/whole-body.ts";
import type { CallingMember } from "./callers.ts";
import { firstJoinHearing, firstStartHearing } from "./first-start.ts";
import { findCallingQuorum, restoredHearing } from "./restored-start.ts";
import { guardStart } from "./start-guard.ts";

const idOf = (n: number): bigint => memberId(nodeCrypto, member(n).peerUrls, "etcd-cluster");
const ran = (n: number, id = idOf(n)) => member(n, { id });
const fresh = (n: number, id = idOf(n)) => member(n, { id, clientUrls: [] });
const JOINING = {
  memberId: idOf(1),
  clusterId: clusterId(nodeCrypto, [1, 2, 3].map(idOf)),
  members: [fresh(1), fresh(2), fresh(3)],
};

/** The kinds of first start that are refused if one peer remembers nothing, and one is `peer`. */
function refused(peer: PeerState, joining = JOINING): string {
  const rig = new RepairRig();
  rig.peers = { 2: JOINING, 3: { clusterId: JOINING.clusterId, ...peer } };
  const hearings = {
    new: firstStartHearing(rig, rig.config.initialCluster[0]!),
    join: firstJoinHearing(rig, joining),
    restore: restoredHearing(rig, JOINING),
  };
  const refusals = Object.entries(hearings).flatMap(([name, hear]) => {
    const { kind } = rig.run(hear([]));
    if (kind === "other-cluster") return [`${name} waits`];
    return kind === "objection" ? [name] : [];
  });
  return refusals.join(" ");
}

test("a first start is refused if any peer remembers that the member has run", () => {
  const replaced = replacementId(new SeededRandom(1), true);
  for (const [why, peer, expected] of [
    ["no answer", { isDown: true }, ""],
    ["only the others have run", { members: [fresh(1), ran(2)] }, ""],
    ["it has run", { members: [fresh(2), ran(1)] }, "new join restore"],
    ["it was removed", { members: [fresh(2), ran(3)] }, "new restore"],
    ["the peer is still bootstrapping", { members: [fresh(2)] }, ""],
    ["it was added later", { members: [ran(1, 7n), ran(2)], clusterId: 5n }, "new"],
    [
      "it was added, and has not run",
      { members: [fresh(1, 7n), ran(2)], clusterId: 5n },
      "new waits",
    ],
    ["it has replaced its id", { members: [fresh(1, replaced), ran(2)], clusterId: 5n }, "new"],
    ["another token", { members: [ran(1, 7n), ran(2, 8n)], clusterId: 5n }, "new waits"],
    ["only the peer was restored", { members: [fresh(3, 9n)], clusterId: 5n }, "new waits"],
  ] as const)
    assert.equal(refused(peer), expected, why);
  assert.equal(refused({ isDown: true }, { ...JOINING, members: [ran(1)] }), "join");
});

test("a restored cluster of one is refused only while a majority of its old cluster calls", () => {
  for (const [ids, voters, cluster, isRefused] of [
    [[2n, 3n], [1n, 2n, 3n], "c1", true],
    [[2n, 3n], [1n, 2n, 3n], "c2", true],
    [[2n, 4n], [1n, 2n, 3n], "c1", false],
    [[2n], [1n, 2n], "c1", false],
    [[2n, 3n], null, "c1", false],
    [[], null, "c1", false],
  ] as const) {
    const callers = ids.map((id) => ({ id, voters, clusterId: cluster, peerUrls: [] }));
    assert.equal(isRefusedAlone(new RepairRig(), callers), isRefused);
  }
});

function isRefusedAlone(rig: RepairRig, callers: readonly CallingMember[]): boolean {
  return rig.run(findCallingQuorum(rig, callers)).length > 0;
}

test("a caller that runs etcd refuses a restored cluster of one if it has a quorum", () => {
  for (const status of [200, 503]) {
    const rig = new RepairRig();
    const headers = [["X-Etcd-Cluster-ID", "c1"]] as const;
    rig.peerPort.attach(({ reply }) =>
      wholeBody(1, () => reply({ status, headers, body: "false" })),
    );
    const caller = { id: 2n, voters: null, clusterId: "c1", peerUrls: member(1).peerUrls };
    assert.equal(isRefusedAlone(rig, [caller]), status === 200);
  }
});

const RESTORED = { members: [ran(1, 7n), ran(2, 8n), ran(3, 9n)], clusterId: 5n };
const DOWN = { isDown: true };

/** Starts member 1 without data. The result gets null once it may bootstrap, or its refusal. */
function startBlank(rig: RepairRig): (Error | null)[] {
  const outcomes: (Error | null)[] = [];
  const hear = firstStartHearing(rig, rig.config.initialCluster[0]!);
  rig.routine.run(guardStart(rig, { files: "blank", hear }), (error) => outcomes.push(error));
  return outcomes;
}

for (const [until, peers, withinMs, outcome] of [
  ["that peer is gone, and then refuses", { 2: DOWN, 3: DOWN }, 20_000, /m3:2380.*do not answer/u],
  ["that peer is a new member too", { 2: DOWN, 3: JOINING }, 2000, /^null$/u],
  [
    "its own cluster runs",
    { 2: { ...JOINING, members: [fresh(1), ran(2)] }, 3: RESTORED },
    2000,
    /^null$/u,
  ],
] as const) {
  test(`a blank member waits for a peer of another cluster, until ${until}`, () => {
    const rig = new RepairRig();
    const outcomes = startBlank(rig);
    for (const third of [RESTORED, RESTORED, DOWN, RESTORED]) {
      rig.peers = { 2: DOWN, 3: third };
      rig.clock.runFor(10_000);
      assert.equal(outcomes.length, 0, "it also waits through a restart of that peer");
    }
    const [warning, ...repeated] = rig.logged.filter((line) => line.includes("another cluster"));
    assert.match(warning!, /"m3".*--force-new-cluster.*stop it for good/u);
    assert.deepEqual(repeated, []);
    rig.peers = peers;
    rig.clock.runFor(withinMs);
    assert.equal(outcomes.length, 1);
    assert.match(String(outcomes[0]), outcome);
  });
}

test("a peer of another cluster that the flags no longer name stops counting", () => {
  const rig = new RepairRig({}, [member(1), member(2)]);
  rig.marks.set("data-missing", `${member(3).peerUrls.join()}\n`);
  rig.peers = { 2: DOWN, 3: RESTORED };
  const outcomes = startBlank(rig);
  rig.clock.runFor(2000);
  assert.deepEqual(outcomes, [null]);
});

test("a lagging peer without a quorum does not overrule a silent witness", () => {
  const rig = new RepairRig();
  rig.marks.set("data-missing", `${member(3).peerUrls.join()}\n`);
  rig.peers = { 2: { ...JOINING, members: [fresh(1), ran(2), ran(3)] }, 3: DOWN };
  const outcomes = startBlank(rig);
  rig.clock.runFor(30_000);
  assert.match(String(outcomes[0]), /do not answer/u);
});
