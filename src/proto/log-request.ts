import type { InternalRaftRequest } from "./gen/etcdserverpb.ts";

/** The request of a log entry. */
export type LogRequest = NonNullable<InternalRaftRequest["request"]>;

/** A request that only one kind of key space understands. */
export type KeySpaceRequest = Extract<LogRequest, { case: "federation" | "shardEntry" }>;

/** True for a `KeySpaceRequest`. */
export function isKeySpaceRequest(request: { readonly case: string }): request is KeySpaceRequest {
  return request.case === "federation" || request.case === "shardEntry";
}

/** Field numbers of requests in InternalRaftRequest. */
export const RequestField = {
  put: 4,
  deleteRange: 5,
  txn: 6,
  compaction: 7,
  leaseGrant: 8,
  leaseRevoke: 9,
  alarm: 10,
  leaseCheckpoint: 11,
  authEnable: 1000,
  authDisable: 1011,
  authenticate: 1012,
  authStatus: 1013,
  authUserAdd: 1100,
  authUserDelete: 1101,
  authUserGet: 1102,
  authUserChangePassword: 1103,
  authUserGrantRole: 1104,
  authUserRevokeRole: 1105,
  authUserList: 1106,
  authRoleList: 1107,
  authRoleAdd: 1200,
  authRoleDelete: 1201,
  authRoleGet: 1202,
  authRoleGrantPermission: 1203,
  authRoleRevokePermission: 1204,
  clusterVersionSet: 1300,
  clusterMemberAttrSet: 1301,
  downgradeInfoSet: 1302,
  shardEntry: 2046,
  federation: 2045,
  settingsChange: 2047,
} as const;
export type RequestField = (typeof RequestField)[keyof typeof RequestField];
