import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryBudget } from "../../../src/platform/sched/memory-budget.ts";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import * as election from "../../../src/proto/gen/v3electionpb.ts";
import { encodeLockRequestToBytes } from "../../../src/proto/gen/v3lockpb.ts";
import { METHODS } from "../../../src/rpc/methods.ts";
import { JOB_BYTES } from "../../../src/service/auth/crypto-queue.ts";
import { putBytes } from "../cluster/world.ts";
import {
  AuthWorld,
  DENIED,
  EMPTY,
  INVALID,
  NO_USER,
  rangeBytes,
  received,
  User,
  watchBytes,
} from "./world.ts";

const REVOKE_ANN = pb.encodeAuthUserRevokeRoleRequestToBytes({ name: "ann", role: "ann" });
const LOGIN_ANN = pb.encodeAuthenticateRequestToBytes({ name: "ann", password: "pw" });
const LOCK_OUT_ANN = pb.encodeAuthUserChangePasswordRequestToBytes({
  name: "ann",
  password: "",
  hashedPassword: "",
});
const LEASE_1 = pb.encodeLeaseRevokeRequestToBytes({ id: 1n });
const grant = (id: bigint, ttl = 600): Uint8Array => pb.encodeLeaseGrantRequestToBytes({ id, ttl });
const revisions = (world: AuthWorld): number[] =>
  world.machines.map(({ member }) => member!.replica.store.currentRevision);

test("only the listed methods answer a caller without a user, or without permissions", () => {
  const world = new AuthWorld(1, 1);
  world.addUser("ann");
  const compare = [{ ...pb.createCompare(), key: Buffer.from("k") }];
  const leader = { name: EMPTY, key: Buffer.from("k"), rev: 0, lease: 1n };
  const requests: Record<string, Uint8Array> = {
    Txn: pb.encodeTxnRequestToBytes({ compare, success: [], failure: [] }),
    Proclaim: election.encodeResignRequestToBytes({ leader }),
    Resign: election.encodeResignRequestToBytes({ leader }),
    Alarm: pb.encodeAlarmRequestToBytes({ action: 1, memberID: 0n, alarm: 1 }),
  };
  // Watch and Observe do not report a refusal in their status.
  const methods = METHODS.filter(({ path }) => !/Health|Watch|Observe|Authenticate/u.test(path));
  const answered = (user: User, refusal: string): string[] =>
    methods
      .filter(({ name, path }) => user.call(path, requests[name] ?? rangeBytes("k")) !== refusal)
      .map(({ name }) => name)
      .toSorted();
  assert.deepEqual(answered(world.nobody, NO_USER), ["AuthStatus"]);
  assert.deepEqual(answered(new User(world, world.first, "x.1"), INVALID), []);
  assert.deepEqual(answered(world.login("ann"), DENIED), [
    "AuthStatus",
    "LeaseGrant",
    "LeaseKeepAlive",
    "LeaseLeases",
    "LeaseRevoke",
    "LeaseTimeToLive",
    "MemberList",
    "Routes",
    // Of Maintenance, Federation and Shards.
    "Status",
    "Status",
    "Status",
    "Statuses",
  ]);
});

test("a role change between proposal and apply fails the write on every member", () => {
  const world = new AuthWorld(2, 3);
  const ann = world.newUser("ann");
  world.root.start("UserRevokeRole", REVOKE_ANN);
  assert.equal(ann.put("a"), "etcdserver: revision of auth store is old");
  assert.equal(ann.put("a"), DENIED);
  world.clock.runFor(500);
  assert.deepEqual(revisions(world), [1, 1, 1]);
  assert.match(world.first.member!.metricsText(), /refusals_total\{reason="old_revision"\} 1\n/u);
});

test("a read that waited on a lagging member is checked against the state that it reads", () => {
  for (const isEnabledMeanwhile of [false, true]) {
    const world = new AuthWorld(3, 3);
    const ann = world.newUser("ann").at(world.follower);
    if (isEnabledMeanwhile) world.root.must("AuthDisable");
    assert.equal(ann.put("a"), "ok");
    world.network.block(world.first.name, world.follower.name);
    if (isEnabledMeanwhile) world.root.must("AuthEnable");
    else world.root.must("UserRevokeRole", REVOKE_ANN);
    const reads = [
      ann.start("Range", rangeBytes("a")),
      ann.start("Range", rangeBytes("a", "b")),
      ann.start("RangeStream", rangeBytes("a", "b")),
      ann.start("Leader", rangeBytes("a")),
    ];
    world.network.heal();
    for (const read of reads)
      assert.equal(world.settle(read), isEnabledMeanwhile ? INVALID : DENIED);
  }
});

test("a lagging member waits for the entry of a token, but not for a forged index", () => {
  const world = new AuthWorld(4, 3);
  world.newUser("ann").at(world.follower).put("a");
  world.network.block(world.first.name, world.follower.name);
  const ann = world.login("ann").at(world.follower);
  const read = ann.start("Range", rangeBytes("a", "", true));
  const watch = ann.start("Watch", watchBytes("a"));
  world.clock.runFor(200);
  assert.equal(read.status, "open");
  world.network.heal();
  assert.equal(world.settle(read), "ok");
  assert.equal(new User(world, world.follower, "aaaaaaaaaaaaaaaa.99999").put("a"), INVALID);
  assert.match(received(watch), /<a>/u);
});

test("a token expires when it is unused, and a password change ends it for open streams", () => {
  const world = new AuthWorld(5, 1, { authToken: { kind: "simple", ttlMs: 3000 } });
  const ann = world.newUser("ann");
  for (let i = 0; i < 3; i += 1) {
    world.clock.runFor(2000);
    assert.equal(ann.put("a"), "ok");
  }
  assert.equal(world.root.put("a"), INVALID);
  const renewals = ann.start("LeaseKeepAlive", LEASE_1);
  world.login("root").must("UserChangePassword", LOCK_OUT_ANN);
  world.first.member!.send(renewals.id, LEASE_1);
  assert.equal(renewals.messages.length, 1);
  assert.equal(renewals.status, INVALID);
  assert.equal(ann.put("a"), INVALID);
});

test("an empty password never logs in, and a password that cannot be stored is refused", () => {
  const world = new AuthWorld(6, 1);
  const add = (user: Partial<pb.AuthUserAddRequest>) => {
    const request = { ...pb.createAuthUserAddRequest(), ...user };
    world.root.must("UserAdd", pb.encodeAuthUserAddRequestToBytes(request));
  };
  add({ name: "empty" });
  for (const password of ["", "\0"]) {
    const login = pb.encodeAuthenticateRequestToBytes({ name: "empty", password });
    assert.match(world.nobody.call("Authenticate", login), /authentication failed/u);
  }
  const { authStore } = world.first.member!.replica;
  add({ name: "ann", hashedPassword: btoa(authStore.account("root")!.passwordHash) });
  assert.equal(world.nobody.call("Authenticate", LOGIN_ANN), "ok");
  add({ name: "certificate", options: { noPassword: true } });
  const { revision } = authStore;
  const change = { name: "certificate", password: "pw", hashedPassword: "" };
  const request = pb.encodeAuthUserChangePasswordRequestToBytes(change);
  assert.match(world.root.call("UserChangePassword", request), /created with --no-password/u);
  assert.equal(authStore.revision, revision);
});

test("a login fails if the password changes while it is checked", () => {
  const world = new AuthWorld(6, 1);
  world.addUser("ann");
  const login = world.nobody.start("Authenticate", LOGIN_ANN);
  world.root.must("UserChangePassword", LOCK_OUT_ANN);
  assert.match(world.settle(login), /authentication failed/u);
  assert.match(world.first.member!.metricsText(), /failed_logins_total 1\n/u);
});

test("1,200 logins at once all succeed", () => {
  const world = new AuthWorld(7, 1);
  world.addUser("ann");
  const logins = Array.from({ length: 1200 }, () => world.nobody.start("Authenticate", LOGIN_ANN));
  world.clock.runFor(60_000);
  assert.deepEqual(new Set(logins.map(({ status }) => status)), new Set(["ok"]));
});

test("a flood of logins is bounded, does not delay writes, and can be cancelled", () => {
  const world = new AuthWorld(7, 1);
  const ann = world.newUser("ann");
  const length = new MemoryBudget().capBytes("passwordChecks") / JOB_BYTES;
  const flood = Array.from({ length }, () => ann.start("Authenticate", LOGIN_ANN));
  // Two checks are running. The oldest of those that wait are refused.
  assert.match(flood[2]!.status, /too many passwords/u);
  assert.equal(ann.put("a"), "ok");
  assert.ok(flood.slice(length / 8).every(({ status }) => status === "open"));
  for (const { id } of flood) world.first.member!.cancel(id);
  world.login("ann");
});

test("a restart keeps authentication on, and replays refusals as refusals", () => {
  for (const delayMs of [0, 2000]) {
    const world = new AuthWorld(8, 1);
    // The header of this user's entries is longer than 127 bytes.
    const name = "ä".repeat(100);
    const user = world.newUser(name);
    assert.equal(user.put("b"), DENIED);
    assert.equal(user.put("a"), "ok");
    world.clock.runFor(delayMs);
    world.kill(world.first, "power");
    world.start();
    assert.equal(world.nobody.call("Range", rangeBytes("a")), NO_USER);
    assert.deepEqual(revisions(world), [2]);
    assert.equal(world.login(name).put("a"), "ok");
  }
});

/** Runs `change` while the follower is cut off, which then learns of it from a Raft snapshot. */
function throughSnapshot(world: AuthWorld, change: () => void, whileInstalling: () => void): void {
  const { first, follower, network, clock } = world;
  clock.runFor(500);
  const others = world.machines.filter((each) => each !== follower).map(({ name }) => name);
  network.partition(others, [follower.name]);
  network.reset(first.name, follower.name);
  clock.runFor(6000);
  change();
  for (let i = 0; i < 30; i += 1) world.root.must("Put", putBytes("z", "x"));
  clock.runFor(1000);
  network.heal();
  assert.ok(clock.runUntil(() => !follower.member!.host.isOpen, 30_000));
  whileInstalling();
  clock.runFor(2000);
  assert.equal(world.replaced, 1);
}

test("a Raft snapshot revokes the tokens of changed passwords, and keeps the others", () => {
  const world = new AuthWorld(9, 3, { snapshotCatchupEntries: 2 });
  const users = ["ann", "bob"].map((name) => world.newUser(name).at(world.follower));
  const calls = users.map((user) => user.start("LeaseKeepAlive", LEASE_1));
  throughSnapshot(
    world,
    () => void world.root.must("UserChangePassword", LOCK_OUT_ANN),
    () => {
      for (const { id } of calls) world.follower.member!.send(id, LEASE_1);
      calls.push(...users.map((user) => user.start("Range", rangeBytes("a", "", true))));
    },
  );
  assert.deepEqual(
    calls.map(({ status }) => status),
    [INVALID, "open", INVALID, "ok"],
  );
});

test("a Raft snapshot that enables authentication applies to waiting and resumed calls", () => {
  const world = new AuthWorld(10, 3, { snapshotCatchupEntries: 2 });
  world.root.must("AuthDisable");
  const nobody = world.nobody.at(world.follower);
  const calls = [nobody.start("Watch")];
  const enable = (): void => {
    world.root.must("AuthEnable");
    world.root = world.login("root");
  };
  throughSnapshot(world, enable, () => {
    world.follower.member!.send(calls[0]!.id, watchBytes("z"));
    calls.push(nobody.start("Range", rangeBytes("z", "", true)));
  });
  assert.ok(received(calls[0]!).endsWith(`rpc error: code = InvalidArgument desc = ${NO_USER}`));
  assert.equal(calls[1]!.status, NO_USER);
});

test("one forbidden key protects a large lease, which still expires", () => {
  const world = new AuthWorld(11, 3);
  const ann = world.newUser("ann").at(world.follower);
  ann.must("LeaseGrant", grant(1n, 5));
  for (let i = 0; i < 20; i += 1) assert.equal(ann.put(`a${i}`, 1n), "ok");
  assert.equal(world.root.put("b", 1n), "ok");
  assert.equal(ann.put("a", 1n), DENIED);
  const { group } = world.first.member!.replica;
  const { lastIndex } = group;
  for (const name of ["LeaseRevoke", "LeaseKeepAlive", "LeaseLeases"]) {
    assert.equal(ann.call(name, LEASE_1), DENIED, name);
  }
  assert.equal(group.lastIndex, lastIndex);
  world.clock.runFor(7000);
  assert.deepEqual(revisions(world), [23, 23, 23]);
});

test("a CORRUPT alarm is reported before a denied revocation, as in etcd", () => {
  const world = new AuthWorld(15, 1);
  const ann = world.newUser("ann");
  ann.must("LeaseGrant", grant(1n));
  world.root.put("b", 1n);
  world.root.must("Alarm", pb.encodeAlarmRequestToBytes({ action: 1, memberID: 1n, alarm: 2 }));
  assert.match(ann.call("LeaseRevoke", LEASE_1), /corrupt cluster/u);
});

test("a user that loses its role sees no next leader, and its cleanup is not retried", () => {
  const world = new AuthWorld(12, 1);
  const ann = world.newUser("ann");
  const name = Buffer.from("a");
  for (const id of [1n, 2n, 3n]) ann.must("LeaseGrant", grant(id));
  world.root.put("a/1", 1n);
  world.root.put("a/2", 2n);
  const observer = ann.start("Observe", rangeBytes("a"));
  const lock = ann.start("Lock", encodeLockRequestToBytes({ name, lease: 3n }));
  assert.equal(world.settle(lock), "open");
  world.root.must("UserRevokeRole", REVOKE_ANN);
  world.first.member!.cancel(lock.id);
  world.root.must("LeaseRevoke", LEASE_1);
  world.clock.runFor(1000);
  assert.equal(observer.status, "ok");
  assert.deepEqual(received(observer).match(/<a..>/gu), ["<a/1>"]);
  assert.equal(world.first.member!.replica.service.locks.keys.size, 0);
});

test("a lock needs read permission on all its keys, not only on the caller's own", () => {
  const world = new AuthWorld(14, 1);
  const ann = world.newUser("ann");
  const request = encodeLockRequestToBytes({ name: Buffer.from("x"), lease: 1n });
  ann.must("LeaseGrant", grant(1n));
  world.grant("ann", 2, "x/1", "");
  const hasKey = (): boolean =>
    Buffer.from(world.root.must("Range", rangeBytes("x/1"))).includes("x/1");
  assert.equal(ann.call("Lock", request), DENIED);
  assert.equal(hasKey(), false);
  // As in etcd, a candidate's key is put before the refusal, and stays.
  assert.equal(ann.call("Campaign", request), DENIED);
  assert.equal(hasKey(), true);
  assert.equal(ann.call("Campaign", request), DENIED);
  assert.equal(world.first.member!.replica.service.locks.keys.size, 0);
  const corrupt = (action: number): Uint8Array =>
    world.root.must("Alarm", pb.encodeAlarmRequestToBytes({ action, memberID: 1n, alarm: 2 }));
  corrupt(1);
  assert.match(ann.call("Lock", request), /corrupt cluster/u);
  corrupt(2);
  world.grant("ann", 0, "x/", "x0");
  ann.must("Lock", request);
});

test("a waiter wins only if its user still has permission, whatever its token", () => {
  const changes = [
    ["UserDelete", pb.encodeAuthUserDeleteRequestToBytes({ name: "ann" }), DENIED],
    ["UserRevokeRole", REVOKE_ANN, DENIED],
    ["UserChangePassword", LOCK_OUT_ANN, "ok"],
  ] as const;
  for (const method of ["Lock", "Campaign"]) {
    for (const [change, request, expected] of changes) {
      const world = new AuthWorld(15, 1);
      const ann = world.newUser("ann");
      world.grant("ann", 2, "x/", "x0");
      const withLease = (lease: bigint): Uint8Array =>
        encodeLockRequestToBytes({ name: Buffer.from("x"), lease });
      world.root.must("LeaseGrant", grant(1n));
      world.root.must("LeaseGrant", grant(2n));
      world.root.must(method, withLease(1n));
      const waiting = ann.start(method, withLease(2n));
      world.clock.runFor(1000);
      world.root.must(change, request);
      world.root.must("LeaseRevoke", LEASE_1);
      assert.equal(world.settle(waiting), expected, `${method} after ${change}`);
    }
  }
});

test("a waiter without a login does not win once authentication is enabled", () => {
  for (const method of ["Lock", "Campaign"]) {
    const world = new AuthWorld(16, 1);
    world.root.must("AuthDisable");
    const { nobody } = world;
    const withLease = (lease: bigint): Uint8Array =>
      encodeLockRequestToBytes({ name: Buffer.from("x"), lease });
    for (const lease of [1n, 2n]) nobody.must("LeaseGrant", grant(lease));
    nobody.must(method, withLease(1n));
    const waiting = nobody.start(method, withLease(2n));
    world.clock.runFor(1000);
    nobody.must("AuthEnable");
    world.login("root").must("LeaseRevoke", LEASE_1);
    assert.equal(world.settle(waiting), NO_USER, method);
  }
});

test("a forwarded promotion carries the token, and the leader requires root", () => {
  const world = new AuthWorld(13, 3);
  const { token } = world.newUser("ann");
  const request = pb.encodeMemberPromoteRequestToBytes({ id: 7n });
  assert.match(world.root.at(world.follower).call("MemberPromote", request), /member not found/u);
  const { changes } = world.first.member!.replica.service.cluster;
  const results: unknown[] = [];
  for (const each of [undefined, "x", token!]) {
    changes.promoteForwarded(7n, each, (result) => results.push(result));
  }
  assert.deepEqual(results, Array(3).fill("permissionDenied"));
});
