import assert from "node:assert/strict";
import { test } from "node:test";
import { DELETE_DENIAL, FEDERATION } from "../../../src/proto/features.ts";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import * as skein from "../../../src/proto/gen/skeinpb.ts";
import {
  AuthWorld,
  DENIED,
  NO_USER,
  range,
  rangeBytes,
  received,
  watchBytes,
} from "../auth/world.ts";
import { putBytes } from "../cluster/world.ts";

const SHARDS = { shards: 4, shardReplicas: 2 };
const LEASE_1 = pb.encodeLeaseRevokeRequestToBytes({ id: 1n });
const KEYS_OF_1 = pb.encodeLeaseTimeToLiveRequestToBytes({ id: 1n, keys: true });
const grant = (id: bigint, ttl = 600): Uint8Array => pb.encodeLeaseGrantRequestToBytes({ id, ttl });

test("one forbidden key in any shard protects a lease, which still expires", () => {
  const world = new AuthWorld(1, 3, SHARDS);
  const ann = world.newUser("ann").at(world.follower);
  ann.must("LeaseGrant", grant(1n, 2));
  for (let at = 0; at < 6; at += 1) assert.equal(ann.put(`a${at}`, 1n), "ok");
  ann.must("LeaseLeases");
  assert.match(String(Buffer.from(ann.must("LeaseTimeToLive", KEYS_OF_1))), /a0.*a5/su);
  const renewals = ann.start("LeaseKeepAlive", LEASE_1);
  world.follower.member!.send(renewals.id, LEASE_1);
  assert.ok(world.clock.runUntil(() => renewals.messages.length === 2, 1000));
  assert.equal(world.root.put("b", 1n), "ok");
  const refused = ["LeaseRevoke", "LeaseKeepAlive", "LeaseLeases", "LeaseTimeToLive"];
  for (const name of refused) assert.equal(ann.call(name, KEYS_OF_1), DENIED, name);
  assert.equal(ann.put("a", 1n), DENIED);
  const { store } = world.first.member!.replica;
  assert.ok(world.clock.runUntil(() => store.currentRevision === 9, 10_000));
});

test("a revocation does not delete a forbidden key that is attached while it runs", () => {
  const world = new AuthWorld(2, 3, SHARDS);
  const ann = world.newUser("ann").at(world.follower);
  const outcomes = new Set<string>();
  for (let id = 1n; id <= 8n; id += 1n) {
    ann.must("LeaseGrant", grant(id));
    ann.put("a", id);
    const revocation = ann.start("LeaseRevoke", pb.encodeLeaseRevokeRequestToBytes({ id }));
    world.clock.runFor(Number(id * id) / 4);
    const isAttached = world.root.put("b", id) === "ok";
    assert.equal(world.settle(revocation), isAttached ? DENIED : "ok");
    outcomes.add(revocation.status);
  }
  assert.equal(outcomes.size, 2);
});

test("a delete denial covers deletions and leases, and federation cannot be enabled", () => {
  const world = new AuthWorld(3, 1, SHARDS);
  const ann = world.newUser("ann");
  const feature = (name: string): Uint8Array => skein.encodeFeatureRequestToBytes({ name });
  ann.must("LeaseGrant", grant(1n));
  for (const key of ["a1", "a2", "a3"]) assert.equal(ann.put(key, 1n), "ok");
  assert.match(world.root.call("FeatureEnable", feature(FEDERATION)), /cannot be in a federation/u);
  world.root.must("FeatureEnable", feature(DELETE_DENIAL));
  world.root.must(
    "RoleDenyDelete",
    skein.encodeDeleteDenialToBytes({ role: "ann", ...range("a2") }),
  );
  const remove = (key: string, end = ""): string =>
    ann.call(
      "DeleteRange",
      pb.encodeDeleteRangeRequestToBytes({ ...range(key, end), prevKv: false }),
    );
  assert.equal(remove("a2"), DENIED);
  assert.equal(remove("a", "b"), DENIED);
  assert.equal(remove("a1"), "ok");
  assert.equal(ann.call("LeaseRevoke", LEASE_1), DENIED);
  const corrupt = (action: number): Uint8Array =>
    world.root.must("Alarm", pb.encodeAlarmRequestToBytes({ action, memberID: 1n, alarm: 2 }));
  corrupt(1);
  assert.match(ann.call("LeaseRevoke", LEASE_1), /corrupt cluster/u);
  corrupt(2);
  assert.equal(world.root.put("a2"), "ok");
  ann.must("LeaseRevoke", LEASE_1);
});

test("watches that wait on a member that is cut off are decided after its Raft snapshot", () => {
  const world = new AuthWorld(4, 3, { ...SHARDS, shardReplicas: 3, snapshotCatchupEntries: 2 });
  const { first, follower, network, clock } = world;
  const users = ["ann", "bob"].map((name) => world.newUser(name).at(follower));
  assert.equal(users[1]!.put("a"), "ok");
  const others = world.machines.filter((each) => each !== follower).map(({ name }) => name);
  network.partition(others, [follower.name]);
  network.reset(first.name, follower.name);
  clock.runFor(6000);
  const revoke = pb.encodeAuthUserRevokeRoleRequestToBytes({ name: "ann", role: "ann" });
  world.root.must("UserRevokeRole", revoke);
  const [ofAnn, ofBob] = users.map((user) => user.start("Watch", watchBytes("a")));
  for (let at = 0; at < 15; at += 1) world.root.must("Put", putBytes("z", "x"));
  clock.runFor(8000);
  network.heal();
  assert.ok(clock.runUntil(() => received(ofBob!).includes("<a>"), 30_000));
  assert.ok(received(ofAnn!).endsWith(DENIED));
  assert.equal(world.replaced, 1);
});

test("a call that its client cancels is not counted as one without a user", () => {
  const world = new AuthWorld(5, 3, SHARDS);
  const ann = world.newUser("ann").at(world.follower);
  const member = world.follower.member!;
  const withoutUser = (): string =>
    /refusals_total\{reason="no_user"\} (\d+)/u.exec(member.metricsText())![1]!;
  ann.must("LeaseGrant", grant(1n));
  assert.equal(ann.put("a", 1n), "ok");
  member.cancel(ann.start("Range", rangeBytes("a")).id);
  member.cancel(ann.start("LeaseRevoke", LEASE_1).id);
  world.clock.runFor(1000);
  assert.equal(withoutUser(), "0");
  assert.equal(world.nobody.at(world.follower).call("Range", rangeBytes("a")), NO_USER);
  assert.equal(withoutUser(), "1");
});
