import {
  decodeAuthenticateResponse,
  encodeAuthenticateRequestToBytes,
} from "../../proto/gen/etcdserverpb.ts";
import { backoffMs } from "./channel.ts";
import type { Credentials } from "./channel.ts";
import { string } from "../arguments.ts";
import { EtcdError, GrpcCode, isTokenError } from "../errors.ts";
import { METHODS } from "./method.ts";
import type { ClientPlatform } from "../platform.ts";
import type { Rpc } from "./rpc.ts";

/**
 * A token counts as new for this long. A read replica that rejects every token therefore causes
 * at most two logins in this time.
 */
const NEW_TOKEN_MS = 30_000;

/** Credentials with a user-supplied token that is never refreshed. */
export function fixedToken(token: string): Credentials {
  return { token, ready: true, canRecover: () => false, renew: skipRenewal };
}

/**
 * The identity in a client certificate. It needs no token, but the server still rejects a call
 * that overlaps with a change to users or roles. Such a call is simply retried.
 */
export const CERTIFICATE_CREDENTIALS: Credentials = {
  token: undefined,
  ready: true,
  canRecover: (error) => error instanceof EtcdError && error.code === "AuthOldRevision",
  renew: skipRenewal,
};

function skipRenewal(done: (error: null) => void): () => void {
  done(null);
  return () => {};
}

/** Logs in with a password: before the first call, and whenever the token is rejected. */
export class PasswordCredentials implements Credentials {
  readonly canRecover = isTokenError;
  ready = false;
  token: string | undefined = undefined;
  /** Called with each new token, before the calls that wait for it go on. */
  onToken = (_token: string): void => {};
  #platform: ClientPlatform;
  #request: Uint8Array;
  #timeoutMs: number;
  /** A channel without credentials, so that a login does not wait for itself. */
  #rpc: Rpc | null = null;
  #waiting = new Set<(error: EtcdError | null) => void>();
  #isLoggingIn = false;
  /** See `replace`. */
  #onNoToken: ((reason: string) => void) | null = null;
  /** When the last login ended, with or without success. */
  #lastLoginMs = -Infinity;

  /** A login attempt that takes longer than `timeoutMs` is retried on the next member. */
  constructor(platform: ClientPlatform, name: string, password: string, timeoutMs: number) {
    this.#platform = platform;
    this.#request = encodeAuthenticateRequestToBytes({
      name: string(name, "auth.username"),
      password: string(password, "auth.password"),
    });
    this.#timeoutMs = timeoutMs;
  }

  /** Must be called once, before the first `renew`. */
  bind(rpc: Rpc): void {
    this.#rpc = rpc;
  }

  isStale(): boolean {
    return this.#platform.monotonicMs() - this.#lastLoginMs >= NEW_TOKEN_MS;
  }

  /**
   * Concurrent callers share one login. It is retried for as long as any caller waits; the callers
   * enforce their own timeouts. If authentication is disabled, the login succeeds without a token.
   */
  renew(done: (error: EtcdError | null) => void): () => void {
    this.#waiting.add(done);
    this.#begin();
    return () => this.#waiting.delete(done);
  }

  /**
   * Logs in while calls go on with the old token. If the password is refused or authentication is
   * off, that token is used no more, and `onNoToken` is called.
   */
  replace(onNoToken: (reason: string) => void): void {
    this.#onNoToken = onNoToken;
    this.#begin();
  }

  #begin(): void {
    if (!this.#isLoggingIn && this.#rpc !== null) this.#login(this.#rpc);
  }

  #login(rpc: Rpc): void {
    this.#isLoggingIn = true;
    rpc.unary(METHODS.authenticate, this.#request, { timeoutMs: this.#timeoutMs }).then(
      (reply) => {
        this.token = decodeAuthenticateResponse(reply, 0, reply.length).token;
        this.onToken(this.token);
        this.#settle(null);
      },
      (error: unknown) => {
        const reason = error instanceof EtcdError ? error : new EtcdError(2, String(error));
        if (reason.code === "AuthNotEnabled") this.token = undefined;
        const isLate = reason.grpcCode === GrpcCode.deadlineExceeded;
        if (isLate && this.#waiting.size > 0) {
          this.#platform.startTimer(backoffMs(this.#platform), () => this.#login(rpc));
        } else this.#settle(reason.code === "AuthNotEnabled" ? null : reason);
      },
    );
  }

  #settle(error: EtcdError | null): void {
    this.#isLoggingIn = false;
    this.#lastLoginMs = this.#platform.monotonicMs();
    const hasNoToken = error === null ? this.token === undefined : error.code === "AuthFailed";
    const onNoToken = hasNoToken ? this.#onNoToken : null;
    this.#onNoToken = null;
    // After another failure of `replace`, the old token may still be good.
    if (error === null || onNoToken !== null || this.#waiting.size > 0) this.ready = error === null;
    const waiting = this.#waiting;
    this.#waiting = new Set();
    for (const done of waiting) done(error);
    onNoToken?.(error?.message ?? "authentication is not enabled");
  }
}
