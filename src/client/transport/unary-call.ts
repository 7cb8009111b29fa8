import { backoffMs, canceled, closedError, statusError } from "./channel.ts";
import type { CallOptions, CallSpec, Channel, Credentials } from "./channel.ts";
import { EtcdError, GrpcCode, isRefusal, isUnavailable, withContext } from "../errors.ts";
import type { CallHandler, CallStatus, LiveCall } from "./live-call.ts";
import { type Method, nameOf } from "./method.ts";
import { preferringVoters, shouldAskVoter } from "./read-replicas.ts";
import type { TimerHandle } from "../platform.ts";

/**
 * Time limit of a call that was given none, in ms. A member gives up on a request after 7 s by
 * default, so this leaves time for an election and retries, and only ends calls to a hung cluster.
 */
const TIMEOUT_DEFAULT_MS = 30_000;

/**
 * A unary call with its retries:
 * - An attempt that the server certainly did not process is always retried.
 * - After `Unavailable`, only reads and repeatable writes are retried.
 * - A call with a rejected token had no effect, and is retried with a new token.
 * - A read that a read replica cannot serve is retried at the voters.
 */
export class UnaryCall implements CallHandler {
  #channel: Channel;
  #method: Method;
  #request: Uint8Array;
  #resolve: (reply: Uint8Array) => void;
  #reject: (error: EtcdError) => void;
  #deadlineMs: number | null = null;
  #deadlineTimer: TimerHandle = 0;
  #backoffTimer: TimerHandle = 0;
  #live: LiveCall | null = null;
  #reply: Uint8Array | null = null;
  #attempt = 0;
  #options: CallOptions;
  /** The limit that the caller or the client's options set. */
  #timeoutMs: number | undefined;
  /** The endpoint and error of the last attempt that was retried. */
  #failure = "";
  #key: CallSpec["key"];
  #origin: Error;
  #onDone: CallSpec["onDone"];
  #endpoint: string | undefined;
  #moves = 0;
  /** The attempts that were sent, without those that the server has certainly refused. */
  #attemptsInDoubt = 0;
  #done = false;
  #forget: (() => void)[] = [];

  /** Starts the call; exactly one of `resolve` and `reject` is called, once. */
  constructor(
    channel: Channel,
    what: CallSpec,
    resolve: (reply: Uint8Array) => void,
    reject: (error: EtcdError) => void,
  ) {
    this.#channel = channel;
    this.#method = what.method;
    this.#request = what.request;
    this.#options = what.options;
    this.#key = what.key;
    this.#origin = what.origin;
    this.#onDone = what.onDone;
    this.#resolve = resolve;
    this.#reject = reject;
    const refusal = channel.refusal(what.request, what.options.signal);
    if (refusal !== null) {
      this.#fail(refusal);
      return;
    }
    this.#forget.push(channel.track(() => this.#stop(closedError())));
    this.#arm(what.options);
    if (what.method.changesKeys === true && !channel.options.startingWatches.isEmpty) {
      this.#forget.push(channel.whenWatching(() => this.#try(), this.#giveUp()));
    } else this.#try();
  }

  admits(lengthBytes: number): boolean {
    return this.#options.admitsResponse?.(lengthBytes) ?? true;
  }

  onMessage(message: Uint8Array): void {
    this.#reply ??= message;
  }

  wantsMore(): boolean {
    return true;
  }

  onEnd(status: CallStatus): void {
    const live = this.#live;
    this.#live = null;
    if (this.#done) return;
    if (status.code === GrpcCode.ok) {
      if (this.#reply !== null) this.#succeed(this.#reply);
      else this.#fail(new EtcdError(GrpcCode.internal, "the server answered without a message"));
      return;
    }
    this.#reply = null;
    if (status.code === GrpcCode.deadlineExceeded && this.#deadlineMs !== null) {
      // The server noticed the deadline first.
      const error = this.#timeoutError(this.#timeoutMs!, live);
      if (error.grpcMessage === status.message) return this.#fail(error);
    }
    this.#moves = live?.moves ?? 0;
    this.#failure = `${live?.endpoint}: ${status.message}`;
    this.#failed(
      statusError(status.code, status.message),
      status.unprocessed,
      live?.isAtReplica === true,
    );
  }

  #arm(options: CallOptions): void {
    const { platform, timeoutMs: defaultMs } = this.#channel.options;
    this.#timeoutMs = options.timeoutMs ?? defaultMs;
    const timeoutMs =
      this.#timeoutMs ?? (this.#method.isSlow === true ? Infinity : TIMEOUT_DEFAULT_MS);
    if (timeoutMs !== Infinity) {
      // Only a deadline that the user chose is sent to the server.
      if (this.#timeoutMs !== undefined) this.#deadlineMs = platform.monotonicMs() + timeoutMs;
      this.#deadlineTimer = platform.startTimer(Math.max(0, timeoutMs), () => {
        this.#stop(this.#timeoutError(timeoutMs, this.#live));
      });
    }
    const signal = options.signal;
    if (signal === undefined) return;
    const abort = (): void => this.#stop(canceled());
    signal.addEventListener("abort", abort, { once: true });
    this.#forget.push(() => signal.removeEventListener("abort", abort));
  }

  #timeoutError(timeoutMs: number, live: LiveCall | null): EtcdError {
    return this.#channel.timeoutError(this.#method, timeoutMs, live, this.#failure);
  }

  #try(): void {
    if (this.#done) return;
    const { credentials } = this.#channel.options;
    if (credentials?.ready === false) return this.#renew(credentials);
    const { token, forwardedFor, traceparent, tracestate } = this.#options;
    const moves = this.#attempt + 1 < this.#channel.options.retriesMax ? this.#moves : null;
    const how = {
      deadlineMs: this.#deadlineMs,
      hasBackpressure: false,
      moves,
      isRouted: this.#attempt === 0,
      token,
      forwardedFor,
      traceparent,
      tracestate,
    };
    this.#live = this.#channel.attempt(this.#method, this.#request, how, this);
    if (this.#live !== null) {
      this.#endpoint = this.#live.endpoint;
      this.#attemptsInDoubt++;
    } else {
      const done = (refusal: EtcdError | null): void =>
        refusal === null ? this.#try() : this.#fail(refusal);
      this.#forget.push(this.#channel.whenReady(this.#method, done, this.#giveUp()));
    }
  }

  /** Only a call without a time limit of its own ends early when no endpoint can be reached. */
  #giveUp(): ((error: EtcdError) => void) | null {
    return this.#timeoutMs === undefined ? (error) => this.#fail(error) : null;
  }

  #renew(credentials: Credentials): void {
    const done = (reason: EtcdError | null): void =>
      reason === null ? this.#try() : this.#fail(reason);
    this.#forget.push(this.#channel.whenLoggedIn(credentials, done, this.#giveUp()));
  }

  #failed(error: EtcdError, unprocessed: boolean, isAtReplica: boolean): void {
    this.#attempt++;
    if (unprocessed || isRefusal(error)) this.#attemptsInDoubt--;
    const { credentials, retriesMax, onRetry, pool } = this.#channel.options;
    const canRetry = this.#attempt < retriesMax;
    const leavesReplica = isAtReplica && shouldAskVoter(this.#method, error);
    if (leavesReplica) this.#method = preferringVoters(this.#method);
    if (canRetry && credentials?.canRecover(error) === true) {
      this.#renew(credentials);
      return;
    }
    // Another member may be able to serve it.
    const wrongMember =
      leavesReplica || (error.code === "NotSupportedForLearner" && pool.sizeFor(this.#method) > 1);
    const repeatable = this.#method.policy !== "write" && isUnavailable(error);
    if (!canRetry || !(unprocessed || wrongMember || repeatable)) return this.#fail(error);
    onRetry?.({ method: this.#method.path, attempt: this.#attempt, error });
    this.#pause();
  }

  /** Backs off once per quorum of attempts; the attempts in between start immediately. */
  #pause(): void {
    const { platform, pool } = this.#channel.options;
    const quorum = Math.floor(pool.sizeFor() / 2) + 1;
    const delayMs = this.#attempt % quorum === 0 ? backoffMs(platform) : 0;
    this.#backoffTimer = platform.startTimer(delayMs, () => this.#try());
  }

  #stop(error: EtcdError): void {
    if (this.#done) return;
    const live = this.#live;
    this.#live = null;
    this.#fail(error);
    live?.abandon();
  }

  #succeed(reply: Uint8Array): void {
    this.#finish();
    this.#onDone?.(null);
    this.#resolve(reply);
  }

  #fail(error: EtcdError): void {
    if (this.#done) return;
    this.#finish();
    const described = withContext(error, {
      call: nameOf(this.#method),
      key: this.#key,
      endpoint: this.#endpoint,
      mayHaveApplied: this.#method.policy !== "read" && this.#attemptsInDoubt > 0,
      origin: this.#origin,
    });
    this.#onDone?.(described);
    this.#reject(described);
  }

  #finish(): void {
    this.#done = true;
    const { platform } = this.#channel.options;
    if (this.#deadlineTimer !== 0) platform.cancelTimer(this.#deadlineTimer);
    if (this.#backoffTimer !== 0) platform.cancelTimer(this.#backoffTimer);
    for (const forget of this.#forget) forget();
    this.#forget.length = 0;
  }
}
