/** Users and roles, as the log makes them and as a database has them. */
import { latin1Text } from "../../../src/base/testing/bytes.ts";
import { decodeRole, decodeUser, type Permission } from "../../../src/proto/gen/authpb.ts";
import type { LogRequest } from "../../../src/proto/log-request.ts";
import { type Bucket, numberOf, valueOf } from "./formats.ts";

/** The state of authentication. */
export interface Users {
  isEnabled: boolean;
  revision: number;
  /** By the user's name. The hash of the password is in base64. */
  readonly accounts: Map<string, { readonly hash: string; roles: string[] }>;
  /** The permissions of each role, as text. */
  readonly roles: Map<string, string[]>;
}

export const NO_USERS: Users = {
  isEnabled: false,
  revision: 1,
  accounts: new Map(),
  roles: new Map(),
};

/** The state after `request`. A request about users must be one that succeeds. */
export function usersAfter(before: Users, request: LogRequest): Users {
  if (request.case === "authEnable") return { ...before, isEnabled: true };
  if (!/^auth(User|Role)/.test(request.case)) return before;
  const after = structuredClone(before);
  const { accounts, roles } = after;
  after.revision += 1;
  if (request.case === "authUserAdd") {
    accounts.set(request.value.name, { hash: request.value.hashedPassword, roles: [] });
  } else if (request.case === "authUserDelete") accounts.delete(request.value.name);
  // A user of the workload has at most one role.
  else if (request.case === "authUserGrantRole") {
    accounts.get(request.value.user)!.roles = [request.value.role];
  } else if (request.case === "authUserRevokeRole") accounts.get(request.value.name)!.roles = [];
  else if (request.case === "authRoleAdd") roles.set(request.value.name, []);
  else if (request.case === "authRoleGrantPermission") {
    roles.get(request.value.name)!.push(permissionText(request.value.perm!));
  } else throw new Error(`the model does not know ${request.case}`);
  return after;
}

/** The state in a database. */
export function storedUsers(buckets: ReadonlyMap<string, Bucket>): Users {
  const users = structuredClone(NO_USERS);
  users.isEnabled = valueOf(buckets.get("auth"), "authEnabled")?.[0] === 1;
  users.revision = numberOf(buckets.get("auth"), "authRevision") || 1;
  for (const [name, value] of buckets.get("authUsers")?.pairs ?? []) {
    const { password, roles } = decodeUser(value, 0, value.length);
    users.accounts.set(String(name), { hash: Buffer.from(password).toString("base64"), roles });
  }
  for (const [name, value] of buckets.get("authRoles")?.pairs ?? []) {
    const { keyPermission } = decodeRole(value, 0, value.length);
    users.roles.set(String(name), keyPermission.map(permissionText));
  }
  return users;
}

function permissionText({ permType, key, rangeEnd }: Permission): string {
  return `${permType} ${latin1Text(key)} ${latin1Text(rangeEnd)}`;
}
