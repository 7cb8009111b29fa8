import * as pb from "../../proto/gen/etcdserverpb.ts";
import { EtcdError, GrpcCode } from "../errors.ts";
import { string } from "../arguments.ts";
import { withJson } from "../json.ts";
import { selectKeys } from "../keys.ts";
import type { CallOptions } from "../transport/channel.ts";
import type { Policy } from "../transport/method.ts";
import type { Rpc } from "../transport/rpc.ts";
import type { Bytes, KeySelector, ResponseHeader } from "../types.ts";
import { checkOptions, SELECTOR_OPTIONS } from "../transport/options.ts";

/** The permission types, indexed by their value in authpb.Permission.Type. */
export const PERMISSION_TYPES = ["read", "write", "readwrite"] as const;

/** What a permission allows. `write` covers put and delete, but not reading. */
export type PermissionType = (typeof PERMISSION_TYPES)[number];

/** A role's access to a key or to the range [key, rangeEnd). */
export interface Permission {
  readonly type: PermissionType;
  readonly key: Uint8Array;
  /** Empty for a single key; `\0` for all keys from `key` on. */
  readonly rangeEnd: Uint8Array;
}

/** A key or range: `{ key: "a" }`, `{ key: "app/", prefix: true }`. */
export interface KeyRange extends KeySelector {
  readonly key: Bytes;
}

/** The result of a change to the auth store. */
export interface AuthResult {
  readonly header: ResponseHeader;
}

/** Whether authentication is enabled. */
export interface AuthStatusResult extends AuthResult {
  readonly enabled: boolean;
  /** Increases with every change to users and roles. */
  readonly authRevision: number;
}

/** User names, sorted. */
export interface UsersResult extends AuthResult {
  readonly users: readonly string[];
}

/** Role names, sorted. */
export interface RolesResult extends AuthResult {
  readonly roles: readonly string[];
}

/** A role's permissions, sorted by key. */
export interface PermissionsResult extends AuthResult {
  readonly permissions: readonly Permission[];
}

/** A request without fields. */
const EMPTY = new Uint8Array(0);

/**
 * The Auth API: users, roles and permissions. While authentication is enabled, methods require the
 * root role unless they say otherwise. Every method rejects with `EtcdError`.
 */
export class Auth {
  readonly #rpc: Rpc;

  constructor(rpc: Rpc) {
    this.#rpc = rpc;
  }

  /** Enables authentication. The user `root` must exist and have the role `root`. */
  async enable(options: CallOptions = {}): Promise<AuthResult> {
    return this.#change("AuthEnable", EMPTY, options);
  }

  /** Disables authentication. Users and roles are kept. */
  async disable(options: CallOptions = {}): Promise<AuthResult> {
    return this.#change("AuthDisable", EMPTY, options);
  }

  /** Reports whether authentication is enabled. Requires no role. */
  status(options: CallOptions = {}): Promise<AuthStatusResult> {
    return this.#call("AuthStatus", "read", EMPTY, pb.decodeAuthStatusResponse, options);
  }

  /** Returns an auth token for a user. Requires no role. This client keeps its own identity. */
  async authenticate(
    name: string,
    password: string,
    options: CallOptions = {},
  ): Promise<AuthResult & { readonly token: string }> {
    const request = pb.encodeAuthenticateRequestToBytes({
      name: string(name, "name"),
      password: string(password, "password"),
    });
    return this.#call("Authenticate", "read", request, pb.decodeAuthenticateResponse, options);
  }

  /** Adds a user. With a null password, the user can only log in by client certificate. */
  async userAdd(
    name: string,
    password: string | null,
    options: CallOptions = {},
  ): Promise<AuthResult> {
    // The server uses the same error for a missing token, which would cause useless logins.
    if (name === "")
      throw new EtcdError(GrpcCode.invalidArgument, "etcdserver: user name is empty");
    const request = pb.encodeAuthUserAddRequestToBytes({
      name: string(name, "name"),
      password: password === null ? "" : string(password, "password"),
      hashedPassword: "",
      options: { noPassword: password === null },
    });
    return this.#change("UserAdd", request, options);
  }

  /** Deletes a user and invalidates the user's simple tokens. */
  async userDelete(name: string, options: CallOptions = {}): Promise<AuthResult> {
    const request = pb.encodeAuthUserDeleteRequestToBytes({ name: string(name, "name") });
    return this.#change("UserDelete", request, options);
  }

  /** Sets a user's password and invalidates the user's simple tokens. */
  async userChangePassword(
    name: string,
    password: string,
    options: CallOptions = {},
  ): Promise<AuthResult> {
    const request = pb.encodeAuthUserChangePasswordRequestToBytes({
      name: string(name, "name"),
      password: string(password, "password"),
      hashedPassword: "",
    });
    return this.#change("UserChangePassword", request, options);
  }

  /** Grants a role to a user. The role must exist, unless it is `root`. */
  async userGrantRole(name: string, role: string, options: CallOptions = {}): Promise<AuthResult> {
    const request = pb.encodeAuthUserGrantRoleRequestToBytes({
      user: string(name, "name"),
      role: string(role, "role"),
    });
    return this.#change("UserGrantRole", request, options);
  }

  /** Revokes a role. Rejects with `RoleNotGranted` if the user does not have it. */
  async userRevokeRole(name: string, role: string, options: CallOptions = {}): Promise<AuthResult> {
    const request = pb.encodeAuthUserRevokeRoleRequestToBytes({
      name: string(name, "name"),
      role: string(role, "role"),
    });
    return this.#change("UserRevokeRole", request, options);
  }

  /** Returns a user's roles. Users may read their own. */
  async userGet(name: string, options: CallOptions = {}): Promise<RolesResult> {
    const request = pb.encodeAuthUserGetRequestToBytes({ name: string(name, "name") });
    return this.#call("UserGet", "read", request, pb.decodeAuthUserGetResponse, options);
  }

  /** Lists all users. */
  userList(options: CallOptions = {}): Promise<UsersResult> {
    return this.#call("UserList", "read", EMPTY, pb.decodeAuthUserListResponse, options);
  }

  /** Adds a role without permissions. */
  async roleAdd(name: string, options: CallOptions = {}): Promise<AuthResult> {
    const request = pb.encodeAuthRoleAddRequestToBytes({ name: string(name, "name") });
    return this.#change("RoleAdd", request, options);
  }

  /** Deletes a role and revokes it from all users. */
  async roleDelete(name: string, options: CallOptions = {}): Promise<AuthResult> {
    const request = pb.encodeAuthRoleDeleteRequestToBytes({ role: string(name, "name") });
    return this.#change("RoleDelete", request, options);
  }

  /** Grants a permission. Granting the same range again replaces its type. */
  async roleGrantPermission(
    name: string,
    permission: KeyRange & { readonly type: PermissionType },
    options: CallOptions = {},
  ): Promise<AuthResult> {
    checkOptions(permission, { type: "other", key: "other" }, SELECTOR_OPTIONS);
    const permType = PERMISSION_TYPES.indexOf(permission.type);
    if (permType < 0) throw new RangeError("the permission type must be read, write or readwrite");
    const perm = { permType, ...selectKeys(permission.key, permission) };
    const request = pb.encodeAuthRoleGrantPermissionRequestToBytes({
      name: string(name, "name"),
      perm,
    });
    return this.#change("RoleGrantPermission", request, options);
  }

  /** Revokes the permission for exactly this range. A wider permission is never split. */
  async roleRevokePermission(
    name: string,
    range: KeyRange,
    options: CallOptions = {},
  ): Promise<AuthResult> {
    // A permission from `roleGet` may be passed as it is.
    checkOptions(range, { type: "other", key: "other" }, SELECTOR_OPTIONS);
    const { key, rangeEnd } = selectKeys(range.key, range);
    const request = pb.encodeAuthRoleRevokePermissionRequestToBytes({
      role: string(name, "name"),
      key,
      rangeEnd,
    });
    return this.#change("RoleRevokePermission", request, options);
  }

  /** Returns a role's permissions. Users may read the roles that they have. */
  async roleGet(name: string, options: CallOptions = {}): Promise<PermissionsResult> {
    const request = pb.encodeAuthRoleGetRequestToBytes({ role: string(name, "name") });
    const decode = pb.decodeAuthRoleGetResponse;
    const { header, perm } = await this.#call("RoleGet", "read", request, decode, options);
    const permissions = perm.flatMap(({ permType, key, rangeEnd }) => {
      // The server stores undefined types too, but they grant nothing.
      const type = PERMISSION_TYPES[permType];
      return type === undefined ? [] : [{ type, key, rangeEnd }];
    });
    return withJson({ header, permissions });
  }

  /** Lists all roles. */
  roleList(options: CallOptions = {}): Promise<RolesResult> {
    return this.#call("RoleList", "read", EMPTY, pb.decodeAuthRoleListResponse, options);
  }

  /** All changes respond with only a header, so one decoder fits them all. */
  #change(method: string, request: Uint8Array, options: CallOptions): Promise<AuthResult> {
    return this.#call(method, "write", request, pb.decodeAuthEnableResponse, options);
  }

  async #call<T extends { header: ResponseHeader | undefined }>(
    method: string,
    policy: Policy,
    request: Uint8Array,
    decode: (bytes: Uint8Array, start: number, end: number) => T,
    options: CallOptions,
  ): Promise<T & AuthResult> {
    const path = `/etcdserverpb.Auth/${method}`;
    const reply = await this.#rpc.unary({ path, policy }, request, options);
    const response = decode(reply, 0, reply.length);
    return withJson({ ...response, header: response.header ?? pb.createResponseHeader() });
  }
}
