import type { AuthStore } from "../auth/auth-store.ts";
import type { AuthError } from "../auth/errors.ts";
import type { InternalRaftRequest } from "../../proto/gen/etcdserverpb.ts";
import { fromBase64 } from "../../proto/json/base64.ts";
import { AUTH_ON_REMEDY } from "../../storage/schema/auth.ts";

type Request = NonNullable<InternalRaftRequest["request"]>;

/** An entry about users, roles or authentication. So far only etcd proposes them. */
export type AuthRequest = Extract<Request, { case: `auth${string}` }>;

/** True for the entries that `applyAuth` takes. */
export function isAuthRequest(request: Request): request is AuthRequest {
  return request.case.startsWith("auth");
}

/**
 * Applies the auth entry at `index` as etcd does while authentication is disabled. Alarms and the
 * quota do not block it. Returns the error, or null on success.
 * @throws Error, with nothing changed, if the entry enables authentication or contains a plain-text
 * password. The member must then stop; etcd can still open its data directory.
 */
export function applyAuth(
  authStore: AuthStore,
  index: number,
  request: AuthRequest,
): AuthError | null {
  const { case: kind, value } = request;
  switch (kind) {
    case "authUserAdd":
      return authStore.addUser(value.name, () => hashIn(index, value), value.options);
    case "authUserChangePassword":
      return authStore.changePassword(value.name, () => hashIn(index, value));
    case "authUserDelete":
      return authStore.deleteUser(value.name);
    case "authUserGrantRole":
      return authStore.grantRole(value.user, value.role);
    case "authUserRevokeRole":
      return authStore.revokeRole(value.name, value.role);
    case "authRoleAdd":
      return authStore.addRole(value.name);
    case "authRoleDelete":
      return authStore.deleteRole(value.role);
    case "authRoleGrantPermission":
      return authStore.grantPermission(value.name, value.perm);
    case "authRoleRevokePermission":
      return authStore.revokePermission(value.role, value);
    case "authEnable":
      return authStore.checkEnable() ?? refuseEnabling(index);
    // Reads, and requests that do nothing while authentication is off.
    case "authStatus":
    case "authUserGet":
    case "authUserList":
    case "authRoleGet":
    case "authRoleList":
    case "authDisable":
    case "authenticate":
      return null;
  }
}

function refuseEnabling(index: number): never {
  throw new Error(
    `entry ${index} of the log is an authEnable request: from there on authentication is on, ` +
      `and this server cannot enforce it. ${AUTH_ON_REMEDY}`,
  );
}

/** Since etcd 3.5 the proposer hashes a password, and the entry has that hash in base64. */
function hashIn(
  index: number,
  { password, hashedPassword }: { password: string; hashedPassword: string },
): Uint8Array | null {
  if (hashedPassword === "" && password !== "") {
    throw new Error(
      `entry ${index} of the log has a password in plain text, which this server cannot hash. ` +
        "Start the directory with etcd, shut it down gracefully once it is ready, and try again.",
    );
  }
  // Stricter than base64 in JSON: only the standard alphabet, and always with padding.
  const text = hashedPassword.replaceAll(/[\r\n]/gu, "");
  return text.length % 4 !== 0 || /[-_]/u.test(text) ? null : (fromBase64(text) ?? null);
}
