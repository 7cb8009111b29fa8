import assert from "node:assert/strict";
import { test } from "node:test";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import * as election from "../../../src/proto/gen/v3electionpb.ts";
import {
  AuthWorld,
  DENIED,
  type Exchange,
  NO_USER,
  range,
  received,
  type User,
  watchBytes,
} from "./world.ts";

const DENIED_REASON = `rpc error: code = PermissionDenied desc = ${DENIED}`;
const REVOKE_ANN = pb.encodeAuthUserRevokeRoleRequestToBytes({ name: "ann", role: "ann" });

/** Each takes the permission to read the keys that begin with "a" from ann. */
const REVOCATIONS: Record<string, (world: AuthWorld) => void> = {
  "user delete": ({ root }) =>
    void root.must("UserDelete", pb.encodeAuthUserDeleteRequestToBytes({ name: "ann" })),
  "user revoke-role": ({ root }) => void root.must("UserRevokeRole", REVOKE_ANN),
  "role delete": ({ root }) =>
    void root.must("RoleDelete", pb.encodeAuthRoleDeleteRequestToBytes({ role: "ann" })),
  "role revoke-permission": ({ root }) => {
    const request = { role: "ann", ...range("a", "b") };
    root.must("RoleRevokePermission", pb.encodeAuthRoleRevokePermissionRequestToBytes(request));
  },
  "a grant that replaces read by write": (world) => world.grant("ann", 1, "a", "b"),
};

function cancellations({ messages }: Exchange): string[] {
  return messages
    .map((bytes) => pb.decodeWatchResponse(bytes, 0, bytes.length))
    .filter(({ canceled }) => canceled)
    .map(({ watchId, cancelReason }) => `${watchId} ${cancelReason}`);
}

function observe(user: User): Exchange {
  return user.start("Observe", election.encodeLeaderRequestToBytes({ name: Buffer.from("a") }));
}

/** Writes the key that leads the election "a", and lets all members apply it. */
function publish(world: AuthWorld, value: string): void {
  world.clock.runFor(1000);
  assert.equal(world.root.put("a/1", 0n, value), "ok");
  world.clock.runFor(1000);
}

for (const [name, revoke] of Object.entries(REVOCATIONS)) {
  test(`${name} ends the watch and the Observe call of that user only`, () => {
    const world = new AuthWorld(1, 3);
    const ann = world.newUser("ann").at(world.follower);
    const bob = world.newUser("bob").at(world.follower);
    const watch = ann.start("Watch", watchBytes("a", "b"));
    const observer = observe(ann);
    const others = [bob.start("Watch", watchBytes("a", "b")), observe(bob)];
    publish(world, "before");
    revoke(world);
    publish(world, "secret");
    for (const call of [watch, observer]) {
      assert.match(received(call), /before/u);
      assert.doesNotMatch(received(call), /secret/u);
    }
    assert.deepEqual(cancellations(watch), [`0 ${DENIED_REASON}`]);
    assert.equal(watch.status, DENIED);
    assert.equal(observer.status, "ok");
    for (const call of others) assert.match(received(call), /secret/u);
  });
}

test("on shards, a write that follows a revocation at once reaches no revoked watch", () => {
  const world = new AuthWorld(1, 3, { shards: 2 });
  const ann = world.newUser("ann");
  const watches = world.machines.map((each) => ann.at(each).start("Watch", watchBytes("a", "b")));
  publish(world, "before");
  world.root.must("UserRevokeRole", REVOKE_ANN);
  for (const key of ["a1", "a2", "a3"]) assert.equal(world.root.put(key, 0n, "secret"), "ok");
  world.clock.runFor(1000);
  for (const watch of watches) {
    assert.match(received(watch), /before/u);
    assert.doesNotMatch(received(watch), /secret/u);
    assert.equal(watch.status, DENIED);
  }
});

test("enabling authentication ends the calls that have no user", () => {
  const world = new AuthWorld(1, 1);
  world.root.must("AuthDisable");
  const watch = world.nobody.start("Watch", watchBytes("a", "b"));
  const observer = observe(world.nobody);
  publish(world, "before");
  world.nobody.must("AuthEnable");
  world.root = world.login("root");
  publish(world, "secret");
  for (const call of [watch, observer]) {
    assert.match(received(call), /before/u);
    assert.doesNotMatch(received(call), /secret/u);
  }
  assert.equal(watch.status, NO_USER);
  assert.equal(observer.status, "ok");
});

test("the permitted watchers of a stream survive the cancellation of another", () => {
  const world = new AuthWorld(1, 1);
  const ann = world.newUser("ann");
  world.grant("ann", 0, "c", "d");
  const watch = ann.start("Watch", watchBytes("c", "d"));
  world.first.member!.send(watch.id, watchBytes("a", "b"));
  REVOCATIONS["role revoke-permission"]!(world);
  publish(world, "secret");
  world.root.put("c", 0n, "permitted");
  world.clock.runFor(100);
  assert.deepEqual(cancellations(watch), [`1 ${DENIED_REASON}`]);
  assert.doesNotMatch(received(watch), /secret/u);
  assert.match(received(watch), /permitted/u);
  assert.equal(watch.status, "open");
});

test("a permitted call survives a new password, another role and the expiry of its token", () => {
  const world = new AuthWorld(1, 1);
  const ann = world.newUser("ann");
  world.newUser("bob");
  const calls = [ann.start("Watch", watchBytes("a", "b")), observe(ann)];
  world.clock.runFor(400_000);
  world.root = world.login("root");
  assert.notEqual(ann.put("a"), "ok", "the token has expired");
  const { root } = world;
  const password = { name: "ann", password: "other", hashedPassword: "" };
  root.must("UserChangePassword", pb.encodeAuthUserChangePasswordRequestToBytes(password));
  root.must(
    "UserGrantRole",
    pb.encodeAuthUserGrantRoleRequestToBytes({ user: "ann", role: "bob" }),
  );
  root.must("UserRevokeRole", REVOKE_ANN);
  publish(world, "permitted");
  for (const call of calls) {
    assert.match(received(call), /permitted/u);
    assert.equal(call.status, "open");
  }
});

test("a member that learns of a revocation from a Raft snapshot ends the watch", () => {
  const world = new AuthWorld(1, 3, { snapshotCount: 10, snapshotCatchupEntries: 5 });
  const [revoked, permitted] = ["ann", "bob"].map((name) =>
    world.newUser(name).at(world.follower).start("Watch", watchBytes("a", "b")),
  );
  publish(world, "before");
  const { replica } = world.follower.member!;
  const others = world.machines.filter((each) => each !== world.follower).map(({ name }) => name);
  world.network.partition([world.follower.name], others);
  world.root.must("UserRevokeRole", REVOKE_ANN);
  for (let count = 0; count < 250; count += 1) world.root.put("a/1", 0n, "secret");
  world.clock.runFor(10_000);
  world.network.heal();
  world.clock.runFor(20_000);
  assert.notEqual(world.follower.member!.replica, replica, "a snapshot was installed");
  assert.doesNotMatch(received(revoked!), /secret/u);
  assert.equal(revoked!.status, DENIED);
  assert.match(received(permitted!), /secret/u);
});
