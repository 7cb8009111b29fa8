/**
 * A member renews leases while it installs a Raft snapshot on a slow disk
 * (docs/design/consensus.md#renewals).
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { putRequest } from "../../../src/client/ops.ts";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import { isRedirect } from "../../../src/wire/grpc/redirect.ts";
import { field, message } from "../../compat/errors/proto-writer.ts";
import { GO_METADATA } from "../go-client.ts";
import { shardedWorld } from "../shards/world.ts";
import type { Outcome } from "../sim-member.ts";
import { ClusterWorld, type Machine } from "./world.ts";

const CONFIG = { snapshotCatchupEntries: 10 };
const TTL = 10;
const PERIOD_MS = 3000;
const READ_WRITE = 2;

type Metadata = ReadonlyMap<string, string>;

/** A cluster with the leases 1 and 2, and a follower that will need a Raft snapshot. */
class Rig {
  readonly world: ClusterWorld;
  readonly leader: Machine;
  readonly late: Machine;
  /** What the calls of `ok` carry. */
  metadata: Metadata = new Map();

  constructor(world = new ClusterWorld(3, 3, { config: CONFIG })) {
    this.world = world;
    world.start();
    this.leader = world.newLeader();
    this.late = world.machines.find((machine) => machine !== this.leader)!;
    for (const id of [1n, 2n]) this.#grant(id, TTL);
  }

  #grant(id: bigint, ttl: number): void {
    this.ok("Lease/LeaseGrant", pb.encodeLeaseGrantRequestToBytes({ id, ttl }));
  }

  ok(method: string, request: Uint8Array): Uint8Array {
    const outcomes: Outcome[] = [];
    this.leader.member!.call(
      method,
      request,
      (one) => outcomes.push(one),
      undefined,
      this.metadata,
    );
    this.world.clock.runUntil(() => outcomes.length > 0, 10_000);
    const [outcome] = outcomes;
    assert.ok(outcome?.ok, `${method}: ${JSON.stringify(outcome)}`);
    return outcome.message;
  }

  login(name: string): Metadata {
    const reply = this.ok("Auth/Authenticate", message([1, name], [2, "pw"]));
    return new Map([["token", pb.decodeAuthenticateResponse(reply, 0, reply.length).token]]);
  }

  /** Returns when the install has begun. `meanwhile` runs while the follower is cut off. */
  beginInstall(meanwhile = (): void => {}): void {
    const { world, late } = this;
    const others = world.machines.filter((machine) => machine !== late).map(({ name }) => name);
    world.clock.runFor(200);
    world.network.partition([late.name], others);
    for (const other of others) world.network.reset(late.name, other);
    for (let id = 100n; id < 150n; id += 1n) this.#grant(id, 600);
    meanwhile();
    world.network.heal();
    assert.ok(world.clock.runUntil(() => !late.member!.host.isOpen, 60_000));
    Object.assign(late.diskMs, { min: 5000, max: 5000 });
  }

  /** Opens a stream at the follower. `said` gets its TTLs, and the text of its end. */
  stream(metadata: Metadata = new Map()) {
    const member = this.late.member!;
    const said: (number | string)[] = [];
    const call = member.open(
      "Lease/LeaseKeepAlive",
      (bytes) => said.push(pb.decodeLeaseKeepAliveResponse(bytes, 0, bytes.length).ttl),
      (outcome) => said.push(outcome.ok ? "" : outcome.text),
      metadata,
    );
    const renew = (id: bigint, waitMs = 100): (number | string)[] => {
      member.send(call, pb.encodeLeaseKeepAliveRequestToBytes({ id }));
      this.world.clock.runFor(waitMs);
      return said.splice(0);
    };
    return renew;
  }
}

const WORLDS = {
  "three members": () => undefined,
  shards: () => shardedWorld(3, { members: 3, config: { ...CONFIG, shards: 2 } }),
};

for (const [name, newWorld] of Object.entries(WORLDS)) {
  test(`${name}: old and new streams are served during the install, and after it`, () => {
    const rig = new Rig(newWorld());
    const { world, leader, late } = rig;
    const earlier = rig.stream();
    rig.beginInstall();
    const later = rig.stream(GO_METADATA);
    const renewBoth = (): void => {
      assert.deepEqual(earlier(1n), [TTL]);
      assert.deepEqual(later(2n, PERIOD_MS), [TTL]);
    };
    for (let period = 0; period < 4; period += 1) renewBoth();
    assert.deepEqual(earlier(3n), [0], "an unknown lease");
    assert.ok(!late.member!.host.isOpen, "the install has outlasted the TTL");
    Object.assign(late.diskMs, { min: 1, max: 1 });
    for (let period = 0; period < 4; period += 1) {
      assert.deepEqual(earlier(1n, PERIOD_MS), [TTL]);
      assert.deepEqual(later(2n, PERIOD_MS), [TTL]);
    }
    assert.ok(late.member!.host.isOpen);
    assert.ok(leader.member!.replica.lessor.has(1n));
    assert.deepEqual(world.fatal, []);
  });
}

test("a client that can move without a login is sent elsewhere once", () => {
  const rig = new Rig();
  const { dispatcher } = rig.late.member!;
  const detach = dispatcher.detach.bind(dispatcher);
  // An earlier stream would already be sent elsewhere while the member is cut off.
  let renew = rig.stream();
  dispatcher.detach = (newInterim) => {
    renew = rig.stream(GO_METADATA);
    detach(newInterim);
  };
  rig.beginInstall();
  assert.ok(isRedirect(String(renew(1n, 1000)[0])));
  const again = rig.stream(GO_METADATA);
  for (let period = 0; period < 2; period += 1) assert.deepEqual(again(1n, PERIOD_MS), [TTL]);
});

test("reopening never blocks the event loop for more than two syncs", () => {
  const rig = new Rig();
  const { world, late } = rig;
  rig.beginInstall();
  Object.assign(late.diskMs, { min: 1, max: 1 });
  const { host } = late.member!;
  const runs = [0];
  for (const name of ["syncSync", "syncDirSync"] as const) {
    const sync = late.disk[name].bind(late.disk);
    late.disk[name] = (what: never) => {
      runs.push(runs.pop()! + 1);
      sync(what);
    };
  }
  const opening = host.opening.bind(host);
  host.opening = function* (config) {
    for (const step of opening(config)) {
      runs.push(0);
      yield step;
    }
  };
  assert.ok(world.clock.runUntil(() => host.isOpen, 60_000));
  assert.equal(Math.max(...runs), 2);
});

test("renewals find a leader that is elected during the install", () => {
  const rig = new Rig(new ClusterWorld(3, 5, { config: CONFIG }));
  rig.beginInstall();
  const renew = rig.stream();
  rig.world.stall(rig.leader);
  assert.deepEqual(renew(1n, 6000), [TTL]);
  assert.ok(!rig.late.member!.host.isOpen);
});

test("permissions hold during the install, also after the old database is closed", () => {
  const rig = new Rig();
  const { world, late } = rig;
  for (const [name, lease] of [
    ["user", 1n],
    ["root", 2n],
  ] as const) {
    rig.ok("Auth/UserAdd", message([1, name], [2, "pw"]));
    rig.ok("Auth/RoleAdd", field(1, name));
    rig.ok("Auth/UserGrantRole", message([1, name], [2, name]));
    const permission = message([1, READ_WRITE], [2, name]);
    rig.ok("Auth/RoleGrantPermission", message([1, name], [2, permission]));
    rig.ok("Put", pb.encodePutRequestToBytes(putRequest(name, "v", { lease })));
  }
  rig.ok("Auth/AuthEnable", new Uint8Array(0));
  const user = rig.login("user");
  rig.metadata = rig.login("root");
  // A change of the roles empties the cache of accounts.
  rig.ok("Auth/RoleAdd", field(1, "other"));
  const loggedIn = rig.stream(new Map([...GO_METADATA, ...user]));
  let unknown = user;
  rig.beginInstall(() => (unknown = rig.login("user")));
  // The next replica opens within one moment of virtual time, so the test holds it back.
  let isClosed = false;
  late.member!.host.open = () => void (isClosed = true);
  Object.assign(late.diskMs, { min: 1, max: 1 });
  assert.ok(world.clock.runUntil(() => isClosed, 60_000));
  late.member!.replica.storage.backend.get = () => assert.fail("the old database is read");
  assert.deepEqual(loggedIn(1n), [TTL], "a login would wait, so the stream stays");
  assert.deepEqual(rig.stream(user)(1n), [TTL]);
  assert.deepEqual(rig.stream(user)(2n), ["etcdserver: permission denied"]);
  assert.deepEqual(rig.stream()(1n), ["etcdserver: user name is empty"]);
  const [redirect] = rig.stream(new Map([...GO_METADATA, ...unknown]))(1n, 1000);
  assert.ok(isRedirect(String(redirect)), "only the next replica can judge a later token");
  assert.ok(!late.member!.host.isOpen);
});
