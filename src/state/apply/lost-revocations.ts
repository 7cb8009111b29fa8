// Finds access that a log entry has taken away, and that the database still grants. A lost page of
// the users or roles leaves no other trace. See `findingMissingPut` in `lost-writes.ts`.

import { compareBytes } from "../../base/text.ts";
import type { LogRequest } from "../../proto/log-request.ts";
import type { BackendReader } from "../../storage/backend/backend.ts";
import { readRole, readUser } from "../../storage/schema/auth.ts";

/** While authentication is on, etcd refuses to take away the user or the role with this name. */
const ROOT = "root";

/** Judges the applied requests about users and roles, from the newest to the oldest. */
export class RevokedAccess {
  readonly #reader: BackendReader;
  /** The users and the roles to which a later request may have given access again. */
  readonly #users = new Set<string>();
  readonly #roles = new Set<string>();

  constructor(reader: BackendReader) {
    this.#reader = reader;
  }

  /** True if the database ignores `request`, whose caller must have been an administrator. */
  isIgnored({ case: kind, value }: LogRequest): boolean {
    switch (kind) {
      case "authUserDelete":
        return value.name !== ROOT && this.#user(value.name) !== null;
      case "authUserRevokeRole":
        return value.name !== ROOT && this.#user(value.name)?.roles.includes(value.role) === true;
      case "authUserChangePassword": {
        const stored = this.#user(value.name)?.password;
        const wanted = Buffer.from(value.hashedPassword, "base64");
        // etcd keeps the old password if the text is not in the standard form.
        if (wanted.length === 0 || wanted.toString("base64") !== value.hashedPassword) return false;
        return stored !== undefined && stored.length > 0 && compareBytes(stored, wanted) !== 0;
      }
      case "authRoleDelete":
        return value.role !== ROOT && this.#role(value.role) !== null;
      case "authRoleRevokePermission":
        return (this.#role(value.role)?.keyPermission ?? []).some(
          ({ key, rangeEnd }) =>
            compareBytes(key, value.key) === 0 && compareBytes(rangeEnd, value.rangeEnd) === 0,
        );
      default:
        return false;
    }
  }

  /** Call it for each request, after `isIgnored`. */
  add({ case: kind, value }: LogRequest): void {
    if (kind === "authUserAdd" || kind === "authUserChangePassword") this.#users.add(value.name);
    else if (kind === "authUserGrantRole") this.#users.add(value.user);
    else if (kind === "authRoleAdd" || kind === "authRoleGrantPermission")
      this.#roles.add(value.name);
  }

  #user(name: string) {
    return this.#users.has(name) ? null : readUser(this.#reader, name);
  }

  #role(name: string) {
    return this.#roles.has(name) ? null : readRole(this.#reader, name);
  }
}
