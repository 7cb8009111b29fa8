import { MESSAGES } from "./messages.ts";
import { type Fields, isRelative, printBytes, type Value } from "./schema.ts";

/** Path and message types of a call. */
export interface CallSpec {
  readonly path: string;
  readonly request: string;
  readonly response: string;
  /** The request is a list of messages, which are sent one after another. */
  readonly isStream?: true;
  /** Success may invalidate tokens. */
  readonly changesAuth?: true;
}

const kv = (name: string, request: string, response = `${name}Response`): CallSpec => ({
  path: `/etcdserverpb.KV/${name}`,
  request,
  response,
});
const lease = (name: string, request: string, response = `${name}Response`): CallSpec => ({
  path: `/etcdserverpb.Lease/${name}`,
  request,
  response,
});
const maintenance = (name: string, request = "Empty", response = `${name}Response`): CallSpec => ({
  path: `/etcdserverpb.Maintenance/${name}`,
  request,
  response,
});
const lock = (name: string, response: string): CallSpec => ({
  path: `/v3lockpb.Lock/${name}`,
  request: name,
  response,
});
const election = (name: string, response: string): CallSpec => ({
  path: `/v3electionpb.Election/${name}`,
  request: name,
  response,
});
const auth = (name: string, request: string, response = `${name}Response`): CallSpec => ({
  path: `/etcdserverpb.Auth/${name}`,
  request,
  response,
});
const authChange = (name: string, request: string): CallSpec => ({
  ...auth(name, request, "HeaderOnly"),
  changesAuth: true,
});

/** All calls that programs can make. */
export const CALLS = {
  Range: kv("Range", "Range"),
  RangeStream: kv("RangeStream", "Range", "RangeResponse"),
  Put: kv("Put", "Put"),
  DeleteRange: kv("DeleteRange", "Delete"),
  Txn: kv("Txn", "Txn"),
  Compact: kv("Compact", "Compaction", "HeaderOnly"),
  LeaseGrant: lease("LeaseGrant", "LeaseGrant"),
  LeaseRevoke: lease("LeaseRevoke", "Lease", "HeaderOnly"),
  LeaseTimeToLive: lease("LeaseTimeToLive", "LeaseTimeToLive"),
  LeaseLeases: lease("LeaseLeases", "Empty"),
  LeaseKeepAlive: { ...lease("LeaseKeepAlive", "LeaseKeepAlives"), isStream: true },
  /** Sends a message on one of the program's Watch calls, which stay open. */
  Watch: { path: "/etcdserverpb.Watch/Watch", request: "Watch", response: "" },
  Lock: lock("Lock", "LockResponse"),
  Unlock: lock("Unlock", "HeaderOnly"),
  Campaign: election("Campaign", "CampaignResponse"),
  Proclaim: election("Proclaim", "HeaderOnly"),
  Resign: election("Resign", "HeaderOnly"),
  Leader: election("Leader", "LeaderResponse"),
  HashKV: maintenance("HashKV", "HashKV"),
  Hash: maintenance("Hash"),
  Alarm: maintenance("Alarm", "Alarm"),
  Status: maintenance("Status"),
  Defragment: maintenance("Defragment", "Empty", "HeaderOnly"),
  Snapshot: maintenance("Snapshot"),
  AuthStatus: auth("AuthStatus", "Empty"),
  Authenticate: auth("Authenticate", "User"),
  UserGet: auth("UserGet", "Name", "NamesResponse"),
  UserList: auth("UserList", "Empty", "NamesResponse"),
  RoleGet: auth("RoleGet", "Name"),
  RoleList: auth("RoleList", "Empty", "NamesResponse"),
  AuthEnable: authChange("AuthEnable", "Empty"),
  AuthDisable: authChange("AuthDisable", "Empty"),
  UserAdd: authChange("UserAdd", "UserAdd"),
  UserDelete: authChange("UserDelete", "Name"),
  UserChangePassword: authChange("UserChangePassword", "User"),
  UserGrantRole: authChange("UserGrantRole", "UserRole"),
  UserRevokeRole: authChange("UserRevokeRole", "UserRole"),
  RoleAdd: authChange("RoleAdd", "Name"),
  RoleDelete: authChange("RoleDelete", "Name"),
  RoleGrantPermission: authChange("RoleGrantPermission", "RoleGrant"),
  RoleRevokePermission: authChange("RoleRevokePermission", "RoleRevoke"),
} as const satisfies Readonly<Record<string, CallSpec>>;

/** Name of a call. */
export type Call = keyof typeof CALLS;

/** A change of the encoded request: cut it, overwrite one byte, or append bytes. */
export type Damage =
  | { readonly kind: "cut"; readonly keep: number }
  | { readonly kind: "byte"; readonly at: number; readonly value: number }
  | { readonly kind: "append"; readonly bytes: Uint8Array };

/** One request of a program. */
export interface Step {
  readonly call: Call;
  readonly fields: Fields;
  /** Index of the program's Watch call. */
  readonly stream?: number;
  /** Index of the member to ask, in a cluster. */
  readonly member?: number;
  /**
   * The user whose last token is sent, or `anonymous` or `forged`. Default: root. A Watch call
   * keeps the caller of its first step.
   */
  readonly caller?: string;
  /** Send the request as JSON. */
  readonly viaGateway?: true;
  /** A change of the request. Positions are fractions of its encoded length, in [0, 1). */
  readonly damage?: Damage;
}

/** Returns the request with the change applied. */
export function applyDamage(bytes: Uint8Array, damage: Damage | undefined): Uint8Array {
  if (damage === undefined) return bytes;
  if (damage.kind === "append") return Buffer.concat([bytes, damage.bytes]);
  if (damage.kind === "cut") return bytes.subarray(0, Math.floor(bytes.length * damage.keep));
  const changed = Uint8Array.from(bytes);
  const at = Math.floor(bytes.length * damage.at);
  if (at < changed.length) changed[at] = damage.value;
  return changed;
}

/** Prints a step on one line. */
export function printStep(step: Step): string {
  const { call, fields, stream, member, damage, caller, viaGateway } = step;
  const how = `${caller === undefined ? "" : ` as ${caller}`}${viaGateway ? " in JSON" : ""}`;
  const name = stream === undefined ? call : `${call} ${stream} `;
  const asked = member === undefined ? "" : `member ${member + 1}: `;
  const text = `${asked}${name}${printFields(CALLS[call].request, fields)}${how}`;
  if (damage === undefined) return text;
  if (damage.kind === "cut") return `${text}, cut to ${damage.keep.toFixed(3)} of its bytes`;
  if (damage.kind === "append") return `${text}, followed by the bytes ${printBytes(damage.bytes)}`;
  return `${text}, byte at ${damage.at.toFixed(3)} is 0x${damage.value.toString(16)}`;
}

function printFields(message: string, fields: Fields): string {
  const parts = Object.values(MESSAGES[message]!).flatMap(([label, type]) => {
    const value = fields[label];
    return value === undefined ? [] : [`${label}: ${printValue(type, value)}`];
  });
  return `{${parts.join(", ")}}`;
}

function printValue(type: string, value: Value): string {
  if (typeof value !== "object") return String(value);
  if (value instanceof Uint8Array) return printBytes(value);
  if (Array.isArray(value)) return `[${value.map((each) => printFields(type, each)).join(", ")}]`;
  if (!isRelative(value)) return printFields(type, value as Fields);
  const sign = value.delta < 0 ? "-" : "+";
  return `${value.base}${value.delta === 0 ? "" : `${sign}${Math.abs(value.delta)}`}`;
}
