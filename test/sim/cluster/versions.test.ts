import assert from "node:assert/strict";
import { test } from "node:test";
import { RequestField } from "../../../src/proto/log-request.ts";
import type { MemberConfig } from "../../../src/replica/config.ts";
import { encodeClusterVersionSetRequestToBytes } from "../../../src/proto/gen/membershippb.ts";
import { ConfChangeType } from "../../../src/raft/conf-change.ts";
import { encodeMemberAddRequestToBytes } from "../../../src/proto/gen/etcdserverpb.ts";
import { encodeMemberContext } from "../../../src/state/membership/membership.ts";
import { ClusterWorld, peerUrl } from "./world.ts";

/** Time for an election and several of the leader's looks at the versions, ms. */
const SETTLE_MS = 20_000;

/** Restarts all members with the flag; returns the versions of their clusters and databases. */
function versionsWith(world: ClusterWorld, flag: MemberConfig["maxClusterVersion"]): string[] {
  for (const machine of world.machines) world.kill(machine, "kill");
  world.config = { maxClusterVersion: flag };
  world.start();
  world.clock.runFor(SETTLE_MS);
  assert.deepEqual(world.fatal, []);
  const versions = world.machines.flatMap(({ member }) => {
    const { membership, storage } = member!.replica;
    return [String(membership.clusterVersion), storage.versionText];
  });
  return [...new Set(versions)];
}

for (const size of [1, 3]) {
  test(`a cluster of ${size} keeps the version that etcd gave it, until it is told to rise`, () => {
    const world = new ClusterWorld(size, size);
    world.start();
    const { proposer } = world.newLeader().member!.replica.service;
    world.clock.runFor(SETTLE_MS);
    const old = encodeClusterVersionSetRequestToBytes({ ver: "3.5.0" });
    proposer.proposeInternal(RequestField.clusterVersionSet, old, () => {});
    world.clock.runFor(SETTLE_MS);
    assert.deepEqual(versionsWith(world, ""), ["3.5.0"]);
    assert.deepEqual(versionsWith(world, "3.6"), ["3.6.0"]);
    assert.deepEqual(versionsWith(world, ""), ["3.6.0"]);
    assert.deepEqual(versionsWith(world, "3.5"), ["3.6.0"], "it never falls");
    assert.deepEqual(versionsWith(world, "3.7"), ["3.7.0"]);
  });
}

for (const [ver, learners] of [
  ["3.5.0", 1],
  ["3.6.0", 2],
] as const) {
  test(`with --max-learners=2, a cluster of version ${ver} takes ${learners}`, () => {
    const world = new ClusterWorld(7, 3, { config: { maxLearners: 2 } });
    world.start();
    const leader = world.newLeader();
    const { service, membership, group } = leader.member!.replica;
    world.clock.runFor(SETTLE_MS);
    const version = encodeClusterVersionSetRequestToBytes({ ver });
    service.proposer.proposeInternal(RequestField.clusterVersionSet, version, () => {});
    world.clock.runFor(SETTLE_MS);
    const { lastIndex } = group;
    for (const name of ["first", "second"]) {
      const request = { peerURLs: [peerUrl(name)], isLearner: true };
      world.call(leader, "Cluster/MemberAdd", encodeMemberAddRequestToBytes(request));
    }
    assert.equal(membership.confState().learners.length, learners);
    assert.match(
      leader.member!.metricsText(),
      RegExp(`^skein_server_max_learners ${learners}$`, "m"),
    );
    assert.equal(group.lastIndex - lastIndex, learners, "a refused learner is not in the log");

    // etcd proposes a learner without a check, and so does a member that is behind.
    const peerUrls = [peerUrl("unchecked")];
    const context = encodeMemberContext({
      id: 9n,
      name: "",
      peerUrls,
      clientUrls: [],
      isLearner: true,
    });
    const change = { type: ConfChangeType.addLearnerNode, nodeId: 9n, context };
    const results: unknown[] = [];
    service.proposer.proposeChange(change, (error) => results.push(error));
    world.clock.runFor(SETTLE_MS);
    assert.deepEqual(results, ["tooManyLearners"]);
  });
}

test("a new cluster gets the newest version that is allowed", () => {
  assert.deepEqual(versionsWith(new ClusterWorld(4, 3), ""), ["3.7.0"]);
  assert.deepEqual(versionsWith(new ClusterWorld(5, 3), "3.6"), ["3.6.0"]);
});

test("a new cluster gets its version when its last member has come", () => {
  const world = new ClusterWorld(6, 3);
  world.start(world.machines.slice(0, 2));
  world.clock.runFor(SETTLE_MS);
  assert.equal(world.leader!.member!.replica.membership.clusterVersion, "3.0.0");
  assert.deepEqual(versionsWith(world, ""), ["3.7.0"]);
});
