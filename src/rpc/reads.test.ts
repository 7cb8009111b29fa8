import assert from "node:assert/strict";
import { test } from "node:test";
import * as pb from "../proto/gen/etcdserverpb.ts";
import * as skein from "../proto/gen/skeinpb.ts";
import type { Effect } from "./method-table/columns.ts";
import { type MethodPath, METHODS } from "./methods.ts";
import { isRead, isReadOnly, isReadRequest, isRepeatable } from "./reads.ts";

/** Stated a second time on purpose: a proxy would repeat a write that is marked as a read. */
const EFFECTS: Record<string, Partial<Record<Effect, string[]>>> = {
  "etcdserverpb.KV": {
    read: ["Range", "RangeStream"],
    write: ["Put", "DeleteRange", "Compact"],
    byRequest: ["Txn"],
  },
  "etcdserverpb.Watch": { read: ["Watch"] },
  "etcdserverpb.Lease": {
    write: ["LeaseGrant", "LeaseRevoke"],
    renewal: ["LeaseKeepAlive"],
    read: ["LeaseTimeToLive", "LeaseLeases"],
  },
  "etcdserverpb.Cluster": {
    write: ["MemberAdd", "MemberRemove", "MemberUpdate", "MemberPromote"],
    read: ["MemberList"],
  },
  "etcdserverpb.Maintenance": {
    byRequest: ["Alarm"],
    read: ["Status", "Hash", "HashKV", "Snapshot"],
    write: ["Defragment", "MoveLeader", "Downgrade"],
  },
  "etcdserverpb.Auth": {
    write: [
      "AuthEnable",
      "AuthDisable",
      "UserAdd",
      "UserDelete",
      "UserChangePassword",
      "UserGrantRole",
      "UserRevokeRole",
      "RoleAdd",
      "RoleDelete",
      "RoleGrantPermission",
      "RoleRevokePermission",
    ],
    read: ["AuthStatus", "Authenticate", "UserGet", "UserList", "RoleGet", "RoleList"],
  },
  "grpc.health.v1.Health": { read: ["Check", "List", "Watch"] },
  "skeinpb.Changes": { read: ["Stream", "Snapshot"] },
  "skeinpb.Federation": {
    read: ["Status", "Divergence"],
    write: ["Configure", "Remove", "Switchover", "Rejoin", "Peer"],
    byRequest: ["Promote"],
  },
  "skeinpb.Insight": { read: ["Activity", "Sizes"] },
  "skeinpb.Members": { write: ["Demote", "TransferLeader"], read: ["MemberHash", "Statuses"] },
  "skeinpb.Shards": {
    read: ["Routes", "KeyHash", "Rules", "Status"],
    write: ["SetRule"],
    byRequest: ["Drain"],
  },
  "skeinpb.Settings": {
    read: ["Get", "MemberFeatures"],
    write: ["FeatureEnable", "FeatureDisable", "RoleDenyDelete", "RoleAllowDelete"],
  },
  "v3electionpb.Election": {
    write: ["Campaign", "Proclaim", "Resign"],
    read: ["Leader", "Observe"],
  },
  "v3lockpb.Lock": { write: ["Lock", "Unlock"] },
};

test("every method has its effect, and no unary write is repeated", () => {
  for (const method of METHODS) {
    const { service, name, effect, kind } = method;
    const path = method.path as MethodPath;
    assert.ok(EFFECTS[service]?.[effect]?.includes(name), `${path} is not listed as ${effect}`);
    const mayWrite = effect === "write" || effect === "byRequest";
    assert.equal(isRead(path), !mayWrite, path);
    assert.equal(isRepeatable(method), kind !== "unary" || !mayWrite, path);
    if (effect === "byRequest") continue;
    const request = method.decode(new Uint8Array(0), 0, 0) as never;
    assert.equal(isReadRequest(path, request), !mayWrite, path);
  }
});

test("the only write that a learner accepts is the defragmentation of its own file", () => {
  const accepted = METHODS.filter(
    ({ effect, onLearner }) => effect === "write" && onLearner !== "refused",
  );
  assert.deepEqual(
    accepted.map(({ name }) => name),
    ["Defragment"],
  );
});

test("of the actions of Alarm and Drain, only GET is a read", () => {
  for (const [name, action] of Object.entries(pb.AlarmRequestAlarmAction)) {
    const request = { ...pb.createAlarmRequest(), action };
    assert.equal(isReadRequest("etcdserverpb.Maintenance/Alarm", request), name === "GET", name);
  }
  for (const [name, action] of Object.entries(skein.ShardDrainRequestAction)) {
    const request = { ...skein.createShardDrainRequest(), action };
    assert.equal(isReadRequest("skeinpb.Shards/Drain", request), name === "GET", name);
  }
});

test("a promotion is a read only as a dry run", () => {
  for (const dryRun of [false, true]) {
    const request = { ...skein.createPromoteRequest(), dryRun };
    assert.equal(isReadRequest("skeinpb.Federation/Promote", request), dryRun);
  }
});

const TXN = "etcdserverpb.KV/Txn";
const RANGE: pb.RequestOp = { request: { case: "requestRange", value: pb.createRangeRequest() } };
const OTHER_OPS: Record<string, pb.RequestOp> = {
  put: { request: { case: "requestPut", value: pb.createPutRequest() } },
  deletion: { request: { case: "requestDeleteRange", value: pb.createDeleteRangeRequest() } },
  unknown: { request: undefined },
};

for (const branch of ["success", "failure"]) {
  const txn = (op: pb.RequestOp) => ({ ...pb.createTxnRequest(), [branch]: [RANGE, op] });
  const nested = (op: pb.RequestOp) => txn({ request: { case: "requestTxn", value: txn(op) } });

  test(`ranges in the ${branch} branch are a read, which needs a log entry if nested`, () => {
    assert.ok(isReadRequest(TXN, txn(RANGE)));
    assert.ok(isReadRequest(TXN, nested(RANGE)));
    assert.ok(isReadOnly(txn(RANGE)));
    assert.ok(!isReadOnly(nested(RANGE)));
  });

  test(`any other operation in the ${branch} branch is a write, at every depth`, () => {
    for (const [name, op] of Object.entries(OTHER_OPS)) {
      assert.ok(!isReadOnly(txn(op)), name);
      assert.ok(!isReadRequest(TXN, txn(op)), name);
      assert.ok(!isReadRequest(TXN, nested(op)), name);
    }
  });
}
