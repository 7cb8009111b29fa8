import type { RequestError } from "../../state/kv/errors.ts";
import type { Accounts } from "../../state/auth/auth-store.ts";
import {
  decodeAuthRoleGetRequest,
  decodeAuthRoleListRequest,
  decodeAuthStatusRequest,
  decodeAuthUserGetRequest,
  decodeAuthUserListRequest,
  encodeAuthRoleGetResponseToBytes,
  encodeAuthRoleListResponseToBytes,
  encodeAuthStatusResponseToBytes,
  encodeAuthUserGetResponseToBytes,
  encodeAuthUserListResponseToBytes,
  type ResponseHeader,
} from "../../proto/gen/etcdserverpb.ts";
import type { Consensus } from "../consensus.ts";
import { WIRE_ERRORS } from "../errors.ts";
import type { PendingReads } from "../reads.ts";
import type { ReplySink, Token } from "../../rpc/rpc.ts";

/** Options of `AuthService`. */
export interface AuthServiceOptions {
  readonly accounts: Accounts;
  readonly consensus: Pick<Consensus, "readNow">;
  readonly reads: Pick<PendingReads, "add">;
  readonly sink: () => Pick<ReplySink, "reply" | "finish">;
  /** A header with the present revision of the keys. */
  readonly header: () => ResponseHeader;
}

/** An encoded response, or why there is none. */
type Answer = Uint8Array | RequestError;

/**
 * The reading calls of the Auth service. They are linearizable: etcd sends them through the log,
 * here they wait for a read index.
 */
export class AuthService {
  readonly #options: AuthServiceOptions;

  constructor(options: AuthServiceOptions) {
    this.#options = options;
  }

  /** Authentication is always off: a member stops when it is switched on. */
  status(token: Token, bytes: Uint8Array, start: number, end: number): void {
    decodeAuthStatusRequest(bytes, start, end);
    this.#read(token, (accounts, header) =>
      encodeAuthStatusResponseToBytes({ header, enabled: false, authRevision: accounts.revision }),
    );
  }

  userGet(token: Token, bytes: Uint8Array, start: number, end: number): void {
    const { name } = decodeAuthUserGetRequest(bytes, start, end);
    this.#read(token, (accounts, header) => {
      const roles = accounts.rolesOf(name);
      return typeof roles === "string"
        ? roles
        : encodeAuthUserGetResponseToBytes({ header, roles });
    });
  }

  userList(token: Token, bytes: Uint8Array, start: number, end: number): void {
    decodeAuthUserListRequest(bytes, start, end);
    this.#read(token, (accounts, header) =>
      encodeAuthUserListResponseToBytes({ header, users: accounts.users() }),
    );
  }

  roleGet(token: Token, bytes: Uint8Array, start: number, end: number): void {
    const { role } = decodeAuthRoleGetRequest(bytes, start, end);
    this.#read(token, (accounts, header) => {
      const perm = accounts.permissionsOf(role);
      return typeof perm === "string" ? perm : encodeAuthRoleGetResponseToBytes({ header, perm });
    });
  }

  roleList(token: Token, bytes: Uint8Array, start: number, end: number): void {
    decodeAuthRoleListRequest(bytes, start, end);
    this.#read(token, (accounts, header) =>
      encodeAuthRoleListResponseToBytes({ header, roles: accounts.roles() }),
    );
  }

  #read(token: Token, answer: (accounts: Accounts, header: ResponseHeader) => Answer): void {
    const { accounts, consensus, reads, header } = this.#options;
    const run = (): void => this.#send(token, answer(accounts, header()));
    if (consensus.readNow()) run();
    else reads.add(run, () => this.#send(token, "timeout"), token);
  }

  #send(token: Token, answer: Answer): void {
    const sink = this.#options.sink();
    if (typeof answer !== "string") sink.reply(token, answer, 0, answer.length);
    else sink.finish(token, WIRE_ERRORS[answer].code, WIRE_ERRORS[answer].message);
  }
}
