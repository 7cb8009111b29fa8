import type { RequestError } from "../../state/kv/errors.ts";
import type { AuthStore } from "../../state/auth/auth-store.ts";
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
import { WIRE_ERRORS } from "../../rpc/errors.ts";
import type { PendingReads } from "../reads.ts";
import type { ReplySink, CallId } from "../../rpc/rpc.ts";

export interface AuthServiceOptions {
  readonly authStore: AuthStore;
  readonly consensus: Pick<Consensus, "readNow">;
  readonly reads: Pick<PendingReads, "add">;
  readonly sink: Pick<ReplySink, "reply" | "finish">;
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
  status(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    decodeAuthStatusRequest(bytes, start, end);
    this.#read(callId, (authStore, header) =>
      encodeAuthStatusResponseToBytes({ header, enabled: false, authRevision: authStore.revision }),
    );
  }

  /** This error tells a client with a name and password to continue without a token. */
  authenticate(callId: CallId): void {
    this.#send(callId, "authNotEnabled");
  }

  userGet(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const { name } = decodeAuthUserGetRequest(bytes, start, end);
    this.#read(callId, (authStore, header) => {
      const roles = authStore.rolesOf(name);
      return typeof roles === "string"
        ? roles
        : encodeAuthUserGetResponseToBytes({ header, roles });
    });
  }

  userList(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    decodeAuthUserListRequest(bytes, start, end);
    this.#read(callId, (authStore, header) =>
      encodeAuthUserListResponseToBytes({ header, users: authStore.users() }),
    );
  }

  roleGet(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const { role } = decodeAuthRoleGetRequest(bytes, start, end);
    this.#read(callId, (authStore, header) => {
      const perm = authStore.permissionsOf(role);
      return typeof perm === "string" ? perm : encodeAuthRoleGetResponseToBytes({ header, perm });
    });
  }

  roleList(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    decodeAuthRoleListRequest(bytes, start, end);
    this.#read(callId, (authStore, header) =>
      encodeAuthRoleListResponseToBytes({ header, roles: authStore.roles() }),
    );
  }

  #read(callId: CallId, answer: (authStore: AuthStore, header: ResponseHeader) => Answer): void {
    const { authStore, consensus, reads, header } = this.#options;
    const run = (): void => this.#send(callId, answer(authStore, header()));
    if (consensus.readNow()) run();
    else reads.add(run, () => this.#send(callId, "timeout"), callId);
  }

  #send(callId: CallId, answer: Answer): void {
    const sink = this.#options.sink;
    if (typeof answer !== "string") sink.reply(callId, answer, 0, answer.length);
    else sink.finish(callId, WIRE_ERRORS[answer].code, WIRE_ERRORS[answer].message);
  }
}
