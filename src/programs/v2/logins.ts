// Maps HTTP Basic credentials to the auth tokens of v3 users.

import { hash, randomBytes } from "node:crypto";
import { isTokenError } from "../../client/errors.ts";
import { type Client, EtcdError } from "../../client/index.ts";
import { V2KeyError } from "./errors.ts";
import { type Access, hasCode } from "./snapshot.ts";
import { within } from "../../client/transport/within.ts";
import type { Exchange } from "../../edge/http/exchange.ts";

/**
 * A cluster ignores this token while authentication is disabled, and refuses it otherwise. A call
 * without any token would get the rights of this server's client certificate.
 */
const NO_LOGIN = "v2-caller-without-login";
/** Logins that are remembered. Beyond that, the oldest user has to log in again. */
const TOKENS_MAX = 4096;
/** A token is also refused after each change to users or roles, which may happen in bursts. */
const LOGINS_PER_REQUEST_MAX = 3;
/** etcd's request timeout, with its default election timeout. */
const TIMEOUT_MS = 7000;
const REFUSALS = ["PermissionDenied", "AuthFailed", "UserNotFound"];

/** The refusal of a user that has no password has no code of its own. */
function isLoginRefused(error: unknown): boolean {
  return error instanceof EtcdError && error.message.includes("authentication failed");
}

function credentialsOf(basic: string): [name: string, password: string] {
  const [, name, password] = /^([^:]*):?(.*)$/s.exec(Buffer.from(basic, "base64").toString())!;
  return [name!, password!];
}

/** Runs work with the rights of a request's user. The cluster makes every decision. */
export class Logins {
  readonly #client: Client;
  readonly #salt = randomBytes(16).toString("hex");
  /** By a hash of the `Authorization` header, so no password stays in memory. */
  readonly #tokens = new Map<string, string>();
  readonly #pending = new Map<string, Promise<string>>();

  /** `client` must have no credentials of its own. */
  constructor(client: Client) {
    this.#client = client;
  }

  /**
   * Calls `work` with a time limit, and again after a login if its token is refused. So only the
   * last call of `work` to the cluster may change anything.
   * @throws KeyError 110 if the user lacks the right.
   */
  async run<T>(exchange: Exchange, work: (access: Access) => Promise<T>): Promise<T> {
    exchange.signal.throwIfAborted();
    // A client that leaves cancels no call. All clients share one connection to a member, and the
    // member closes a connection that cancels too many calls.
    const { platform } = this.#client;
    const limits = { platform, parent: exchange.evicted, timeoutMs: TIMEOUT_MS };
    return within(limits, (signal) => this.#run(exchange, signal, work));
  }

  async #run<T>(
    exchange: Exchange,
    signal: AbortSignal,
    work: (access: Access) => Promise<T>,
  ): Promise<T> {
    const { headers, remoteAddress: forwardedFor } = exchange.request;
    const basic = /^Basic (\S+)$/i.exec(headers.get("authorization") ?? "")?.[1];
    const id = basic === undefined ? "" : hash("sha256", this.#salt + basic);
    let token = this.#tokens.get(id) ?? NO_LOGIN;
    for (let logins = 0; ; logins++) {
      try {
        if (logins > 0) token = await this.#login(id, basic!, token, forwardedFor);
        if (token !== NO_LOGIN) exchange.identify(credentialsOf(basic!)[0]);
        return await work({ client: this.#client, options: { token, signal, forwardedFor } });
      } catch (error) {
        const needsLogin = isTokenError(error);
        if (needsLogin && basic !== undefined && logins < LOGINS_PER_REQUEST_MAX) continue;
        const isRefused = hasCode(error, ...REFUSALS) || isLoginRefused(error);
        if (needsLogin || isRefused)
          throw new V2KeyError("unauthorized", "Insufficient credentials");
        throw error;
      }
    }
  }

  /** Returns a token other than `refused`. Concurrent requests of a user share one login. */
  async #login(id: string, basic: string, refused: string, address: string): Promise<string> {
    const known = this.#tokens.get(id);
    if (known !== undefined && known !== refused) return known;
    this.#tokens.delete(id);
    let login = this.#pending.get(id);
    if (login === undefined) {
      login = this.#authenticate(id, basic, address).finally(() => this.#pending.delete(id));
      this.#pending.set(id, login);
    }
    return login;
  }

  async #authenticate(id: string, basic: string, forwardedFor: string): Promise<string> {
    try {
      const options = { timeoutMs: TIMEOUT_MS, forwardedFor };
      const { token } = await this.#client.auth.authenticate(...credentialsOf(basic), options);
      if (this.#tokens.size >= TOKENS_MAX) this.#tokens.delete(this.#tokens.keys().next().value!);
      this.#tokens.set(id, token || NO_LOGIN);
      return token || NO_LOGIN;
    } catch (error) {
      if (hasCode(error, "AuthNotEnabled")) return NO_LOGIN;
      throw error;
    }
  }
}
