// Maps HTTP Basic credentials to the auth tokens of v3 users.

import { bufferText } from "../../base/text.ts";
import type { Client } from "../../client/index.ts";
import { within } from "../../client/transport/within.ts";
import type { Exchange } from "../../edge/http/exchange.ts";
import { CallerTokens, credentialsOf, loginText, isRefused, NO_LOGIN } from "../common/tokens.ts";
import { V2KeyError } from "./errors.ts";
import type { Access } from "./snapshot.ts";

/** etcd's request timeout, with its default election timeout. */
const TIMEOUT_MS = 7000;

/** Runs work with the rights of a request's user. The cluster makes every decision. */
export class Logins {
  readonly #client: Client;
  readonly #tokens: CallerTokens;

  /** `client` must have no credentials of its own. */
  constructor(client: Client) {
    this.#client = client;
    this.#tokens = new CallerTokens(client);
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
    const basic = /^Basic ([^ \t]+)$/i.exec(headers.get("authorization") ?? "")?.[1];
    const login =
      basic === undefined ? undefined : loginText(bufferText(Buffer.from(basic, "base64")));
    try {
      return await this.#tokens.run(login, forwardedFor, (token) => {
        if (token !== NO_LOGIN) exchange.identify(credentialsOf(login!)[0]);
        return work({ client: this.#client, options: { token, signal, forwardedFor } });
      });
    } catch (error) {
      throw isRefused(error) ? new V2KeyError("unauthorized", "Insufficient credentials") : error;
    }
  }
}
