/** The Auth service. As in etcd, a permitted call goes through the log and is checked at apply. */
import { hostOf } from "../../base/address.ts";
import type { ByteSpan } from "../../base/span.ts";
import type { Passwords } from "../../platform/crypto.ts";
import type { Logger } from "../../platform/logger.ts";
import type { Counter, Metrics } from "../../platform/metrics.ts";
import type { Random } from "../../platform/random.ts";
import type { MemoryBudget } from "../../platform/sched/memory-budget.ts";
import type { Scheduler } from "../../platform/sched/scheduler.ts";
import * as pb from "../../proto/gen/etcdserverpb.ts";
import { toBase64 } from "../../proto/json/base64.ts";
import { RequestField } from "../../proto/log-request.ts";
import type { Handler } from "../../rpc/call.ts";
import type { Dispatcher } from "../../rpc/dispatcher.ts";
import { WIRE_ERRORS } from "../../rpc/errors.ts";
import { type CallId, Code, type ReplySink } from "../../rpc/rpc.ts";
import type { AuthRequest } from "../../state/apply/auth-entries.ts";
import { type AuthStore, isNameTooLong } from "../../state/auth/auth-store.ts";
import type { RequestError } from "../../state/kv/errors.ts";
import type { ClusterConsensus } from "../consensus.ts";
import type { Proposer } from "../propose/proposer.ts";
import type { PendingReads } from "../reads.ts";
import { logAuthChange } from "./auth-log.ts";
import type { TokenProvider } from "./authenticator.ts";
import { CryptoQueue } from "./crypto-queue.ts";
import { newTokenPrefix, simpleToken } from "./simple-tokens.ts";
import type { WriteGate } from "./write-gate.ts";

/** bcrypt ignores the rest of a longer password. */
const PASSWORD_BYTES_MAX = 72;
/** Half of libuv's default pool. */
const BCRYPT_THREADS = 2;
/** Any client can cause a log line by failing to log in, so the name in it is cut off. */
const LOGGED_NAME_LENGTH_MAX = 256;

export interface AuthServiceOptions {
  readonly dispatcher: Dispatcher;
  readonly sink: ReplySink;
  readonly authStore: AuthStore;
  readonly tokens: TokenProvider;
  /** See `Authenticator.passwordClaimOf`. */
  readonly passwordClaimOf: (name: string) => string | undefined;
  readonly passwords: Passwords;
  readonly bcryptCost: number;
  readonly consensus: ClusterConsensus;
  readonly gate: WriteGate;
  readonly proposer: Proposer;
  readonly reads: PendingReads<"cluster">;
  readonly scheduler: Scheduler;
  readonly memory: MemoryBudget;
  readonly random: Random;
  readonly logger: Logger;
  readonly metrics: Metrics;
  /** A header with the current revision of the keys. */
  readonly header: () => pb.ResponseHeader;
}

/** An Authenticate call in flight. */
interface Login {
  readonly callId: CallId;
  readonly name: string;
  readonly password: string;
}

/**
 * Proposes Auth requests, answers them once they are applied, and issues tokens.
 *
 * Invariant: no entry contains a plain-text password.
 */
export class AuthService {
  readonly #options: AuthServiceOptions;
  readonly #queue: CryptoQueue<CallId>;
  readonly #failedLogins: Counter;
  /** The index of the auth entry that was applied last. */
  #appliedIndex = 0;

  constructor(options: AuthServiceOptions) {
    const { authStore, tokens, metrics, scheduler, memory } = options;
    this.#options = options;
    this.#queue = new CryptoQueue(scheduler, memory.account("passwordChecks"), BCRYPT_THREADS);
    this.#failedLogins = metrics.counter({
      name: "skein_auth_failed_logins_total",
      help: "Authenticate calls with an unknown user or a wrong password.",
    });
    // A Raft snapshot may have replaced the entries that would have revoked these tokens.
    if (tokens?.kind !== "simple") return;
    tokens.revoke(
      (user, hash) => !authStore.isEnabled || authStore.account(user)?.passwordHash !== hash,
    );
  }

  /** Returns the handler of a method whose request is proposed unchanged. */
  proposing(kind: AuthRequest["case"]): Handler {
    const { dispatcher, proposer, gate } = this.#options;
    return {
      request: (callId, bytes, start, end) => {
        // A malformed entry would stop every member.
        const value = dispatcher.calls.find(callId)!.method.decode(bytes, start, end);
        const request = { case: kind, value } as AuthRequest;
        const raw = { bytes, start, end };
        if (!this.#permits(callId, request, raw)) return;
        // A caller without a login may only read, and does so without a log entry.
        if (!gate.isAnonymous(callId)) proposer.propose(RequestField[kind], bytes, raw, callId);
        else if (!gate.postpones(callId, raw)) this.#answer(callId, this.#responseTo(request));
      },
    };
  }

  roleAdd(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const { name } = pb.decodeAuthRoleAddRequest(bytes, start, end);
    if (isNameTooLong(name)) this.#answer(callId, "nameTooLong");
    else this.proposing("authRoleAdd").request!(callId, bytes, start, end);
  }

  userAdd(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const value = pb.decodeAuthUserAddRequest(bytes, start, end);
    const { name, password, options } = value;
    const propose = (hashedPassword: string): void => {
      const request = { name, password: "", options, hashedPassword };
      this.#propose(callId, RequestField.authUserAdd, pb.encodeAuthUserAddRequestToBytes(request));
    };
    const error = lengthError(name, options?.noPassword === true ? "" : password);
    if (error !== null) return this.#answer(callId, error);
    if (!this.#permits(callId, { case: "authUserAdd", value }, { bytes, start, end })) return;
    if (options?.noPassword === true) propose("");
    else if (password === "" && value.hashedPassword !== "") propose(value.hashedPassword);
    else this.#hash(callId, password, propose);
  }

  /** Without a password, the client's own hash is stored. An empty hash matches no password. */
  userChangePassword(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const given = pb.decodeAuthUserChangePasswordRequest(bytes, start, end);
    const { name, password } = given;
    const propose = (hashedPassword: string): void => {
      const request = { name, password: "", hashedPassword };
      const encoded = pb.encodeAuthUserChangePasswordRequestToBytes(request);
      this.#propose(callId, RequestField.authUserChangePassword, encoded);
    };
    const error = lengthError(name, password);
    if (error !== null) return this.#answer(callId, error);
    const change = { case: "authUserChangePassword", value: given } as const;
    if (!this.#permits(callId, change, { bytes, start, end })) return;
    // Apply would drop the password without an error, as etcd's does.
    const isPasswordless = this.#options.authStore.account(name)?.hasPassword === false;
    if (isPasswordless && (password !== "" || given.hashedPassword !== ""))
      this.#answer(callId, "userTakesNoPassword");
    else if (password === "") propose(given.hashedPassword);
    else this.#hash(callId, password, propose);
  }

  /** Waits for a read index, checks the password, and proposes the entry that creates the token. */
  authenticate(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const { name, password } = pb.decodeAuthenticateRequest(bytes, start, end);
    const { consensus, reads } = this.#options;
    // A waiting login must not hold megabytes. A plain slice would keep the whole string alive.
    const login = {
      callId,
      name: isNameTooLong(name) ? "" : name,
      password: password.split("", PASSWORD_BYTES_MAX + 1).join(""),
    };
    const check = (): void => this.#checkPassword(login);
    if (this.#options.dispatcher.isFrozen || consensus.readNow()) check();
    else reads.add(check, () => this.#answer(callId, "timeout"), callId);
  }

  /** Frees what a cancelled call holds. */
  cancel(callId: CallId): void {
    this.#options.reads.cancel(callId);
    this.#queue.cancel(callId);
  }

  /** See `ApplyResults.auth`. */
  applied(requestId: number, request: AuthRequest, index: number): void {
    const { logger, proposer } = this.#options;
    this.#appliedIndex = index;
    this.#updateTokens(request, index);
    logAuthChange(logger, request);
    const callId = proposer.take(requestId);
    if (this.#isLive(callId)) this.#answer(callId, this.#responseTo(request));
  }

  /** After false, the gate has taken over the call. */
  #permits(callId: CallId, request: AuthRequest, raw: ByteSpan): boolean {
    const { gate } = this.#options;
    const denial = gate.denialOf(callId, request);
    if (denial !== null) gate.refuse(callId, denial, raw);
    return denial === null;
  }

  #updateTokens({ case: kind, value }: AuthRequest, index: number): void {
    const { tokens, authStore } = this.#options;
    if (tokens?.kind !== "simple") return;
    if (kind === "authenticate") {
      tokens.add(simpleToken(value.simpleToken, index), authStore.account(value.name)!);
    } else if (kind === "authUserDelete" || kind === "authUserChangePassword") {
      tokens.revoke((user) => user === value.name);
    } else if (kind === "authDisable") tokens.revoke(() => true);
  }

  #responseTo({ case: kind, value }: AuthRequest): Uint8Array | RequestError {
    const { authStore } = this.#options;
    const header = this.#options.header();
    switch (kind) {
      case "authStatus": {
        const { isEnabled: enabled, revision: authRevision } = authStore;
        return pb.encodeAuthStatusResponseToBytes({ header, enabled, authRevision });
      }
      case "authUserGet": {
        const roles = authStore.rolesOf(value.name);
        if (typeof roles === "string") return roles;
        return pb.encodeAuthUserGetResponseToBytes({ header, roles });
      }
      case "authRoleGet": {
        const perm = authStore.permissionsOf(value.role);
        if (typeof perm === "string") return perm;
        return pb.encodeAuthRoleGetResponseToBytes({ header, perm });
      }
      case "authUserList":
        return pb.encodeAuthUserListResponseToBytes({ header, users: authStore.users() });
      case "authRoleList":
        return pb.encodeAuthRoleListResponseToBytes({ header, roles: authStore.roles() });
      default:
        // The responses to all changes have only a header.
        return pb.encodeAuthEnableResponseToBytes({ header });
    }
  }

  #checkPassword(login: Login): void {
    const { authStore, passwords } = this.#options;
    const { callId, name, password } = login;
    if (!authStore.isEnabled) return this.#answer(callId, "authNotEnabled");
    const account = authStore.account(name);
    if (account === null) return this.#reject(login, "authFailed");
    if (!account.hasPassword) return this.#reject(login, "noPasswordUser");
    // etcdctl sets an empty password after an empty line. For bcrypt, zero bytes are the same.
    if (password.replaceAll("\0", "") === "") return this.#reject(login, "authFailed");
    const { passwordHash } = account;
    this.#offload<boolean>(
      login,
      (finish) => passwords.verify(password, passwordHash, finish),
      (matches) => {
        if (matches) this.#proposeLogin(login, passwordHash);
        else this.#reject(login, "authFailed");
      },
    );
  }

  #proposeLogin(login: Login, checkedHash: string): void {
    const { authStore, tokens, random, proposer, memory, sink } = this.#options;
    const { callId, name } = login;
    if (tokens === null) return this.#answer(callId, "authFailed");
    memory.clients.identify(sink.caller(callId).address, name);
    const prefix = tokens.kind === "simple" ? newTokenPrefix(random) : "";
    const request = { name, password: "", simpleToken: prefix };
    const entry = pb.encodeInternalAuthenticateRequestToBytes(request);
    const reply = (token: string): void => {
      const header = this.#options.header();
      this.#answer(callId, pb.encodeAuthenticateResponseToBytes({ header, token }));
    };
    const issue = (): void => {
      // The password may have been changed while it was checked.
      if (authStore.account(name)?.passwordHash !== checkedHash) return this.#checkPassword(login);
      if (tokens.kind === "simple") return reply(simpleToken(prefix, this.#appliedIndex));
      const passwordId = this.#options.passwordClaimOf(name);
      const claims = { username: name, revision: authStore.revision, passwordId };
      this.#offload<string>(login, (finish) => tokens.issue(claims, finish), reply);
    };
    // An operator must be able to log in for a snapshot, although the log has stopped.
    if (this.#options.dispatcher.isFrozen) {
      this.#updateTokens({ case: "authenticate", value: request }, this.#appliedIndex);
      return issue();
    }
    const refusal = proposer.proposeFor({ callId }, RequestField.authenticate, entry, (error) => {
      if (error === null) issue();
      else this.#answer(callId, error);
    });
    if (refusal !== null) this.#answer(callId, refusal);
  }

  #reject({ callId, name }: Login, error: RequestError): void {
    this.#failedLogins.add(1);
    this.#options.logger.log("warn", "invalid authentication was requested", {
      user: name.slice(0, LOGGED_NAME_LENGTH_MAX),
      error: WIRE_ERRORS[error].message.replace("etcdserver:", "auth:"),
    });
    this.#answer(callId, error);
  }

  /** `done` gets the hash in base64, which is its form in log entries. */
  #hash(callId: CallId, password: string, done: (hash: string) => void): void {
    const { passwords, bcryptCost } = this.#options;
    const encoder = new TextEncoder();
    this.#offload<string>(
      { callId, name: "" },
      (finish) => passwords.hash(password, bcryptCost, finish),
      (hash) => done(toBase64(encoder.encode(hash))),
    );
  }

  /** Calls `run`, which uses another thread. `done` follows unless it fails or the call ends. */
  #offload<T>(
    { callId, name }: Pick<Login, "callId" | "name">,
    run: (finish: (result: T | Error) => void) => void,
    done: (result: T) => void,
  ): void {
    const { sink } = this.#options;
    const { address } = sink.caller(callId);
    // Guesses at one user's password do not delay other users of the same host.
    this.#queue.add<T | Error>(callId, [hostOf(address), name, address], {
      textBytes: name.length + PASSWORD_BYTES_MAX,
      run,
      done: (result) => {
        if (result instanceof Error) sink.finish(callId, Code.unknown, result.message);
        else if (this.#isLive(callId)) done(result);
      },
      refused: () => this.#answer(callId, "authBusy"),
    });
  }

  #isLive(callId: CallId): boolean {
    return this.#options.dispatcher.calls.find(callId) !== null;
  }

  #propose(callId: CallId, field: RequestField, request: Uint8Array): void {
    this.#options.proposer.propose(field, request, { start: 0, end: request.length }, callId);
  }

  #answer(callId: CallId, answer: Uint8Array | RequestError): void {
    const { sink } = this.#options;
    if (typeof answer !== "string") sink.reply(callId, answer, 0, answer.length);
    else sink.finish(callId, WIRE_ERRORS[answer].code, WIRE_ERRORS[answer].message);
  }
}

function lengthError(name: string, password: string): RequestError | null {
  if (isNameTooLong(name)) return "nameTooLong";
  return new TextEncoder().encode(password).length > PASSWORD_BYTES_MAX ? "passwordTooLong" : null;
}
