// Short ways to write the requests of a log.

import * as pb from "../../../proto/gen/etcdserverpb.ts";
import type { LogRequest } from "../../../proto/log-request.ts";

type Write = Extract<LogRequest, { case: "put" | "deleteRange" }>;

/** The `target` of a compare with the revision of a key's last change. */
const MOD = 2;

export function put(key: string, value: string | Uint8Array, lease = 0n): Write {
  return {
    case: "put",
    value: { ...pb.createPutRequest(), key: Buffer.from(key), value: Buffer.from(value), lease },
  };
}

export function del(key: string, end = ""): Write {
  return {
    case: "deleteRange",
    value: { key: Buffer.from(key), rangeEnd: Buffer.from(end), prevKv: false },
  };
}

/** With `modRevision`, it writes only if the key of the first write has that revision. */
export function txn(writes: readonly Write[], modRevision?: number): LogRequest {
  const success = writes.map((write): pb.RequestOp => ({
    request:
      write.case === "put"
        ? { case: "requestPut", value: write.value }
        : { case: "requestDeleteRange", value: write.value },
  }));
  const compare: pb.Compare[] =
    modRevision === undefined
      ? []
      : [
          {
            ...pb.createCompare(),
            key: writes[0]!.value.key,
            target: MOD,
            targetUnion: { case: "modRevision", value: modRevision },
          },
        ];
  return { case: "txn", value: { compare, success, failure: [] } };
}

export function compact(revision: number): LogRequest {
  return { case: "compaction", value: { revision, physical: false } };
}

export function grant(id: bigint, ttl = 60): LogRequest {
  return { case: "leaseGrant", value: { id, ttl } };
}

export function revoke(id: bigint): LogRequest {
  return { case: "leaseRevoke", value: { id } };
}

/** Raises or clears the alarm NOSPACE. */
export function alarm(isOn: boolean): LogRequest {
  return { case: "alarm", value: { action: isOn ? 1 : 2, memberID: 7n, alarm: 1 } };
}

export function addUser(name: string): LogRequest {
  return {
    case: "authUserAdd",
    value: { ...pb.createAuthUserAddRequest(), name, hashedPassword: "hash".repeat(20) },
  };
}

export function deleteUser(name: string): LogRequest {
  return { case: "authUserDelete", value: { name } };
}

/** Grants or revokes the root role, which allows every write. */
export function allow(user: string, isAllowed: boolean): LogRequest {
  return isAllowed
    ? { case: "authUserGrantRole", value: { user, role: "root" } }
    : { case: "authUserRevokeRole", value: { name: user, role: "root" } };
}

/** Turns authentication on, with the users `root` and `app`. */
export function enableAuth(): LogRequest[] {
  return [addUser("root"), allow("root", true), addUser("app"), { case: "authEnable", value: {} }];
}
