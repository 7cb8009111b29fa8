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

const read = (fields?: Fields): RequestSummary => ({ isWrite: false, fields });
const write = (fields?: Fields): RequestSummary => ({ isWrite: true, fields });

const range = (r: pb.RangeRequest) => read({ ...keyFields(r), revision: r.revision || undefined });
const user = (name: string) => ({ user: truncate(name) });
const role = (name: string) => ({ role: truncate(name) });
const acquire = (r: { name: Uint8Array; lease: bigint }) =>
  write({ ...bytesField("name", r.name), lease: hexId(r.lease) });
const asLeader = ({ leader }: { leader: LeaderKey | undefined }) =>
  write(leader && { ...bytesField("name", leader.name), ...keyFields(leader) });

/** A URL may have a password before its host. */
function peerUrls(urls: readonly string[]): Fields {
  return { peer_urls: truncate(urls.join(",")).replaceAll(/\/\/[^/]*@/g, "//") };
}

function enumName(values: Readonly<Record<string, number>>, value: number): string | number {
  return Object.keys(values).find((name) => values[name] === value) ?? value;
}

/** The type makes a row mandatory for each new method. */
const SUMMARIES: {
  readonly [Path in Exclude<MethodPath, typeof TXN>]: (request: RequestOf<Path>) => RequestSummary;
} = {
  "etcdserverpb.KV/Range": range,
  "etcdserverpb.KV/RangeStream": range,
  "etcdserverpb.KV/Put": (r) => write({ ...keyFields(r), lease: hexId(r.lease) }),
  "etcdserverpb.KV/DeleteRange": (r) => write(keyFields(r)),
  "etcdserverpb.KV/Compact": (r) => write({ revision: r.revision }),
  "etcdserverpb.Watch/Watch": () => read(),
  "etcdserverpb.Lease/LeaseGrant": (r) => write({ lease: hexId(r.id), ttl: r.ttl }),
  "etcdserverpb.Lease/LeaseRevoke": (r) => write({ lease: hexId(r.id) }),
  "etcdserverpb.Lease/LeaseKeepAlive": () => read(),
  "etcdserverpb.Lease/LeaseTimeToLive": (r) => read({ lease: hexId(r.id) }),
  "etcdserverpb.Lease/LeaseLeases": () => read(),
  "etcdserverpb.Cluster/MemberAdd": (r) => write({ ...peerUrls(r.peerURLs), learner: r.isLearner }),
  "etcdserverpb.Cluster/MemberRemove": (r) => write({ member: hexId(r.id) }),
  "etcdserverpb.Cluster/MemberUpdate": (r) =>
    write({ member: hexId(r.id), ...peerUrls(r.peerURLs) }),
  "etcdserverpb.Cluster/MemberList": () => read(),
  "etcdserverpb.Cluster/MemberPromote": (r) => write({ member: hexId(r.id) }),
  "etcdserverpb.Maintenance/Alarm": (r) => ({
    isWrite: r.action !== pb.AlarmRequestAlarmAction.GET,
    fields: {
      action: enumName(pb.AlarmRequestAlarmAction, r.action),
      alarm: enumName(pb.AlarmType, r.alarm),
      member: hexId(r.memberID),
    },
  }),
  "etcdserverpb.Maintenance/Status": () => read(),
  "etcdserverpb.Maintenance/Defragment": () => write(),
  "etcdserverpb.Maintenance/Hash": () => read(),
  "etcdserverpb.Maintenance/HashKV": () => read(),
  "etcdserverpb.Maintenance/Snapshot": () => read(),
  "etcdserverpb.Maintenance/MoveLeader": (r) => write({ member: hexId(r.targetID) }),
  "etcdserverpb.Maintenance/Downgrade": (r) =>
    write({
      action: enumName(pb.DowngradeRequestDowngradeAction, r.action),
      version: truncate(r.version),
    }),
  "etcdserverpb.Auth/AuthEnable": () => write(),
  "etcdserverpb.Auth/AuthDisable": () => write(),
  "etcdserverpb.Auth/AuthStatus": () => read(),
  "etcdserverpb.Auth/Authenticate": (r) => read(user(r.name)),
  "etcdserverpb.Auth/UserAdd": (r) => write(user(r.name)),
  "etcdserverpb.Auth/UserGet": (r) => read(user(r.name)),
  "etcdserverpb.Auth/UserList": () => read(),
  "etcdserverpb.Auth/UserDelete": (r) => write(user(r.name)),
  "etcdserverpb.Auth/UserChangePassword": (r) => write(user(r.name)),
  "etcdserverpb.Auth/UserGrantRole": (r) => write({ ...user(r.user), ...role(r.role) }),
  "etcdserverpb.Auth/UserRevokeRole": (r) => write({ ...user(r.name), ...role(r.role) }),
  "etcdserverpb.Auth/RoleAdd": (r) => write(role(r.name)),
  "etcdserverpb.Auth/RoleGet": (r) => read(role(r.role)),
  "etcdserverpb.Auth/RoleList": () => read(),
  "etcdserverpb.Auth/RoleDelete": (r) => write(role(r.role)),
  "etcdserverpb.Auth/RoleGrantPermission": ({ name, perm }) =>
    write({
      ...role(name),
      permission: perm && enumName(PermissionType, perm.permType),
      ...(perm && keyFields(perm)),
    }),
  "etcdserverpb.Auth/RoleRevokePermission": (r) => write({ ...role(r.role), ...keyFields(r) }),
  "grpc.health.v1.Health/Check": () => read(),
  "grpc.health.v1.Health/List": () => read(),
  "grpc.health.v1.Health/Watch": () => read(),
  "skeinpb.Changes/Stream": () => read(),
  "skeinpb.Changes/Snapshot": () => read(),
  "skeinpb.Federation/Status": () => read(),
  "skeinpb.Federation/Configure": () => write(),
  "skeinpb.Federation/Remove": (r) => write({ cluster: truncate(r.name) }),
  "skeinpb.Federation/Switchover": (r) => write({ cluster: truncate(r.name) }),
  "skeinpb.Federation/Promote": (r) => (r.dryRun ? read() : write()),
  "skeinpb.Federation/Rejoin": () => write(),
  "skeinpb.Federation/Divergence": () => read(),
  [PEER]: (r) => {
    const fields = peerFields(r, (path, bytes) => summarize(path, bytes, 0, bytes.length).fields);
    return { isWrite: fields !== undefined, fields };
  },
  "skeinpb.Insight/Activity": () => read(),
  "skeinpb.Insight/Sizes": (r) => read(keyFields({ key: r.prefix })),
  "skeinpb.Members/Demote": (r) => write({ member: hexId(r.id) }),
  "skeinpb.Members/Statuses": () => read(),
  "skeinpb.Members/TransferLeader": (r) => write({ member: hexId(r.targetID) }),
  "skeinpb.Shards/Routes": () => read(),
  "skeinpb.Shards/KeyHash": () => read(),
  "skeinpb.Shards/Rules": () => read(),
  "skeinpb.Shards/SetRule": (r) =>
    write({ ...bytesField("prefix", r.prefix), segments: r.segments }),
  "skeinpb.Shards/Drain": (r) =>
    r.action === 0 ? read() : write({ member: hexId(r.id), undo: r.action === 2 }),
  "skeinpb.Shards/Status": () => read(),
  "skeinpb.Settings/Get": () => read(),
  "skeinpb.Settings/MemberFeatures": () => read(),
  "skeinpb.Settings/FeatureEnable": (r) => write({ feature: truncate(r.name) }),
  "skeinpb.Settings/FeatureDisable": (r) => write({ feature: truncate(r.name) }),
  "skeinpb.Settings/RoleDenyDelete": (r) => write({ ...role(r.role), ...keyFields(r) }),
  "skeinpb.Settings/RoleAllowDelete": (r) => write({ ...role(r.role), ...keyFields(r) }),
  "v3electionpb.Election/Campaign": acquire,
  "v3electionpb.Election/Proclaim": asLeader,
  "v3electionpb.Election/Leader": (r) => read(bytesField("name", r.name)),
  "v3electionpb.Election/Observe": (r) => read(bytesField("name", r.name)),
  "v3electionpb.Election/Resign": asLeader,
  "v3lockpb.Lock/Lock": acquire,
  "v3lockpb.Lock/Unlock": (r) => write(keyFields(r)),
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
    if (error instanceof ProtoError) return read();
    throw error;
  }
}

function summarize(
  path: MethodPath,
  bytes: Uint8Array,
  start: number,
  end: number,
): RequestSummary {
  if (path !== TXN) {
    return SUMMARIES[path](METHODS[methodIdOf(path)]!.decode(bytes, start, end) as never);
  }
  const { isWrite, fields, isTruncated } = new TxnSummary(bytes, start, end);
  return { isWrite, fields, isTruncated };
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
