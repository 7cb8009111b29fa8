import assert from "node:assert/strict";
import { test } from "node:test";
import {
  deleteRequest,
  ops,
  putRequest,
  txnRequest,
  type TxnParts,
} from "../../../src/client/ops.ts";
import type { PutOptions } from "../../../src/client/types.ts";
import { DELETE_DENIAL } from "../../../src/proto/features.ts";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import * as skein from "../../../src/proto/gen/skeinpb.ts";
import * as election from "../../../src/proto/gen/v3electionpb.ts";
import * as lock from "../../../src/proto/gen/v3lockpb.ts";
import { METHODS } from "../../../src/rpc/methods.ts";
import { isLongTxn } from "../../../src/state/kv/txn/long-txn.ts";
import { readSettings } from "../../../src/storage/schema/settings.ts";
import type { Outcome } from "../sim-member.ts";
import { ClusterWorld, type Machine } from "./world.ts";

const SEED = Number(process.env["SEED"] ?? 39);
const EMPTY = new Uint8Array(0);
const FEATURE = skein.encodeFeatureRequestToBytes({ name: DELETE_DENIAL });
const DENIED = /etcdserver: permission denied/u;

type Request = readonly [method: string, bytes: Uint8Array];

function put(key: string, options: PutOptions = {}): Request {
  return ["Put", pb.encodePutRequestToBytes(putRequest(key, "v", options))];
}

function del(key: string, rangeEnd = ""): Request {
  const request = { ...deleteRequest(key, {}), rangeEnd: Buffer.from(rangeEnd) };
  return ["DeleteRange", pb.encodeDeleteRangeRequestToBytes(request)];
}

function txn(parts: TxnParts): Request {
  return ["Txn", pb.encodeTxnRequestToBytes(txnRequest(parts))];
}

function grant(id: bigint, ttl = 600): Request {
  return ["Lease/LeaseGrant", pb.encodeLeaseGrantRequestToBytes({ id, ttl })];
}

function revoke(id: bigint): Request {
  return ["Lease/LeaseRevoke", pb.encodeLeaseRevokeRequestToBytes({ id })];
}

function rule(verb: "Deny" | "Allow", role: string, key: string, rangeEnd = ""): Request {
  const denial = { role, key: Buffer.from(key), rangeEnd: Buffer.from(rangeEnd) };
  return [`skeinpb.Settings/Role${verb}Delete`, skein.encodeDeleteDenialToBytes(denial)];
}

function addRole(name: string): Request {
  return ["Auth/RoleAdd", pb.encodeAuthRoleAddRequestToBytes({ name })];
}

function grantRole(user: string, role: string): Request {
  return ["Auth/UserGrantRole", pb.encodeAuthUserGrantRoleRequestToBytes({ user, role })];
}

/** A user's connection to one member. */
class Session {
  readonly #world: ClusterWorld;
  readonly #machine: Machine;
  readonly #metadata = new Map<string, string>();

  constructor(world: ClusterWorld, machine: Machine, name?: string) {
    this.#world = world;
    this.#machine = machine;
    if (name === undefined) return;
    const login = pb.encodeAuthenticateRequestToBytes({ name, password: "pw" });
    const reply = this.ok(["Auth/Authenticate", login]);
    this.#metadata.set("token", pb.decodeAuthenticateResponse(reply, 0, reply.length).token);
  }

  /** Starts a call. The returned function waits for its outcome. */
  begin([method, bytes]: Request): () => Outcome {
    let outcome: Outcome | undefined;
    const done = (result: Outcome): void => void (outcome = result);
    this.#machine.member!.call(method, bytes, done, undefined, this.#metadata);
    return () => {
      this.#world.clock.runUntil(() => outcome !== undefined, 30_000);
      return outcome ?? assert.fail(`${method} was not answered`);
    };
  }

  ok(request: Request): Uint8Array {
    const outcome = this.begin(request)();
    assert.ok(outcome.ok, JSON.stringify(outcome));
    return outcome.message;
  }

  /** Also asserts that no member changes a key. */
  refused(request: Request, reason = DENIED): void {
    const before = revisions(this.#world);
    assert.match(JSON.stringify(this.begin(request)()), reason);
    assert.deepEqual(revisions(this.#world), before);
  }
}

function revisions({ clock, machines }: ClusterWorld): (number | undefined)[] {
  clock.runFor(200);
  return machines.map(({ member }) => member?.replica.store.currentRevision);
}

/** Role `all` may do anything. Role `guard`, which ann and root have, may not delete [m, p). */
function started() {
  const world = new ClusterWorld(SEED, 3, { config: { snapshotCatchupEntries: 5 } });
  world.start();
  const leader = world.newLeader();
  const follower = world.machines.find((each) => each !== leader)!;
  const setup = new Session(world, leader);
  for (const role of ["all", "guard"]) setup.ok(addRole(role));
  const perm = { permType: 2, key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) };
  const permission = pb.encodeAuthRoleGrantPermissionRequestToBytes({ name: "all", perm });
  setup.ok(["Auth/RoleGrantPermission", permission]);
  const users = { root: ["root", "guard"], ann: ["all", "guard"], bob: ["all"] };
  for (const [name, roles] of Object.entries(users)) {
    const user = { ...pb.createAuthUserAddRequest(), name, password: "pw" };
    setup.ok(["Auth/UserAdd", pb.encodeAuthUserAddRequestToBytes(user)]);
    for (const role of roles) setup.ok(grantRole(name, role));
  }
  setup.ok(["Auth/AuthEnable", EMPTY]);
  const root = new Session(world, leader, "root");
  root.ok(["skeinpb.Settings/FeatureEnable", FEATURE]);
  root.ok(rule("Deny", "guard", "m", "p"));
  const ann = new Session(world, follower, "ann");
  const bob = new Session(world, leader, "bob");
  ann.ok(put("n"));
  return { world, leader, follower, root, ann, bob };
}

test("a delete is refused exactly if it overlaps a denied range", () => {
  const { root, ann, bob } = started();
  root.ok(rule("Deny", "guard", "d"));
  root.ok(rule("Deny", "guard", "x", "\0"));
  const range = (text: string): Request => del(...(text.split("-") as [string, string?]));
  const overlapping = "m n oz l-m\0 o-q e-q n-o d c-e d-d\0 x zz q-\0 \0-\0 q-x\0";
  for (const text of overlapping.split(" ")) ann.refused(range(text));
  for (const text of "l p e-m p-x a-d d\0 d\0-m q-a".split(" ")) ann.ok(range(text));
  bob.ok(del("n"));
  root.ok(del("n"));
});

test("both branches of nested and long transactions are checked", () => {
  const { ann } = started();
  ann.ok(grant(1n));
  const reads = Array.from({ length: 60 }, () => ops.get("r".repeat(100)));
  const padding = Array.from({ length: 60 }, () => ops.txn({ failure: reads }));
  for (const op of [ops.delete("n"), ops.put("n", "", { lease: 1n })]) {
    ann.refused(txn({ success: [ops.put("a", ""), op] }));
    ann.refused(txn({ success: [ops.put("a", "")], failure: [op] }));
    ann.refused(txn({ failure: [ops.txn({ success: [ops.txn({ failure: [op] })] })] }));
    const long = txn({ success: [...padding, ops.txn({ success: [op] })] });
    assert.ok(isLongTxn(long[1], 0, long[1].length));
    ann.refused(long);
  }
  ann.ok(txn({ success: [ops.put("n", ""), ops.delete("a")] }));
});

test("a lease cannot be used to delete a denied key, but it still expires", () => {
  const { world, root, ann, bob } = started();
  ann.ok(grant(1n));
  ann.refused(put("n", { lease: 1n }));
  // Enough keys for the authorizer to cache that ann may write them all.
  for (let at = 0; at < 20; at++) ann.ok(put(`a${at}`, { lease: 1n }));
  root.ok(put("n", { lease: 1n }));
  ann.ok(put("b", { lease: 1n }));
  ann.refused(revoke(1n));
  ann.refused(put("n", { ignoreLease: true }));
  ann.ok(put("n"));
  ann.ok(revoke(1n));
  ann.refused(revoke(1n), /lease not found/u);

  bob.ok(grant(2n, 5));
  bob.ok(put("n", { lease: 2n }));
  const expected = revisions(world).map((revision) => revision! + 1);
  world.clock.runFor(10_000);
  assert.deepEqual(revisions(world), expected);
});

test("locks and elections can neither lease nor delete a denied key", () => {
  const { ann, bob } = started();
  const name = Buffer.from("n");
  ann.ok(grant(1n));
  for (const lease of [0n, 1n]) {
    ann.refused(["v3lockpb.Lock/Lock", lock.encodeLockRequestToBytes({ name, lease })]);
  }
  ann.refused(["v3lockpb.Lock/Unlock", lock.encodeUnlockRequestToBytes({ key: name })]);
  const campaign = election.encodeCampaignRequestToBytes({ name, lease: 1n, value: EMPTY });
  ann.refused(["v3electionpb.Election/Campaign", campaign]);
  const reply = bob.ok(["v3electionpb.Election/Campaign", campaign]);
  const { leader } = election.decodeCampaignResponse(reply, 0, reply.length);
  const proclaim = election.encodeProclaimRequestToBytes({ leader, value: name });
  ann.refused(["v3electionpb.Election/Proclaim", proclaim]);
  ann.refused(["v3electionpb.Election/Resign", election.encodeResignRequestToBytes({ leader })]);
});

test("a delete that is proposed before a denial is applied, but ordered after it, fails", () => {
  const { world, leader, root, bob } = started();
  const { group, storage } = leader.member!.replica;
  const before = revisions(world);
  const { lastIndex } = group;
  const denial = root.begin(rule("Deny", "all", "n"));
  assert.ok(world.clock.runUntil(() => group.lastIndex > lastIndex, 1000));
  assert.equal(readSettings(storage.backend).deleteDenials.length, 1);
  assert.match(JSON.stringify(bob.begin(del("n"))()), /revision of auth store is old/u);
  assert.ok(denial().ok);
  assert.deepEqual(revisions(world), before);
  bob.refused(del("n"));
});

test("only root manages denials, and bad ones are refused", () => {
  const { root, ann } = started();
  for (const { path, service } of METHODS) {
    if (service === "skeinpb.Settings") ann.refused([path, EMPTY]);
  }
  root.refused(rule("Deny", "root", "a"), /root role cannot/u);
  root.refused(rule("Deny", "nobody", "a"), /role name not found/u);
  root.refused(rule("Deny", "guard", "b", "a"), /range end must be greater/u);
  root.refused(rule("Deny", "guard", "k".repeat(300_000)), /too many delete denials/u);
  root.refused(rule("Allow", "guard", "n"), /no denial for exactly/u);
  root.refused(["skeinpb.Settings/FeatureDisable", FEATURE], /delete denials exist/u);
  root.ok(rule("Allow", "guard", "m", "p"));
  root.ok(["skeinpb.Settings/FeatureDisable", FEATURE]);
  ann.ok(del("n"));
});

test("deleting a role removes its denials, and no others", () => {
  const { root, bob } = started();
  root.ok(rule("Deny", "all", "a"));
  root.ok(["Auth/RoleDelete", pb.encodeAuthRoleDeleteRequestToBytes({ role: "guard" })]);
  root.ok(addRole("guard"));
  root.ok(grantRole("bob", "guard"));
  bob.ok(del("n"));
  bob.refused(del("a"));
});

test("denials survive a Raft snapshot, defragmentation and power loss", () => {
  const { world, follower, root } = started();
  const check = (): void => {
    world.clock.runFor(5000);
    new Session(world, follower, "ann").refused(del("a"));
    assert.deepEqual(follower.member!.replica.membership.features, [DELETE_DENIAL]);
  };
  world.kill(follower, "power");
  root.ok(rule("Deny", "guard", "a"));
  for (let at = 0; at < 30; at++) root.ok(put("a"));
  world.clock.runFor(10_000);
  const { replaced } = world;
  world.start([follower]);
  check();
  assert.equal(world.replaced, replaced + 1);
  new Session(world, follower, "root").ok(["Maintenance/Defragment", EMPTY]);
  for (const machine of world.machines) world.kill(machine, "power");
  world.start();
  check();
  assert.deepEqual(world.fatal, []);
});
