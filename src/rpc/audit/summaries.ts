// What the audit log records of each method's request and response.
//
// Invariant: a field is copied only by its name, so values, passwords, hashes and tokens cannot
// reach the log, and neither can fields that are added to the API later.

import { PermissionType } from "../../proto/gen/authpb.ts";
import * as pb from "../../proto/gen/etcdserverpb.ts";
import type { LeaderKey } from "../../proto/gen/v3electionpb.ts";
import { Cursor, ProtoError, readBytes, readTag } from "../../proto/wire.ts";
import {
  methodIdOf,
  type MethodPath,
  METHODS,
  type RequestOf,
  type RpcMethod,
} from "../methods.ts";
import { isReadRequest } from "../reads.ts";
import { bytesField, type Fields, hexId, keyFields, truncate } from "./fields.ts";
import { peerFields, peerResponseFields } from "./peer-summary.ts";
import { TxnSummary } from "./txn-summary.ts";

/** The loggable part of a request. */
export interface RequestSummary {
  /** True if the request may change the cluster's state. */
  readonly isWrite: boolean;
  readonly fields: Fields | undefined;
  /** True if `fields` omits some of the request's keys. */
  readonly isTruncated?: boolean;
}

const TXN = "etcdserverpb.KV/Txn";
/** The method whose calls are routine unless they are writes. */
export const PEER = "skeinpb.Federation/Peer";
const TAG_HEADER = 0x0a;
const TAG_SUCCEEDED = 0x10;

const noFields = () => undefined;
const range = (r: pb.RangeRequest) => ({ ...keyFields(r), revision: r.revision || undefined });
const user = (name: string) => ({ user: truncate(name) });
const role = (name: string) => ({ role: truncate(name) });
const acquire = (r: { name: Uint8Array; lease: bigint }) => ({
  ...bytesField("name", r.name),
  lease: hexId(r.lease),
});
const asLeader = ({ leader }: { leader: LeaderKey | undefined }) =>
  leader && { ...bytesField("name", leader.name), ...keyFields(leader) };

/** A URL may have a password before its host. */
function peerUrls(urls: readonly string[]): Fields {
  return { peer_urls: truncate(urls.join(",")).replaceAll(/\/\/[^/]*@/g, "//") };
}

function enumName(values: Readonly<Record<string, number>>, value: number): string | number {
  return Object.keys(values).find((name) => values[name] === value) ?? value;
}

/** The type makes a row mandatory for each new method. */
const FIELDS: {
  readonly [Path in Exclude<MethodPath, typeof TXN>]: (
    request: RequestOf<Path>,
  ) => Fields | undefined;
} = {
  "etcdserverpb.KV/Range": range,
  "etcdserverpb.KV/RangeStream": range,
  "etcdserverpb.KV/Put": (r) => ({ ...keyFields(r), lease: hexId(r.lease) }),
  "etcdserverpb.KV/DeleteRange": (r) => keyFields(r),
  "etcdserverpb.KV/Compact": (r) => ({ revision: r.revision }),
  "etcdserverpb.Watch/Watch": noFields,
  "etcdserverpb.Lease/LeaseGrant": (r) => ({ lease: hexId(r.id), ttl: r.ttl }),
  "etcdserverpb.Lease/LeaseRevoke": (r) => ({ lease: hexId(r.id) }),
  "etcdserverpb.Lease/LeaseKeepAlive": noFields,
  "etcdserverpb.Lease/LeaseTimeToLive": (r) => ({ lease: hexId(r.id) }),
  "etcdserverpb.Lease/LeaseLeases": noFields,
  "etcdserverpb.Cluster/MemberAdd": (r) => ({ ...peerUrls(r.peerURLs), learner: r.isLearner }),
  "etcdserverpb.Cluster/MemberRemove": (r) => ({ member: hexId(r.id) }),
  "etcdserverpb.Cluster/MemberUpdate": (r) => ({ member: hexId(r.id), ...peerUrls(r.peerURLs) }),
  "etcdserverpb.Cluster/MemberList": noFields,
  "etcdserverpb.Cluster/MemberPromote": (r) => ({ member: hexId(r.id) }),
  "etcdserverpb.Maintenance/Alarm": (r) => ({
    action: enumName(pb.AlarmRequestAlarmAction, r.action),
    alarm: enumName(pb.AlarmType, r.alarm),
    member: hexId(r.memberID),
  }),
  "etcdserverpb.Maintenance/Status": noFields,
  "etcdserverpb.Maintenance/Defragment": noFields,
  "etcdserverpb.Maintenance/Hash": noFields,
  "etcdserverpb.Maintenance/HashKV": noFields,
  "etcdserverpb.Maintenance/Snapshot": noFields,
  "etcdserverpb.Maintenance/MoveLeader": (r) => ({ member: hexId(r.targetID) }),
  "etcdserverpb.Maintenance/Downgrade": (r) => ({
    action: enumName(pb.DowngradeRequestDowngradeAction, r.action),
    version: truncate(r.version),
  }),
  "etcdserverpb.Auth/AuthEnable": noFields,
  "etcdserverpb.Auth/AuthDisable": noFields,
  "etcdserverpb.Auth/AuthStatus": noFields,
  "etcdserverpb.Auth/Authenticate": (r) => user(r.name),
  "etcdserverpb.Auth/UserAdd": (r) => user(r.name),
  "etcdserverpb.Auth/UserGet": (r) => user(r.name),
  "etcdserverpb.Auth/UserList": noFields,
  "etcdserverpb.Auth/UserDelete": (r) => user(r.name),
  "etcdserverpb.Auth/UserChangePassword": (r) => user(r.name),
  "etcdserverpb.Auth/UserGrantRole": (r) => ({ ...user(r.user), ...role(r.role) }),
  "etcdserverpb.Auth/UserRevokeRole": (r) => ({ ...user(r.name), ...role(r.role) }),
  "etcdserverpb.Auth/RoleAdd": (r) => role(r.name),
  "etcdserverpb.Auth/RoleGet": (r) => role(r.role),
  "etcdserverpb.Auth/RoleList": noFields,
  "etcdserverpb.Auth/RoleDelete": (r) => role(r.role),
  "etcdserverpb.Auth/RoleGrantPermission": ({ name, perm }) => ({
    ...role(name),
    permission: perm && enumName(PermissionType, perm.permType),
    ...(perm && keyFields(perm)),
  }),
  "etcdserverpb.Auth/RoleRevokePermission": (r) => ({ ...role(r.role), ...keyFields(r) }),
  "grpc.health.v1.Health/Check": noFields,
  "grpc.health.v1.Health/List": noFields,
  "grpc.health.v1.Health/Watch": noFields,
  "skeinpb.Changes/Stream": noFields,
  "skeinpb.Changes/Snapshot": noFields,
  "skeinpb.Federation/Status": noFields,
  "skeinpb.Federation/Configure": noFields,
  "skeinpb.Federation/Remove": (r) => ({ cluster: truncate(r.name) }),
  "skeinpb.Federation/Switchover": (r) => ({ cluster: truncate(r.name) }),
  "skeinpb.Federation/Promote": noFields,
  "skeinpb.Federation/Rejoin": noFields,
  "skeinpb.Federation/Divergence": noFields,
  [PEER]: (r) => peerFields(r, (path, bytes) => summarize(path, bytes, 0, bytes.length).fields),
  "skeinpb.Insight/Activity": noFields,
  "skeinpb.Insight/Sizes": (r) => keyFields({ key: r.prefix }),
  "skeinpb.Members/Demote": (r) => ({ member: hexId(r.id) }),
  "skeinpb.Members/MemberHash": (r) => ({ member: hexId(r.memberId) }),
  "skeinpb.Members/Statuses": noFields,
  "skeinpb.Members/TransferLeader": (r) => ({ member: hexId(r.targetID) }),
  "skeinpb.Shards/Routes": noFields,
  "skeinpb.Shards/KeyHash": noFields,
  "skeinpb.Shards/Rules": noFields,
  "skeinpb.Shards/SetRule": (r) => ({ ...bytesField("prefix", r.prefix), segments: r.segments }),
  "skeinpb.Shards/Drain": (r) =>
    r.action === 0 ? undefined : { member: hexId(r.id), undo: r.action === 2 },
  "skeinpb.Shards/Status": noFields,
  "skeinpb.Settings/Get": noFields,
  "skeinpb.Settings/MemberFeatures": noFields,
  "skeinpb.Settings/FeatureEnable": (r) => ({ feature: truncate(r.name) }),
  "skeinpb.Settings/FeatureDisable": (r) => ({ feature: truncate(r.name) }),
  "skeinpb.Settings/RoleDenyDelete": (r) => ({ ...role(r.role), ...keyFields(r) }),
  "skeinpb.Settings/RoleAllowDelete": (r) => ({ ...role(r.role), ...keyFields(r) }),
  "v3electionpb.Election/Campaign": acquire,
  "v3electionpb.Election/Proclaim": asLeader,
  "v3electionpb.Election/Leader": (r) => bytesField("name", r.name),
  "v3electionpb.Election/Observe": (r) => bytesField("name", r.name),
  "v3electionpb.Election/Resign": asLeader,
  "v3lockpb.Lock/Lock": acquire,
  "v3lockpb.Lock/Unlock": (r) => keyFields(r),
};

/** Summarizes a request. A malformed one has no fields; the service reports the error. */
export function summarizeRequest(
  method: RpcMethod,
  bytes: Uint8Array,
  start: number,
  end: number,
): RequestSummary {
  try {
    return summarize(method.path as MethodPath, bytes, start, end);
  } catch (error) {
    if (error instanceof ProtoError) return { isWrite: false, fields: undefined };
    throw error;
  }
}

function summarize(
  path: MethodPath,
  bytes: Uint8Array,
  start: number,
  end: number,
): RequestSummary {
  if (path === TXN) {
    const { isWrite, fields, isTruncated } = new TxnSummary(bytes, start, end);
    return { isWrite, fields, isTruncated };
  }
  const request = METHODS[methodIdOf(path)]!.decode(bytes, start, end) as never;
  const fields = FIELDS[path](request);
  // Most messages between clusters are routine, and those have no fields.
  const isWrite = path === PEER ? fields !== undefined : !isReadRequest(path, request);
  return { isWrite, fields };
}

/**
 * Summarizes a unary response. For a large one, `bytes[start, end)` is only its beginning. That
 * suffices, because the service writes fields in the order of their numbers.
 */
export function summarizeResponse(
  { path }: RpcMethod,
  bytes: Uint8Array,
  start: number,
  end: number,
): Fields {
  if (path === PEER) return peerResponseFields(bytes, start, end);
  const cursor = new Cursor(bytes, start, end);
  if (start === end || readTag(cursor) !== TAG_HEADER) return {};
  const header = readBytes(cursor);
  const revision = pb.decodeResponseHeader(header, 0, header.length).revision || undefined;
  if (path === TXN) {
    return { revision, succeeded: cursor.pos < end && readTag(cursor) === TAG_SUCCEEDED };
  }
  if (path === "etcdserverpb.Lease/LeaseGrant") {
    return { revision, lease: hexId(pb.decodeLeaseGrantResponse(bytes, start, end).id) };
  }
  if (path === "etcdserverpb.Cluster/MemberAdd") {
    return { member: hexId(pb.decodeMemberAddResponse(bytes, start, end).member?.id ?? 0n) };
  }
  return { revision };
}
