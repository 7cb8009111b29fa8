import { decodeInternalRaftRequest } from "../../proto/gen/etcdserverpb.ts";
import { type LogRequest, RequestField } from "../../proto/log-request.ts";
import { peekV2Method } from "../../proto/v2-request.ts";
import { Cursor, readLength, readTag, skipField } from "../../proto/wire.ts";
import { type Entry, EntryType } from "../../raft/types.ts";
import { isPlainText } from "./auth-entries.ts";

const PATH_TAG = 3 * 8 + 2;
const VALUE_TAG = 4 * 8 + 2;
const MEMBER_PATH = /^\/0\/members\/([0-9a-f]{1,16})\/attributes$/u;
const VERSION_PATH = "/0/version";
const CLUSTER_FIELDS = [RequestField.clusterVersionSet, RequestField.clusterMemberAttrSet];
const PASSWORD_FIELDS = [RequestField.authUserAdd, RequestField.authUserChangePassword];

/** The meaning of an entry that etcd 3.5 or older wrote in the form of its v2 API. */
export type V2Entry =
  | {
      readonly kind: "publish";
      readonly memberId: bigint;
      readonly name: string;
      readonly clientUrls: readonly string[];
    }
  | { readonly kind: "clusterVersion"; readonly version: string }
  /** Writes a v2 key, user or role. Skein has no place for it. */
  | { readonly kind: "data"; readonly path: string }
  /** Has no effect on a v2 store without data: a read, a deletion or an expiry. */
  | { readonly kind: "nothing" };

const NOTHING: V2Entry = { kind: "nothing" };

/**
 * Decodes the data of a log entry if it is a v2 request, and otherwise returns null.
 * @throws ProtoError if the bytes are malformed.
 */
export function readV2Entry(bytes: Uint8Array): V2Entry | null {
  const method = peekV2Method(bytes, 0, bytes.length);
  if (method === undefined) return null;
  if (method !== "PUT" && method !== "POST") return NOTHING;
  const c = new Cursor(bytes, 0, bytes.length);
  let path = "";
  let value = "";
  while (c.pos < c.end) {
    const tag = readTag(c);
    if (tag === PATH_TAG) path = readText(c);
    else if (tag === VALUE_TAG) value = readText(c);
    else skipField(c, tag);
  }
  if (path === VERSION_PATH) return { kind: "clusterVersion", version: value };
  const id = MEMBER_PATH.exec(path)?.[1];
  return id === undefined ? { kind: "data", path } : publishOf(BigInt(`0x${id}`), value);
}

/** As `readV2Entry`, and also for the two v3 requests that etcd 3.5 applies to its v2 store. */
export function readV2Effect(bytes: Uint8Array): V2Entry {
  const entry = readV2Entry(bytes);
  if (entry !== null) return entry;
  const request = requestAmong(CLUSTER_FIELDS, bytes);
  if (request?.case === "clusterVersionSet") {
    return { kind: "clusterVersion", version: request.value.ver };
  }
  if (request?.case !== "clusterMemberAttrSet") return NOTHING;
  const { name = "", clientUrls = [] } = request.value.memberAttributes ?? {};
  return { kind: "publish", memberId: request.value.memberID, name, clientUrls };
}

/**
 * The index of the last entry up to `appliedIndex` that only an old etcd can apply: a write of v2
 * data, or a password in plain text. It is 0 if there is no such entry.
 */
export function lastOldEntryIndex(entries: readonly Entry[], appliedIndex: number): number {
  const isMatch = ({ index, type, data }: Entry): boolean => {
    if (index > appliedIndex || type !== EntryType.normal) return false;
    const entry = readV2Entry(data);
    if (entry !== null) return entry.kind === "data";
    const request = requestAmong(PASSWORD_FIELDS, data);
    const hasPassword =
      request?.case === "authUserAdd" || request?.case === "authUserChangePassword";
    return hasPassword && isPlainText(request.value);
  };
  return entries.findLast(isMatch)?.index ?? 0;
}

/** Whether an entry asks to enable or to disable authentication; null if it does neither. */
export function authSwitchOf(bytes: Uint8Array): boolean | null {
  if (readV2Entry(bytes) !== null) return null;
  const request = requestAmong([RequestField.authEnable, RequestField.authDisable], bytes);
  return request === undefined ? null : request.case === "authEnable";
}

/** Decodes a v3 request only if it is one of `fields`, because other requests can be large. */
function requestAmong(fields: readonly number[], bytes: Uint8Array): LogRequest | undefined {
  const c = new Cursor(bytes, 0, bytes.length);
  while (c.pos < c.end) {
    const tag = readTag(c);
    if (fields.includes(tag >>> 3)) return decodeInternalRaftRequest(bytes, 0, c.end).request;
    skipField(c, tag);
  }
  return undefined;
}

function publishOf(memberId: bigint, value: string): V2Entry {
  try {
    const { name = "", clientURLs } = JSON.parse(value) as {
      name?: string;
      clientURLs?: readonly string[] | null;
    };
    return { kind: "publish", memberId, name, clientUrls: clientURLs ?? [] };
  } catch {
    return NOTHING;
  }
}

function readText(c: Cursor): string {
  const length = readLength(c);
  const text = new TextDecoder().decode(c.bytes.subarray(c.pos, c.pos + length));
  c.pos += length;
  return text;
}
