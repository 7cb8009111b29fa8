import assert from "node:assert/strict";
import { test } from "node:test";
import { peerObstacle } from "../../base/old-etcd.ts";
import { Membership } from "../../state/membership/membership.ts";
import { peersToCheck } from "./old-peers.ts";

const member = (id: bigint, name: string) => ({
  id,
  name,
  peerUrls: [],
  clientUrls: [],
  isLearner: false,
});
const SELF = member(1n, "self");

test("a start asks its peers unless the cluster version rules out an etcd that is too old", () => {
  const stored = [SELF, member(2n, "stored")];
  const joined = { memberId: 1n, clusterId: 1n, members: [SELF, member(2n, "joined")] };
  const config = { name: "self", initialCluster: [SELF, member(2n, "initial")] };
  for (const [clusterVersion, servesV2, members, joining, expected] of [
    ["3.4.0", false, stored, null, "stored"],
    ["3.5.0", false, stored, null, ""],
    ["3.5.0", true, stored, null, "stored"],
    ["3.6.0", true, stored, null, ""],
    [null, false, [], null, ""],
    [null, true, [], null, "initial"],
    [null, false, [], joined, "joined"],
  ] as const) {
    const membership = new Membership();
    membership.restore({ members, removed: [], clusterVersion });
    const replica = { membership, start: { memberId: 1n, joining } };
    const peers = peersToCheck(replica, servesV2 ? { ...config, servesV2 } : config);
    assert.equal(peers.map(({ name }) => name).join(), expected);
  }
});

test("peers must run etcd 3.5 or later, and 3.6 or later beside --enable-v2", () => {
  const versions = ["2.9.0", "3.4.37", "3.5.0", "3.6.0", "3.10.0", "4.0.0"];
  const remedies = (servesV2: boolean) =>
    versions.map((version) => peerObstacle("b", version, servesV2)?.remedy.split(" ")[0]).join();
  assert.equal(remedies(false), "Stop,Stop,,,,");
  assert.equal(remedies(true), "Stop,Stop,Run,,,");
});
