import { checkLimitOptions, checkCallOptions } from "./options.ts";
import { traceCall } from "../diagnostics.ts";
import type { Bytes } from "../types.ts";
import type { CallOptions, Channel } from "./channel.ts";
import { DuplexCall } from "./duplex-call.ts";
import type { DuplexHandler } from "./duplex-call.ts";
import type { Method } from "./method.ts";
import { StreamCall } from "./stream-call.ts";
import { UnaryCall } from "./unary-call.ts";

/** Calls with encoded messages. */
export class Rpc {
  #channel: Channel;

  constructor(channel: Channel) {
    this.#channel = channel;
  }

  get isClosed(): boolean {
    return this.#channel.closed;
  }

  /** True if the client has the option `readReplicas`. */
  get hasReplicas(): boolean {
    return this.#channel.options.pool.hasReplicas;
  }

  /** One request, one reply. Rejects with an EtcdError that names `key`. */
  unary(
    method: Method,
    request: Uint8Array,
    options: CallOptions,
    key?: Bytes,
  ): Promise<Uint8Array> {
    const origin = new Error();
    return new Promise((resolve, reject) => {
      checkCallOptions(options, method.options);
      const onReply = this.#channel.options.rewindCheck?.observe(method, resolve) ?? resolve;
      const spec = { method, request, options, key, origin };
      const { tracer } = this.#channel.options.platform;
      if (tracer?.hasSubscribers !== true) new UnaryCall(this.#channel, spec, onReply, reject);
      else traceCall(tracer, spec, (each) => new UnaryCall(this.#channel, each, onReply, reject));
    });
  }

  /** One request, many replies. The iterator throws EtcdError. */
  stream(method: Method, request: Uint8Array, options: CallOptions, key?: Bytes): StreamCall {
    checkLimitOptions(options, { ...method.options, traceparent: "string", tracestate: "string" });
    const spec = { method, request, options, key, origin: new Error() };
    const { tracer } = this.#channel.options.platform;
    if (tracer?.hasSubscribers !== true) return new StreamCall(this.#channel, spec);
    return traceCall(tracer, spec, (each) => new StreamCall(this.#channel, each));
  }

  /** Starts a bidirectional call. */
  duplex(method: Method, handler: DuplexHandler): DuplexCall {
    return new DuplexCall(this.#channel, method, handler);
  }

  /** True if a call that failed with `error` may succeed after `renewToken`. */
  canRecover(error: unknown): boolean {
    return this.#channel.options.credentials?.canRecover(error) === true;
  }

  /**
   * Refreshes the token, if the client has a password. Rejects with EtcdError if the login fails,
   * or with the reason of `signal` if that aborts first.
   */
  renewToken(signal?: AbortSignal): Promise<void> {
    const { credentials } = this.#channel.options;
    if (credentials === null) return Promise.resolve();
    return new Promise((resolve, reject) => {
      let forget = (): void => {};
      const stop = (): void => {
        forget();
        reject(signal?.reason);
      };
      signal?.addEventListener("abort", stop, { once: true });
      forget = credentials.renew((reason) => {
        signal?.removeEventListener("abort", stop);
        if (reason === null) resolve();
        else reject(reason);
      });
      if (signal?.aborted === true) stop();
    });
  }

  /**
   * Calls back when the client closes, or asynchronously if it is already closed. Returns a
   * function that cancels the callback.
   */
  onClose(callback: () => void): () => void {
    if (this.#channel.closed) {
      const { platform } = this.#channel.options;
      const timer = platform.startTimer(0, callback);
      return () => platform.cancelTimer(timer);
    }
    return this.#channel.track(callback);
  }
}
