// Lists the requests that a standby cluster forwards. They name their own users, so without this a
// caller with the root role could write as anybody, and leave no record of the keys.

import { decodeRequestHeader } from "../../proto/gen/etcdserverpb.ts";
import { decodeRequest, decodeResponse } from "../../proto/gen/federationpb.ts";
import {
  decodePeerMessage,
  decodeSettingsChange,
  type PeerMessage,
} from "../../proto/gen/skeinpb.ts";
import { Cursor, readBytes, readTag, skipField } from "../../proto/wire.ts";
import type { MethodPath } from "../methods.ts";
import { type Fields, keyFields, truncate } from "./fields.ts";

/** JSON characters for one call. A standby's batch of 256 KiB needs more only in odd cases. */
const CHARS_MAX = 1024 * 1024;
/** Fields of InternalRaftRequest. Those below the first request are ID and v2. */
const FIELD_FIRST_REQUEST = 3;
const FIELD_HEADER = 100;
const FIELD_SETTINGS = 2047;
const LENGTH_DELIMITED = 2;

/** By field of InternalRaftRequest. The field has the type of the method's request. */
const METHOD_OF_FIELD: Readonly<Record<number, MethodPath>> = {
  4: "etcdserverpb.KV/Put",
  5: "etcdserverpb.KV/DeleteRange",
  6: "etcdserverpb.KV/Txn",
  7: "etcdserverpb.KV/Compact",
  8: "etcdserverpb.Lease/LeaseGrant",
  9: "etcdserverpb.Lease/LeaseRevoke",
  10: "etcdserverpb.Maintenance/Alarm",
  1000: "etcdserverpb.Auth/AuthEnable",
  1011: "etcdserverpb.Auth/AuthDisable",
  1013: "etcdserverpb.Auth/AuthStatus",
  1100: "etcdserverpb.Auth/UserAdd",
  1101: "etcdserverpb.Auth/UserDelete",
  1102: "etcdserverpb.Auth/UserGet",
  1103: "etcdserverpb.Auth/UserChangePassword",
  1104: "etcdserverpb.Auth/UserGrantRole",
  1105: "etcdserverpb.Auth/UserRevokeRole",
  1106: "etcdserverpb.Auth/UserList",
  1107: "etcdserverpb.Auth/RoleList",
  1200: "etcdserverpb.Auth/RoleAdd",
  1201: "etcdserverpb.Auth/RoleDelete",
  1202: "etcdserverpb.Auth/RoleGet",
  1203: "etcdserverpb.Auth/RoleGrantPermission",
  1204: "etcdserverpb.Auth/RoleRevokePermission",
};
const METHOD_OF_CHANGE = {
  enable: "skeinpb.Settings/FeatureEnable",
  disable: "skeinpb.Settings/FeatureDisable",
  denyDelete: "skeinpb.Settings/RoleDenyDelete",
  allowDelete: "skeinpb.Settings/RoleAllowDelete",
} as const;

/** Summarizes the encoded request of a method. */
type Summarize = (path: MethodPath, request: Uint8Array) => Fields | undefined;

/** Undefined for routine calls, which change no data. @throws ProtoError */
export function peerFields({ payload }: PeerMessage, summarize: Summarize): Fields | undefined {
  const { request } = decodeRequest(payload, 0, payload.length);
  if (request?.case === "join") return { join: truncate(request.value.name) };
  if (request?.case !== "forward") return undefined;
  const forwarded: Fields[] = [];
  let chars = 0;
  for (const data of request.value.requests) {
    const fields = entryFields(data, summarize);
    chars += JSON.stringify(fields).length + 1;
    if (chars > CHARS_MAX) return { forwarded, truncated: true };
    forwarded.push(fields);
  }
  return { forwarded };
}

/** The result of `peerFields` for a caller without a login, which can claim to be any user. */
export function withoutUsers(fields: Fields): Fields {
  const forwarded = fields["forwarded"] as readonly Fields[] | undefined;
  return { ...fields, forwarded: forwarded?.map((each) => ({ ...each, user: null })) };
}

/** Lists the positions of the forwarded requests that were not proposed. */
export function peerResponseFields(bytes: Uint8Array, start: number, end: number): Fields {
  const { payload } = decodePeerMessage(bytes, start, end);
  const { refusals } = decodeResponse(payload, 0, payload.length);
  return refusals.length === 0 ? {} : { refused: refusals.map(({ index }) => index) };
}

/** The service refuses an entry with several requests, so the last one is the only one. */
function entryFields(data: Uint8Array, summarize: Summarize): Fields {
  const cursor = new Cursor(data, 0, data.length);
  let user = "";
  let field = 0;
  let body = data;
  while (cursor.pos < cursor.end) {
    const tag = readTag(cursor);
    if ((tag & 7) !== LENGTH_DELIMITED || tag >>> 3 < FIELD_FIRST_REQUEST) {
      skipField(cursor, tag);
    } else if (tag >>> 3 !== FIELD_HEADER) {
      field = tag >>> 3;
      body = readBytes(cursor);
    } else {
      const header = readBytes(cursor);
      user = decodeRequestHeader(header, 0, header.length).username || user;
    }
  }
  const named = { user: user === "" ? null : truncate(user) };
  if (field === FIELD_SETTINGS) return { ...named, ...settingsFields(body) };
  const method = METHOD_OF_FIELD[field];
  return method === undefined
    ? { ...named, field }
    : { ...named, method, request: summarize(method, body) };
}

function settingsFields(body: Uint8Array): Fields {
  const { change } = decodeSettingsChange(body, 0, body.length);
  if (change === undefined) return { field: FIELD_SETTINGS };
  const { value } = change;
  const request =
    "role" in value
      ? { role: truncate(value.role), ...keyFields(value) }
      : { feature: truncate(value.name) };
  return { method: METHOD_OF_CHANGE[change.case], request };
}
