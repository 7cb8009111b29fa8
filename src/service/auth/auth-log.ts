import type { LogFields, Logger } from "../../platform/logger.ts";
import type { AuthRequest } from "../../state/apply/auth-entries.ts";
import type { KeyRange } from "../../state/auth/permissions.ts";

const PERMISSION_NAMES = ["READ", "WRITE", "READWRITE"];

/** Logs an applied change of users or roles. Messages and field names are those of etcd. */
export function logAuthChange(logger: Logger, request: AuthRequest): void {
  const line = lineOf(request);
  if (line !== null) logger.log("info", ...line);
}

function lineOf({ case: kind, value }: AuthRequest): [string, LogFields] | null {
  switch (kind) {
    case "authEnable":
      return ["enabled authentication", {}];
    case "authDisable":
      return ["disabled authentication", {}];
    case "authUserAdd":
      return ["added a user", { "user-name": value.name }];
    case "authUserDelete":
      return ["deleted a user", { "user-name": value.name }];
    case "authUserChangePassword":
      return ["changed a password of a user", { "user-name": value.name }];
    case "authUserGrantRole":
      return [
        "granted a role to a user",
        { "user-name": value.user, "added-role-name": value.role },
      ];
    case "authUserRevokeRole":
      return [
        "revoked a role from a user",
        { "user-name": value.name, "revoked-role-name": value.role },
      ];
    case "authRoleAdd":
      return ["created a role", { "role-name": value.name }];
    case "authRoleDelete":
      return ["deleted a role", { "role-name": value.role }];
    case "authRoleGrantPermission":
      // etcd calls the role a user in this line.
      return [
        "granted/updated a permission to a user",
        {
          "user-name": value.name,
          "permission-name": PERMISSION_NAMES[value.perm!.permType],
          ...rangeFields(value.perm!),
        },
      ];
    case "authRoleRevokePermission":
      return ["revoked a permission on range", { "role-name": value.role, ...rangeFields(value) }];
    default:
      return null;
  }
}

function rangeFields({ key, rangeEnd }: KeyRange): LogFields {
  const decoder = new TextDecoder();
  return { key: decoder.decode(key), "range-end": decoder.decode(rangeEnd) };
}
