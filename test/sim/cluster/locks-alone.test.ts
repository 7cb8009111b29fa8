import assert from "node:assert/strict";
import { test } from "node:test";
import {
  encodeLeaseGrantRequestToBytes,
  encodeMemberAddRequestToBytes,
} from "../../../src/proto/gen/etcdserverpb.ts";
import { encodeClusterVersionSetRequestToBytes } from "../../../src/proto/gen/membershippb.ts";
import { encodeLockRequestToBytes } from "../../../src/proto/gen/v3lockpb.ts";
import { RequestField } from "../../../src/proto/log-request.ts";
import type { CallId } from "../../../src/rpc/rpc.ts";
import { ClusterWorld, type Machine, peerUrl } from "./world.ts";

function lock({ member }: Machine, lease: bigint): CallId {
  const request = encodeLockRequestToBytes({ name: Buffer.from("l"), lease });
  return member!.call("v3lockpb.Lock/Lock", request, () => {});
}

/** Adds a second member, which votes, to a cluster of one. */
function grow(world: ClusterWorld, first: Machine): void {
  const { service, membership } = first.member!.replica;
  const version = encodeClusterVersionSetRequestToBytes({ ver: "3.7.0" });
  service.proposer.proposeInternal(RequestField.clusterVersionSet, version, () => {});
  assert.ok(world.clock.runUntil(() => membership.clusterVersion !== null, 5000));
  const second = world.newMachine();
  const peerURLs = [peerUrl(second.name)];
  const adding = encodeMemberAddRequestToBytes({ peerURLs, isLearner: false });
  assert.ok(world.call(first, "Cluster/MemberAdd", adding).ok);
  assert.equal(world.join(second), undefined);
  world.publish(second);
}

test("a call that found its key at a member that was alone, and is not, leaves none", () => {
  const world = new ClusterWorld(86, 1);
  world.start();
  const first = world.newLeader();
  for (const id of [1n, 2n]) {
    const grant = encodeLeaseGrantRequestToBytes({ id, ttl: 600 });
    assert.ok(world.call(first, "Lease/LeaseGrant", grant).ok);
    lock(first, id);
    world.clock.runFor(100);
  }
  // After the restart, the member does not know the callers any more, and the waiting client asks
  // again.
  world.kill(first, "kill");
  world.start();
  assert.ok(world.clock.runUntil(() => first.member!.replica.isReady, 5000));
  const waiting = lock(first, 2n);
  world.clock.runFor(100);
  grow(world, first);
  first.member!.cancel(waiting);
  world.clock.runFor(1000);
  assert.equal(world.get(first, "l/1"), "");
  assert.equal(world.get(first, "l/2"), undefined);
});
