// Makes calls for the callers of a program, who send a name and a password with each request.

import { exactText } from "../../base/text.ts";
import { isErrorNamed } from "../../wire/grpc/error-names.ts";
import { hash, randomBytes } from "node:crypto";
import { isTokenError } from "../../client/errors.ts";
import { type Client, EtcdError } from "../../client/index.ts";

/**
 * A cluster ignores this token while authentication is disabled, and refuses it otherwise. A call
 * without any token would get the rights of this server's client certificate.
 */
export const NO_LOGIN = "caller-without-login";
/** Logins that are remembered. Beyond that, the oldest user has to log in again. */
const TOKENS_MAX = 4096;
/** A token is also refused after each change to users or roles, which may happen in bursts. */
const LOGINS_PER_REQUEST_MAX = 3;
/** etcd's request timeout, with its default election timeout. */
const TIMEOUT_MS = 7000;
const REFUSALS = ["PermissionDenied", "UserNotFound"];

/** True if the cluster has refused a login, a token or a permission. */
export function isRefused(error: unknown): boolean {
  if (!(error instanceof EtcdError)) return false;
  return isTokenError(error) || REFUSALS.includes(error.code) || isErrorNamed(error, "AuthFailed");
}

/** Splits `name:password` at the first colon. */
export function credentialsOf(login: string): [name: string, password: string] {
  const [, name, password] = /^([^:]*):?(.*)$/s.exec(login)!;
  return [name!, password!];
}

/**
 * Decodes `user:password` from a byte string. A login that is not UTF-8 becomes one without a name,
 * which no cluster accepts. With replacement, it would match the password of somebody else.
 */
export function loginText(bytes: string): string {
  return exactText(bytes) ?? ":";
}

/** Remembers the auth tokens of callers. The cluster makes every decision. */
export class CallerTokens {
  readonly #client: Client;
  readonly #salt = randomBytes(16).toString("hex");
  /** By a hash of the login, so no password stays in memory. */
  readonly #tokens = new Map<string, string>();
  readonly #pending = new Map<string, Promise<string>>();

  /** `client` must have no credentials of its own. */
  constructor(client: Client) {
    this.#client = client;
  }

  /**
   * Calls `work` with the token for `login` (`name:password`), and again after a new login if the
   * token is refused. `address` is the caller's. @throws EtcdError; see `isRefused`.
   */
  async run<T>(
    login: string | undefined,
    address: string,
    work: (token: string) => Promise<T>,
  ): Promise<T> {
    const id = login === undefined ? "" : hash("sha256", this.#salt + login);
    let token = this.#tokens.get(id) ?? NO_LOGIN;
    for (let logins = 0; ; logins++) {
      try {
        if (logins > 0) token = await this.#login(id, login!, token, address);
        return await work(token);
      } catch (error) {
        if (!isTokenError(error) || login === undefined || logins >= LOGINS_PER_REQUEST_MAX)
          throw error;
      }
    }
  }

  /** Returns a token other than `refused`. Concurrent requests of a user share one login. */
  async #login(id: string, login: string, refused: string, address: string): Promise<string> {
    const known = this.#tokens.get(id);
    if (known !== undefined && known !== refused) return known;
    this.#tokens.delete(id);
    let pending = this.#pending.get(id);
    if (pending === undefined) {
      pending = this.#authenticate(id, login, address).finally(() => this.#pending.delete(id));
      this.#pending.set(id, pending);
    }
    return pending;
  }

  async #authenticate(id: string, login: string, forwardedFor: string): Promise<string> {
    try {
      const options = { timeoutMs: TIMEOUT_MS, forwardedFor };
      const { token } = await this.#client.auth.authenticate(...credentialsOf(login), options);
      if (this.#tokens.size >= TOKENS_MAX) this.#tokens.delete(this.#tokens.keys().next().value!);
      this.#tokens.set(id, token || NO_LOGIN);
      return token || NO_LOGIN;
    } catch (error) {
      if (error instanceof EtcdError && error.code === "AuthNotEnabled") return NO_LOGIN;
      throw error;
    }
  }
}
