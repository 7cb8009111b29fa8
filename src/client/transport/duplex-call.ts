import { EtcdError, GrpcCode } from "../errors.ts";
import { closedError, statusError } from "./channel.ts";
import type { Channel, Credentials } from "./channel.ts";
import type { CallHandler, CallStatus, LiveCall } from "./live-call.ts";
import type { Method } from "./method.ts";

/** The message with which a call ends once the client has replaced its rejected token. */
export const TOKEN_REFRESHED = "the auth token was refreshed";

/** Receives the events of a bidirectional call. */
export interface DuplexHandler {
  /** One complete message. The handler owns the bytes. */
  onMessage(message: Uint8Array): void;
  /** The call ended; `error` is null on success. Never called from within the constructor. */
  onEnd(error: EtcdError | null): void;
}

/**
 * A bidirectional streaming call. Messages are queued until a connection is ready. The call makes
 * one attempt. If its token is rejected, it refreshes the token and ends with `Unavailable`, so
 * that the caller starts a new call.
 */
export class DuplexCall implements CallHandler {
  readonly #channel: Channel;
  readonly #method: Method;
  readonly #handler: DuplexHandler;
  #unsent: Uint8Array[] = [];
  #live: LiveCall | null = null;
  #isEnded = false;
  readonly #forget: (() => void)[] = [];

  constructor(channel: Channel, method: Method, handler: DuplexHandler) {
    this.#channel = channel;
    this.#method = method;
    this.#handler = handler;
    this.#forget.push(channel.track(() => this.#end(closedError())));
    channel.options.platform.defer(() =>
      channel.closed ? this.#end(closedError()) : this.#start(),
    );
  }

  /** Nothing is sent after the end. The message must not change any more. */
  send(message: Uint8Array): void {
    if (this.#live !== null) this.#live.send(message);
    else if (!this.#isEnded) this.#unsent.push(message);
  }

  /** Cancels the call. The handler gets no further callbacks. */
  abandon(): void {
    const live = this.#live;
    this.#finish();
    live?.abandon();
  }

  onMessage(message: Uint8Array): void {
    this.#handler.onMessage(message);
  }

  wantsMore(): boolean {
    return true;
  }

  onEnd({ code, message }: CallStatus): void {
    this.#live = null;
    const error = code === GrpcCode.ok ? null : statusError(code, message);
    const { credentials } = this.#channel.options;
    if (credentials?.canRecover(error) !== true) return this.#end(error);
    const renewed = new EtcdError(GrpcCode.unavailable, TOKEN_REFRESHED);
    this.#renew(credentials, (reason) => this.#end(reason ?? renewed));
  }

  #renew(credentials: Credentials, done: (reason: EtcdError | null) => void): void {
    this.#forget.push(credentials.renew(done));
  }

  #start(): void {
    if (this.#isEnded) return;
    const done = (refusal: EtcdError | null): void =>
      refusal === null ? this.#start() : this.#end(refusal);
    const { credentials } = this.#channel.options;
    if (credentials?.ready === false) return this.#renew(credentials, done);
    const how = { deadlineMs: null, hasBackpressure: false, moves: 0 };
    const live = this.#channel.attempt(this.#method, null, how, this);
    if (live === null) {
      this.#forget.push(this.#channel.options.pool.whenReady(done, this.#method));
      return;
    }
    this.#live = live;
    for (const message of this.#unsent.splice(0)) live.send(message);
  }

  #end(error: EtcdError | null): void {
    if (this.#isEnded) return;
    this.#finish();
    this.#handler.onEnd(error);
  }

  #finish(): void {
    this.#isEnded = true;
    this.#live = null;
    this.#unsent.length = 0;
    for (const forget of this.#forget.splice(0)) forget();
  }
}
