import { byteText, compareBytes } from "../../base/text.ts";
import {
  type Permission,
  PermissionType,
  type Role,
  type User,
  type UserAddOptions,
} from "../../proto/gen/authpb.ts";
import { INVALID_TEXT } from "../../proto/wire.ts";
import type { PlainBackend } from "../../storage/backend/backend.ts";
import { KEY_BYTES_MAX } from "../../storage/bolt/pages/format.ts";
import {
  isAuthEnabled,
  raiseAuthRevision,
  readAuthRevision,
  readNames,
  readRole,
  readUser,
  removeRole,
  removeUser,
  writeAuthEnabled,
  writeRole,
  writeUser,
} from "../../storage/schema/auth.ts";
import type { AuthError } from "./errors.ts";
import { isValidRange, type KeyRange, withoutRange, withPermission } from "./permissions.ts";
import { KeySet } from "./key-set.ts";
import { readSettings, writeSettings } from "../../storage/schema/settings.ts";

/** The name of the root role and of the root user. */
export const ROOT = "root";
const NO_BYTES = new Uint8Array(0);
const EVERYTHING: Permission = {
  permType: PermissionType.READWRITE,
  key: NO_BYTES,
  rangeEnd: Uint8Array.of(0),
};

/**
 * Gives the hash of a password, or null when the request has a malformed one. It is called only
 * when the hash is needed, and before anything is changed, so it may throw.
 */
export type HashSource = () => Uint8Array | null;

/** The user of a request and the auth revision at which it was identified, as in entry headers. */
export interface AuthInfo {
  readonly username: string;
  readonly authRevision: number;
}

/** The identity of a request without a token or a certificate. */
export const ANONYMOUS: AuthInfo = { username: "", authRevision: 0 };

/** A user with the combined permissions of its roles, at one auth revision. */
export interface Account {
  readonly name: string;
  /** False for a user that only a certificate can identify. */
  readonly hasPassword: boolean;
  readonly passwordHash: string;
  readonly roles: readonly string[];
  /** The user has the root role, so `read` and `write` do not apply. */
  readonly isRoot: boolean;
  readonly read: KeySet;
  readonly write: KeySet;
  /** The keys that the user may not delete. Null for root, and if no denial applies. */
  readonly undeletable: KeySet | null;
}

/** True if the database cannot store this name. An etcd member crashes when it tries to. */
export function isNameTooLong(name: string): boolean {
  return utf8(name).length > KEY_BYTES_MAX;
}

/**
 * Stores users, roles and whether authentication is enabled, following etcd's rules. All
 * state lives in the backend. A successful change writes to the open batch, increments the auth
 * revision and returns null. Corrupt records throw SchemaError.
 *
 * Invariant: a method that returns an error has changed nothing.
 */
export class AuthStore {
  readonly #backend: PlainBackend;
  /** Existing users that were looked up since the last change. */
  readonly #accounts = new Map<string, Account>();
  #isFrozen = false;
  #revision: number;
  #loginsRevision: number;
  #isEnabled: boolean;

  constructor(backend: PlainBackend) {
    this.#backend = backend;
    this.#revision = this.#loginsRevision = readAuthRevision(backend);
    this.#isEnabled = isAuthEnabled(backend);
  }

  /** Counts the changes of users and roles; it is independent of the revision of keys. */
  get revision(): number {
    return this.#revision;
  }

  /**
   * No password was changed and no user was deleted after this revision. It is not stored, so it
   * may be later on one member than on another, and must not decide anything at apply.
   */
  get loginsRevision(): number {
    return this.#loginsRevision;
  }

  get isEnabled(): boolean {
    return this.#isEnabled;
  }

  /** Returns null if the user does not exist. */
  account(name: string): Account | null {
    if (name === INVALID_TEXT) return null;
    return this.#accounts.get(name) ?? (this.#isFrozen ? null : this.#loadAccount(name));
  }

  /** Loads all accounts, so that `account` outlasts the backend. No entry may be applied later. */
  freeze(): void {
    for (const name of this.users()) this.account(name);
    this.#isFrozen = true;
  }

  /** Names of all users, in bytewise order. */
  users(): string[] {
    return readNames(this.#backend, "authUsers");
  }

  /** Names of all roles, in bytewise order. */
  roles(): string[] {
    return readNames(this.#backend, "authRoles");
  }

  /** The roles that a user holds, in bytewise order. */
  rolesOf(name: string): string[] | AuthError {
    return readUser(this.#backend, name)?.roles ?? "userNotFound";
  }

  /** A role's permissions, sorted by key. The root role always has full access. */
  permissionsOf(name: string): Permission[] | AuthError {
    const role = readRole(this.#backend, name);
    if (role === null) return "roleNotFound";
    return name === ROOT ? [EVERYTHING] : role.keyPermission;
  }

  /** Enables authentication. As in etcd, the auth revision stays the same. */
  enable(): AuthError | null {
    const root = readUser(this.#backend, ROOT);
    if (root === null) return "rootUserMissing";
    if (!root.roles.includes(ROOT)) return "rootRoleMissing";
    this.#isEnabled = true;
    writeAuthEnabled(this.#backend, true);
    return null;
  }

  /** Disables authentication; a no-op if it is disabled. */
  disable(): null {
    if (!this.#isEnabled) return null;
    this.#isEnabled = false;
    writeAuthEnabled(this.#backend, false);
    return this.#changed();
  }

  /** The options are stored even when the request has none. */
  addUser(
    name: string,
    hash: HashSource,
    options: UserAddOptions = { noPassword: false },
  ): AuthError | null {
    if (name === "") return "userEmpty";
    if (isNameTooLong(name)) return "nameTooLong";
    if (readUser(this.#backend, name) !== null) return "userExists";
    return this.#saveWithPassword({ name: utf8(name), roles: [], options }, hash);
  }

  /** For a `noPassword` user no password is stored, but the auth revision still increases. */
  changePassword(name: string, hash: HashSource): AuthError | null {
    const user = readUser(this.#backend, name);
    if (user === null) return "userNotFound";
    return this.#saveWithPassword(user, hash) ?? this.#loginEnded();
  }

  deleteUser(name: string): AuthError | null {
    if (this.#isEnabled && name === ROOT) return "invalidAuthManagement";
    if (!removeUser(this.#backend, name)) return "userNotFound";
    return this.#changed() ?? this.#loginEnded();
  }

  /** The root role can be granted without existing. Granting a role twice is a no-op. */
  grantRole(name: string, role: string): AuthError | null {
    const user = readUser(this.#backend, name);
    if (user === null) return "userNotFound";
    if (role !== ROOT && readRole(this.#backend, role) === null) return "roleNotFound";
    if (user.roles.includes(role)) return null;
    const roles = [...user.roles, role].toSorted((a, b) => compareBytes(utf8(a), utf8(b)));
    return this.#saveUser({ ...user, roles });
  }

  revokeRole(name: string, role: string): AuthError | null {
    if (this.#isEnabled && name === ROOT && role === ROOT) return "invalidAuthManagement";
    const user = readUser(this.#backend, name);
    if (user === null) return "userNotFound";
    return user.roles.includes(role) ? this.#saveUser(withoutRole(user, role)) : "roleNotGranted";
  }

  addRole(name: string): AuthError | null {
    if (name === "") return "roleEmpty";
    if (isNameTooLong(name)) return "nameTooLong";
    if (readRole(this.#backend, name) !== null) return "roleExists";
    return this.#saveRole({ name: utf8(name), keyPermission: [] });
  }

  /** Also revokes the role from all users and removes its denials, in one auth revision. */
  deleteRole(role: string): AuthError | null {
    if (this.#isEnabled && role === ROOT) return "invalidAuthManagement";
    const backend = this.#backend;
    if (!removeRole(backend, role)) return "roleNotFound";
    const settings = readSettings(backend);
    const deleteDenials = settings.deleteDenials.filter((denial) => denial.role !== role);
    if (deleteDenials.length < settings.deleteDenials.length) {
      writeSettings(backend, { ...settings, deleteDenials });
    }
    for (const name of this.users()) {
      const user = readUser(backend, name)!;
      if (user.roles.includes(role)) writeUser(backend, withoutRole(user, role));
    }
    return this.#changed();
  }

  /** Increments the auth revision even if the role already has this permission. */
  grantPermission(name: string, granted: Permission | undefined): AuthError | null {
    if (granted === undefined) return "permissionNotGiven";
    if (!isValidRange(granted)) return "invalidAuthManagement";
    const role = readRole(this.#backend, name);
    if (role === null) return "roleNotFound";
    return this.#saveRole({ ...role, keyPermission: withPermission(role.keyPermission, granted) });
  }

  revokePermission(name: string, range: KeyRange): AuthError | null {
    const role = readRole(this.#backend, name);
    if (role === null) return "roleNotFound";
    const keyPermission = withoutRange(role.keyPermission, range);
    if (keyPermission.length === role.keyPermission.length) return "permissionNotGranted";
    return this.#saveRole({ ...role, keyPermission });
  }

  /** Call after delete denials were added or removed. It counts as a change of their roles. */
  denialsChanged(): void {
    this.#changed();
  }

  #loadAccount(name: string): Account | null {
    const user = readUser(this.#backend, name);
    if (user === null) return null;
    const granted = user.roles.flatMap(
      (role) => readRole(this.#backend, role)?.keyPermission ?? [],
    );
    const keysWith = (type: number): KeySet =>
      new KeySet(
        granted.filter(
          ({ permType }) => permType === type || permType === PermissionType.READWRITE,
        ),
      );
    const isRoot = user.roles.includes(ROOT);
    const { deleteDenials } = readSettings(this.#backend);
    const denied = deleteDenials.filter(({ role }) => user.roles.includes(role));
    const account = {
      name,
      hasPassword: user.options?.noPassword !== true,
      passwordHash: byteText(user.password),
      roles: user.roles,
      isRoot,
      read: keysWith(PermissionType.READ),
      write: keysWith(PermissionType.WRITE),
      undeletable: isRoot || denied.length === 0 ? null : new KeySet(denied),
    };
    this.#accounts.set(name, account);
    return account;
  }

  #saveWithPassword(user: Omit<User, "password">, hash: HashSource): AuthError | null {
    const password = user.options?.noPassword === true ? NO_BYTES : hash();
    // etcd has no error of its own for a malformed hash, and answers with this one.
    return password === null ? "noPasswordUser" : this.#saveUser({ ...user, password });
  }

  #saveUser(user: User): null {
    writeUser(this.#backend, user);
    return this.#changed();
  }

  #saveRole(role: Role): null {
    writeRole(this.#backend, role);
    return this.#changed();
  }

  #loginEnded(): null {
    this.#loginsRevision = this.#revision;
    return null;
  }

  #changed(): null {
    raiseAuthRevision(this.#backend);
    this.#revision += 1;
    this.#accounts.clear();
    return null;
  }
}

function withoutRole(user: User, role: string): User {
  return { ...user, roles: user.roles.filter((each) => each !== role) };
}

function utf8(text: string): Uint8Array {
  return new TextEncoder().encode(text);
}
