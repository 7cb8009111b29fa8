import assert from "node:assert/strict";
import { test } from "node:test";
import { nodeCrypto } from "../../platform/node/crypto.ts";
import { replacementId } from "../../replica/repair/replacement-id.ts";
import { member, type PeerState, RepairRig } from "../../replica/repair/testing/rig.ts";
import type { StartError } from "../../replica/start-error.ts";
import { SeededRandom } from "../../sim/world/random.ts";
import { clusterId, memberId } from "../../state/membership/identity.ts";
import { wholeBody } from "../../wire/http1/whole-body.ts";
import type { CallingMember } from "./callers.ts";
import { checkFirstJoin, checkFirstStart } from "./first-start.ts";
import { checkRestoredAlone, checkRestoredStart } from "./restored-start.ts";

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
  const { platform, config } = rig;
  rig.peers = { 2: JOINING, 3: { clusterId: JOINING.clusterId, ...peer } };
  const outcomes: (StartError | null)[] = [];
  checkFirstStart(platform, config, (error) => outcomes.push(error));
  rig.clock.runFor(60_000);
  const errors = [
    outcomes[0] ?? null,
    rig.wait<StartError | null>((done) => checkFirstJoin(platform, joining, done)),
    rig.wait<StartError | null>((done) => checkRestoredStart(platform, joining, done)),
  ];
  for (const error of errors)
    if (error !== null) assert.match(error.message, /bootstrapped|restored.*still run/u);
  const kinds = ["new", "join", "restore"].filter((_, at) => errors[at] !== null);
  return (outcomes.length === 0 ? ["new waits", ...kinds] : kinds).join(" ");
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
  const restored = { memberId: 1n, clusterId: 0xc1n };
  const check = (done: (error: StartError | null) => void): void =>
    checkRestoredAlone(rig.platform, restored, callers, done);
  return rig.wait(check) !== null;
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

for (const [until, peers, withinMs] of [
  ["that peer is gone", { 2: DOWN, 3: DOWN }, 20_000],
  ["that peer is a new member too", { 2: DOWN, 3: JOINING }, 2000],
  ["its own cluster runs", { 2: { ...JOINING, members: [fresh(1), ran(2)] }, 3: RESTORED }, 2000],
] as const) {
  test(`a blank member waits beside a peer of another cluster, until ${until}`, () => {
    const rig = new RepairRig();
    const outcomes: (StartError | null)[] = [];
    checkFirstStart(rig.platform, rig.config, (error) => outcomes.push(error));
    for (const third of [RESTORED, RESTORED, DOWN, RESTORED]) {
      rig.peers = { 2: DOWN, 3: third };
      rig.clock.runFor(10_000);
      assert.equal(outcomes.length, 0, "it also waits through a restart of that peer");
    }
    assert.equal(rig.logged.length, 1);
    assert.match(rig.logged[0]!, /another cluster.*"m3".*--force-new-cluster.*stop that peer/u);
    rig.peers = peers;
    rig.clock.runFor(withinMs);
    assert.deepEqual(outcomes, [null]);
  });
}
