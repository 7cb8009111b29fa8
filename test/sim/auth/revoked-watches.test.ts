import assert from "node:assert/strict";
import { test } from "node:test";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import * as election from "../../../src/proto/gen/v3electionpb.ts";
import { SUSPENSION_MS } from "../../../src/service/watch/permissions.ts";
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
const GRANT_ANN = pb.encodeAuthUserGrantRoleRequestToBytes({ user: "ann", role: "ann" });
const PROGRESS = pb.encodeWatchRequestToBytes({
  requestUnion: { case: "progressRequest", value: {} },
});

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

function responsesOf({ messages }: Exchange): pb.WatchResponse[] {
  return messages.map((bytes) => pb.decodeWatchResponse(bytes, 0, bytes.length));
}

function valuesOf(watch: Exchange): string[] {
  const events = responsesOf(watch).flatMap((response) => response.events);
  return events.map(({ kv }) => Buffer.from(kv!.value).toString());
}

/** The watch ids of the progress notifications. The answer to a request has −1. */
function progressIds(watch: Exchange): bigint[] {
  return responsesOf(watch)
    .filter(({ created, canceled, events }) => !created && !canceled && events.length === 0)
    .map(({ watchId }) => watchId);
}

function cancellations(watch: Exchange): string[] {
  return responsesOf(watch)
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

/** When the network heals, the follower applies what it has missed in one go. */
function cutOffFollower(world: AuthWorld): void {
  const others = world.machines.filter((each) => each !== world.follower).map(({ name }) => name);
  world.network.partition([world.follower.name], others);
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
    world.clock.runFor(SUSPENSION_MS - 3000);
    assert.equal(watch.status, name === "user delete" ? DENIED : "open");
    world.clock.runFor(2000);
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
  world.clock.runFor(SUSPENSION_MS + 1000);
  for (const watch of watches) {
    assert.match(received(watch), /before/u);
    assert.doesNotMatch(received(watch), /secret/u);
    assert.equal(watch.status, DENIED);
  }
});

test("enabling authentication ends the calls that have no user at once", () => {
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
  world.clock.runFor(SUSPENSION_MS);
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
  cutOffFollower(world);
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

/** Each gives ann the permission back, after `REVOKE_ANN`. */
const RESTORATIONS: Record<string, (world: AuthWorld) => void> = {
  "user grant-role": ({ root }) => void root.must("UserGrantRole", GRANT_ANN),
  "role grant-permission": (world) => world.grant("spare", 0, "a", "b"),
  "auth disable": ({ root }) => void root.must("AuthDisable"),
};

for (const shards of [0, 2]) {
  for (const [name, restore] of Object.entries(RESTORATIONS)) {
    test(`with ${shards} shards, ${name} lets a suspended watch continue without a gap`, () => {
      const world = new AuthWorld(1, 3, shards > 0 ? { shards } : {});
      world.addUser("spare");
      const ann = world.newUser("ann").at(world.follower);
      const spare = pb.encodeAuthUserGrantRoleRequestToBytes({ user: "ann", role: "spare" });
      world.root.must("UserGrantRole", spare);
      world.clock.runFor(1000);
      const watch = ann.start("Watch", watchBytes("a", "b"));
      publish(world, "before");
      world.root.must("UserRevokeRole", REVOKE_ANN);
      for (const value of ["1", "2", "3", "4"]) publish(world, value);
      assert.deepEqual(valuesOf(watch), ["before"]);
      restore(world);
      world.clock.runFor(2 * SUSPENSION_MS);
      assert.deepEqual(valuesOf(watch), ["before", "1", "2", "3", "4"]);
      assert.equal(watch.status, "open");
    });
  }

  test(`with ${shards} shards, a suspended watcher gets no progress, and the others do`, () => {
    const config = { watchProgressNotifyIntervalMs: 1000, ...(shards > 0 && { shards }) };
    const world = new AuthWorld(1, 3, config);
    const ann = world.newUser("ann");
    world.grant("ann", 0, "c", "d");
    const [suspended, permitted] = ["a", "c"].map((key) => {
      const value = { ...pb.createWatchCreateRequest(), ...range(key), progressNotify: true };
      return pb.encodeWatchRequestToBytes({ requestUnion: { case: "createRequest", value } });
    });
    const watch = ann.start("Watch", suspended);
    const member = world.first.member!;
    member.send(watch.id, permitted!);
    world.clock.runFor(500);
    REVOCATIONS["role revoke-permission"]!(world);
    watch.messages.length = 0;
    member.send(watch.id, PROGRESS);
    world.root.put("c", 0n, "permitted");
    world.clock.runFor(5000);
    assert.deepEqual(valuesOf(watch), ["permitted"]);
    assert.deepEqual(new Set(progressIds(watch)), new Set([1n]));
    world.grant("ann", 0, "a", "b");
    member.send(watch.id, PROGRESS);
    world.clock.runFor(3000);
    assert.deepEqual(new Set(progressIds(watch)), new Set([1n, -1n, 0n]));
  });
}

test("other changes of users and roles do not prolong a suspension", () => {
  const world = new AuthWorld(1, 1);
  const watch = world.newUser("ann").start("Watch", watchBytes("a", "b"));
  world.root.must("UserRevokeRole", REVOKE_ANN);
  world.clock.runFor(SUSPENSION_MS - 1000);
  world.newUser("bob");
  world.clock.runFor(1000);
  assert.equal(watch.status, DENIED);
});

test("a suspension that follows another has its own ten seconds", () => {
  const world = new AuthWorld(1, 1);
  const watch = world.newUser("ann").start("Watch", watchBytes("a", "b"));
  for (let round = 0; round < 3; round += 1) {
    world.root.must("UserRevokeRole", REVOKE_ANN);
    world.clock.runFor(SUSPENSION_MS - 1000);
    world.root.must("UserGrantRole", GRANT_ANN);
    world.clock.runFor(10);
  }
  assert.equal(watch.status, "open");
});

test("a new user with the name of a deleted one does not inherit its watch", () => {
  const world = new AuthWorld(1, 3);
  const ann = world.newUser("ann");
  world.clock.runFor(1000);
  const watch = ann.at(world.follower).start("Watch", watchBytes("a", "b"));
  publish(world, "before");
  cutOffFollower(world);
  REVOCATIONS["user delete"]!(world);
  const user = { ...pb.createAuthUserAddRequest(), name: "ann", password: "pw" };
  world.root.must("UserAdd", pb.encodeAuthUserAddRequestToBytes(user));
  world.root.must("UserGrantRole", GRANT_ANN);
  world.root.put("a/1", 0n, "secret");
  world.network.heal();
  world.clock.runFor(3000);
  assert.deepEqual(valuesOf(watch), ["before"]);
  assert.equal(watch.status, DENIED);
});

test("apply checks no watcher, and those that the sweep has not reached get no event", (t) => {
  const world = new AuthWorld(1, 1);
  const watch = world.newUser("ann").start("Watch", watchBytes("a", "b"));
  const other = world.newUser("bob").start("Watch", watchBytes("a", "b"));
  const member = world.first.member!;
  for (let count = 1; count < 500; count += 1) member.send(watch.id, watchBytes("a", "b"));
  world.clock.runFor(100);
  const { service } = member.replica;
  const recheck = t.mock.method(service.shared.access, "recheck");
  const authApplied = service.authApplied.bind(service);
  const checksInApply: number[] = [];
  t.mock.method(service, "authApplied", (...entry: Parameters<typeof authApplied>) => {
    authApplied(...entry);
    checksInApply.push(recheck.mock.callCount());
    member.send(other.id, PROGRESS);
  });
  // The sweep starts a second late, as on a busy member.
  const { scheduler } = service.shared;
  const run = scheduler.run.bind(scheduler);
  t.mock.method(scheduler, "run", (...work: Parameters<typeof run>) => {
    world.clock.startTimer(1000, () => run(...work));
  });
  world.root.must("UserRevokeRole", REVOKE_ANN);
  world.root.put("a/1", 0n, "secret");
  world.clock.runFor(SUSPENSION_MS + 3000);
  assert.deepEqual(checksInApply, [0]);
  assert.deepEqual(valuesOf(watch), []);
  assert.equal(cancellations(watch).length, 500);
  assert.equal(watch.status, DENIED);
  assert.deepEqual(valuesOf(other), ["secret"]);
  assert.deepEqual(progressIds(other), [-1n], "a request during the sweep is answered after it");
});
