/**
 * Replaces an auth token that the members neither accept nor refuse.
 *
 * A simple token of etcd ends in the Raft index of its login, and a member holds each call with
 * that token until it has applied that index. A restore starts the log again, so it can hold the
 * calls for ever, and the client would have no reason to log in.
 *
 * 1. When a call is overdue, the check sends an empty transaction with the token. A member answers
 *    that by itself, and without a permission.
 * 2. If that gets no response, but the same call without the token does, the client logs in again.
 *    So a cluster that is slow or has no leader gets no further logins.
 * 3. If any login returns a lower index than a running call has, the log has started again. That
 *    call is interrupted as if its connection had broken, so a write is not repeated.
 * 4. If the login of step 2 brings no token, all calls with one are interrupted. If the password
 *    was refused, those that are repeated need a login first, and end with its error.
 */
import { EtcdError, GrpcCode } from "../errors.ts";
import type { ClientPlatform } from "../platform.ts";
import type { PasswordCredentials } from "./credentials.ts";
import { type Method, METHODS } from "./method.ts";
import type { Pool } from "./pool.ts";
import type { Rpc } from "./rpc.ts";

/** The time for each of the two calls, in ms. `Watchdog` moves a call off a slow member by then. */
const TIMEOUT_MS = 1500;
/** The least time between two checks, in ms, because a slow cluster has many overdue calls. */
const PAUSE_MS = 2000;
/** The pause after a login, in ms. It is long, because a member that lags holds new tokens too. */
const LOGIN_PAUSE_MS = 10_000;
/** Unlike a range, a transaction is never answered from the cache of a proxy. */
const EMPTY_TXN: Method = { ...METHODS.readOnlyTxn, replicas: "never", isUnguarded: true };
const NO_RESPONSE: readonly number[] = [GrpcCode.unavailable, GrpcCode.deadlineExceeded];
const RESTORED = "the auth token is from before a restore of the cluster";

/** The Raft index in a simple token; NaN for any other token, such as a JWT. */
function indexOf(token: string | undefined): number {
  return Number(/^[^.]+\.(\d+)$/u.exec(token ?? "")?.[1]);
}

/** Gets a client with a password past a token from before a restore. */
export class TokenCheck {
  readonly #platform: ClientPlatform;
  readonly #pool: Pool;
  readonly #rpc: Rpc;
  readonly #credentials: PasswordCredentials;
  /** No check begins before this time. Infinite while one runs. */
  #nextMs = -Infinity;

  /** `rpc` must have no credentials. */
  constructor(platform: ClientPlatform, pool: Pool, rpc: Rpc, credentials: PasswordCredentials) {
    this.#platform = platform;
    this.#pool = pool;
    this.#rpc = rpc;
    this.#credentials = credentials;
    credentials.onToken = (token) => interruptLater(pool, indexOf(token), RESTORED);
  }

  /** To be called when a response is overdue. */
  suspect(): void {
    const { token } = this.#credentials;
    if (Number.isNaN(indexOf(token)) || this.#platform.monotonicMs() < this.#nextMs) return;
    void this.#check(token);
  }

  async #check(token: string | undefined): Promise<void> {
    this.#nextMs = Infinity;
    const isHeld = !(await this.#isAnswered(token)) && (await this.#isAnswered(undefined));
    this.#nextMs = this.#platform.monotonicMs() + (isHeld ? LOGIN_PAUSE_MS : PAUSE_MS);
    if (!isHeld || token !== this.#credentials.token) return;
    this.#credentials.replace((reason) =>
      interruptLater(this.#pool, 0, `${RESTORED}, and a new login failed: ${reason}`),
    );
  }

  /** A refusal is a response too. */
  async #isAnswered(token: string | undefined): Promise<boolean> {
    const startMs = this.#platform.monotonicMs();
    try {
      await this.#rpc.unary(EMPTY_TXN, new Uint8Array(0), { timeoutMs: TIMEOUT_MS, token });
      return true;
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
      // When the deadline of a call that it holds has passed, etcd calls the token invalid.
      const isLate = this.#platform.monotonicMs() - startMs > TIMEOUT_MS / 2;
      return !isLate && !NO_RESPONSE.includes(error.grpcCode);
    }
  }
}

/** Interrupts the calls whose token has a higher Raft index than `index`. */
function interruptLater(pool: Pool, index: number, reason: string): void {
  for (const connection of [...pool.connections()]) {
    for (const call of [...connection.calls()]) {
      if (indexOf(call.ownToken) > index) connection.interrupt(call, reason);
    }
  }
}
