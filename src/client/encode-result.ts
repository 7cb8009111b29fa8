import {
  createResponseHeader,
  createWatchResponse,
  encodeAlarmResponseToBytes,
  encodeAuthEnableResponseToBytes,
  encodeAuthRoleGetResponseToBytes,
  encodeAuthRoleListResponseToBytes,
  encodeAuthStatusResponseToBytes,
  encodeAuthUserListResponseToBytes,
  encodeDeleteRangeResponseToBytes,
  encodeMemberAddResponseToBytes,
  encodeMemberListResponseToBytes,
  encodeDowngradeResponseToBytes,
  encodeMoveLeaderResponseToBytes,
  encodePutResponseToBytes,
  encodeRangeResponseToBytes,
  encodeResponseHeaderToBytes,
  encodeTxnResponseToBytes,
  encodeWatchResponseToBytes,
} from "../proto/gen/etcdserverpb.ts";
import type {
  AlarmResponse,
  DeleteRangeResponse,
  MemberAddResponse,
  MemberListResponse,
  PutResponse,
  RangeResponse,
  ResponseOp,
  TxnResponse,
} from "../proto/gen/etcdserverpb.ts";
import type { Event } from "../proto/gen/mvccpb.ts";
import type {
  AlarmResult,
  DeleteResult,
  MemberAddResult,
  MemberListResult,
  DowngradeResult,
  MoveLeaderResult,
  OpResult,
  PutResult,
  RangeResult,
  ResponseHeader,
  TxnResult,
} from "./types.ts";
import { PERMISSION_TYPES } from "./admin/auth.ts";
import type {
  AuthResult,
  AuthStatusResult,
  PermissionsResult,
  RolesResult,
  UsersResult,
} from "./admin/auth.ts";
import type { WatchEvent } from "./watch.ts";

function rangeResponse(result: RangeResult): RangeResponse {
  return { ...result, kvs: [...result.kvs] };
}

function deleteResponse(result: DeleteResult): DeleteRangeResponse {
  return { ...result, prevKvs: [...result.prevKvs] };
}

function responseOp(op: OpResult): ResponseOp {
  switch (op.kind) {
    case "range":
      return { response: { case: "responseRange", value: rangeResponse(op.result) } };
    case "put":
      return { response: { case: "responsePut", value: op.result as PutResponse } };
    case "delete":
      return { response: { case: "responseDeleteRange", value: deleteResponse(op.result) } };
    case "txn":
      return { response: { case: "responseTxn", value: txnResponse(op.result) } };
    case "unknown":
      return { response: undefined };
  }
}

function txnResponse(result: TxnResult): TxnResponse {
  const { header, succeeded } = result;
  return { header, succeeded, responses: result.responses.map(responseOp) };
}

/** A watch batch or cancellation. */
interface WatchAnswer {
  readonly header?: ResponseHeader | undefined;
  readonly events: readonly WatchEvent[];
  readonly canceled?: boolean;
  readonly compactRevision?: number;
}

/** mvccpb.Event.EventType. */
const EVENT_TYPES = { put: 0, delete: 1 } as const;

function watchEvent({ type, kv, prevKv }: WatchEvent): Event {
  return { type: EVENT_TYPES[type], kv, prevKv };
}

/** Encodes results back into their protobuf messages. */
export const encodeResult = {
  range: (result: RangeResult): Uint8Array => encodeRangeResponseToBytes(rangeResponse(result)),
  put: (result: PutResult): Uint8Array => encodePutResponseToBytes(result as PutResponse),
  delete: (result: DeleteResult): Uint8Array =>
    encodeDeleteRangeResponseToBytes(deleteResponse(result)),
  txn: (result: TxnResult): Uint8Array => encodeTxnResponseToBytes(txnResponse(result)),
  /** A batch, or how a watch was cancelled, as one response. */
  watch: ({ header = createResponseHeader(), events, ...others }: WatchAnswer): Uint8Array =>
    encodeWatchResponseToBytes({
      ...createWatchResponse(),
      header,
      events: events.map(watchEvent),
      canceled: others.canceled ?? false,
      compactRevision: others.compactRevision ?? 0,
    }),
  alarm: (result: AlarmResult): Uint8Array => encodeAlarmResponseToBytes(result as AlarmResponse),
  downgrade: (result: DowngradeResult): Uint8Array => encodeDowngradeResponseToBytes(result),
  moveLeader: (result: MoveLeaderResult): Uint8Array => encodeMoveLeaderResponseToBytes(result),
  /** For responses that have nothing but a header. */
  header: (header: ResponseHeader): Uint8Array => encodeResponseHeaderToBytes(header),
  memberAdd: (result: MemberAddResult): Uint8Array =>
    encodeMemberAddResponseToBytes(result as MemberAddResponse),
  memberList: (result: MemberListResult): Uint8Array =>
    encodeMemberListResponseToBytes(result as MemberListResponse),
  authChange: (result: AuthResult): Uint8Array => encodeAuthEnableResponseToBytes(result),
  authStatus: (result: AuthStatusResult): Uint8Array => encodeAuthStatusResponseToBytes(result),
  users: ({ header, users }: UsersResult): Uint8Array =>
    encodeAuthUserListResponseToBytes({ header, users: [...users] }),
  /** For `roleList` and `userGet`, whose responses have the same wire format. */
  roles: ({ header, roles }: RolesResult): Uint8Array =>
    encodeAuthRoleListResponseToBytes({ header, roles: [...roles] }),
  permissions: ({ header, permissions }: PermissionsResult): Uint8Array =>
    encodeAuthRoleGetResponseToBytes({
      header,
      perm: permissions.map((each) => ({ ...each, permType: PERMISSION_TYPES.indexOf(each.type) })),
    }),
} as const;
