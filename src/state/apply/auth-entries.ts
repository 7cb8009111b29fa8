import type { AuthStore } from "../auth/auth-store.ts";
import type { AuthError } from "../auth/errors.ts";
import type { InternalRaftRequest } from "../../proto/gen/etcdserverpb.ts";
import { INVALID_TEXT } from "../../proto/wire.ts";
import { fromBase64 } from "../../proto/json/base64.ts";

type Request = NonNullable<InternalRaftRequest["request"]>;

interface PasswordFields {
  readonly password: string;
  readonly hashedPassword: string;
}

/** An entry about users, roles or authentication. */
export type AuthRequest = Extract<Request, { case: `auth${string}` }>;

/** True for the entries that `applyAuth` takes. */
export function isAuthRequest(request: Request): request is AuthRequest {
  return request.case.startsWith("auth");
}

/**
 * Applies the auth entry at `index`, which has been authorized. Alarms and the quota do not block
 * it. Returns the error, or null on success.
 * @throws Error, with nothing changed, if the entry has a plain-text password, as etcd before 3.5
 * wrote them, or adds a name that is not UTF-8. The member must then stop; etcd can still open its
 * data directory.
 */
export function applyAuth(
  authStore: AuthStore,
  index: number,
  request: AuthRequest,
): AuthError | null {
  const { case: kind, value } = request;
  if (hasInvalidName(value)) {
    // Invariant: no stored user or role has such a name, so etcd finds none either.
    if (kind !== "authUserAdd" && kind !== "authRoleAdd") return "userNotFound";
    throw new Error(
      `entry ${index} of the log adds a user or a role whose name is not UTF-8. Start the ` +
        "directory with etcd 3.5 or 3.6, delete that user or role, and migrate again.",
    );
  }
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
      return authStore.enable();
    case "authDisable":
      return authStore.disable();
    case "authenticate":
      if (!authStore.isEnabled) return "authNotEnabled";
      return authStore.account(value.name)?.hasPassword === true ? null : "authFailed";
    // The member that proposed a read builds its response.
    case "authStatus":
    case "authUserGet":
    case "authUserList":
    case "authRoleGet":
    case "authRoleList":
      return null;
  }
}

function hasInvalidName(request: object): boolean {
  const { name, user, role } = request as Record<string, unknown>;
  return [name, user, role].includes(INVALID_TEXT);
}

/** True for a password that its proposer did not hash, as in entries of etcd before 3.5. */
export function isPlainText({ password, hashedPassword }: PasswordFields): boolean {
  return hashedPassword === "" && password !== "";
}

/** Since etcd 3.5 the proposer hashes a password, and the entry has that hash in base64. */
function hashIn(index: number, fields: PasswordFields): Uint8Array | null {
  if (isPlainText(fields)) {
    throw new Error(
      `entry ${index} of the log has a password in plain text, which this server cannot hash. ` +
        "Start the directory with etcd, shut it down gracefully once it is ready, and try again.",
    );
  }
  // Stricter than base64 in JSON: only the standard alphabet, and always with padding.
  const text = fields.hashedPassword.replaceAll(/[\r\n]/gu, "");
  return text.length % 4 !== 0 || /[-_]/u.test(text) ? null : (fromBase64(text) ?? null);
}
