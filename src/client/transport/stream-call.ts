import { backoffMs, canceled, closedError, statusError } from "./channel.ts";
import type { CallOptions, CallSpec, Channel, Credentials } from "./channel.ts";
import { GrpcCode, withContext } from "../errors.ts";
import type { EtcdError } from "../errors.ts";
import type { CallConnection, CallHandler, CallStatus, LiveCall } from "./live-call.ts";
import { type Method, nameOf } from "./method.ts";
import { preferringVoters, shouldAskVoter } from "./read-replicas.ts";
import type { TimerHandle } from "../platform.ts";

/** How long a loop over buffered messages may keep timers and sockets waiting. */
const SLICE_MS = 10;
const NO_REQUEST = new Uint8Array(0);

interface Reader {
  resolve(next: IteratorResult<Uint8Array>): void;
  reject(error: EtcdError): void;
}

/**
 * A server-streaming call as an async iterator, with backpressure. It is retried after
 * `Unavailable` only before the first message. Leaving the loop cancels the call.
 */
export class StreamCall implements CallHandler, AsyncIterableIterator<Uint8Array> {
  /** See `CallHandler`. The caller replaces it if a move could do harm. */
  agreesToMove = (): boolean => true;
  /** See `CallHandler`. */
  isResumable = false;
  /** True if the last attempt went to a read replica. */
  isAtReplica = false;
  /** The connection of the last attempt. */
  connection: CallConnection | null = null;
  #channel: Channel;
  #method: Method;
  #request: Uint8Array;
  #deadlineMs: number | null = null;
  #timer: TimerHandle = 0;
  #backoffTimer: TimerHandle = 0;
  #live: LiveCall | null = null;
  #queue: Uint8Array[] = [];
  /** Pending `next` calls, oldest first. */
  readonly #readers: Reader[] = [];
  /** Set from a read of a buffered message until the event loop's next turn. */
  #turn: { readonly sinceMs: number; readonly done: Promise<void> } | null = null;
  readonly #signal: AbortSignal | undefined;
  #ended = false;
  #error: EtcdError | null = null;
  #received = false;
  #attempts = 0;
  #moves = 0;
  #key: CallSpec["key"];
  #origin: Error;
  readonly #onDone: CallSpec["onDone"];
  readonly #trace: Pick<CallOptions, "traceparent" | "tracestate">;
  #endpoint: string | undefined;
  /** Ends a call without a time limit when no endpoint can be reached. */
  #giveUp: ((error: EtcdError) => void) | null = null;
  #forget: (() => void)[] = [];

  constructor(channel: Channel, { method, request, options, key, origin, onDone }: CallSpec) {
    this.#channel = channel;
    this.#method = method;
    this.#request = request;
    this.#key = key;
    this.#origin = origin;
    this.#onDone = onDone;
    this.#trace = { traceparent: options.traceparent, tracestate: options.tracestate };
    this.#signal = options.signal;
    const refusal = channel.refusal(request, options.signal);
    if (refusal !== null) {
      this.#end(refusal);
      return;
    }
    this.#forget.push(channel.track(() => this.#stop(closedError())));
    this.#arm(options);
    this.#try();
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  next(): Promise<IteratorResult<Uint8Array>> {
    const turn = this.#queue.length > 0 || this.#turn !== null ? this.#overdueTurn() : null;
    return turn === null ? this.#take() : turn.then(() => this.#take());
  }

  /**
   * The event loop's next turn, if the caller must wait for it. A loop over buffered messages runs
   * in microtasks, which would keep leases from being renewed.
   */
  #overdueTurn(): Promise<void> | null {
    const { platform } = this.#channel.options;
    const nowMs = platform.monotonicMs();
    this.#turn ??= {
      sinceMs: nowMs,
      done: new Promise((resolve) =>
        platform.defer(() => {
          this.#turn = null;
          resolve();
        }),
      ),
    };
    return nowMs - this.#turn.sinceMs >= SLICE_MS ? this.#turn.done : null;
  }

  #take(): Promise<IteratorResult<Uint8Array>> {
    // The signal may be that of a lost lock, so no buffered message comes before a cancellation.
    const ending = this.#queue.length > 0 ? this.#channel.refusal(NO_REQUEST, this.#signal) : null;
    if (ending !== null) {
      this.#queue.length = 0;
      this.#error = withContext(ending, { call: nameOf(this.#method), key: this.#key });
    }
    const message = this.#queue.shift();
    if (message !== undefined) {
      if (this.#queue.length === 0) this.#live?.release();
      return Promise.resolve({ done: false, value: message });
    }
    if (this.#ended) {
      const error = this.#error;
      this.#error = null;
      if (error !== null) return Promise.reject(error);
      return Promise.resolve({ done: true, value: undefined });
    }
    return new Promise((resolve, reject) => {
      this.#readers.push({ resolve, reject });
    });
  }

  return(): Promise<IteratorResult<Uint8Array>> {
    this.#stop(null);
    this.#queue.length = 0;
    return Promise.resolve({ done: true, value: undefined });
  }

  /**
   * Sends one more request, for methods that take several. It is lost while there is no connection.
   */
  send(message: Uint8Array): void {
    this.#live?.send(message);
  }

  /**
   * Sets how long the current attempt may keep its member busy. During that time, a slow answer
   * does not make `Watchdog` move the call to another member.
   */
  expectDelay(delayMs: number): void {
    if (this.#live !== null) this.#live.expectedDelayMs = delayMs;
  }

  onMessage(message: Uint8Array): void {
    if (this.#ended) return;
    this.#received = true;
    // A watch can resume on another member. Half a snapshot or range cannot.
    if (this.#live !== null && this.#method.isOpen !== true) this.#live.movable = null;
    const reader = this.#readers.shift();
    if (reader === undefined) this.#queue.push(message);
    else reader.resolve({ done: false, value: message });
  }

  wantsMore(): boolean {
    return this.#queue.length === 0;
  }

  onEnd(status: CallStatus): void {
    this.#moves = this.#live?.moves ?? 0;
    this.#live = null;
    if (this.#ended) return;
    if (status.code === GrpcCode.ok) return this.#end(null);
    const error = statusError(status.code, status.message);
    const { credentials, retriesMax, pool } = this.#channel.options;
    const renew = credentials?.canRecover(error) === true;
    const leavesReplica = this.isAtReplica && shouldAskVoter(this.#method, error);
    if (leavesReplica) this.#method = preferringVoters(this.#method);
    const wrongMember =
      leavesReplica || (error.code === "NotSupportedForLearner" && pool.sizeFor(this.#method) > 1);
    const again =
      renew || wrongMember || status.unprocessed || status.code === GrpcCode.unavailable;
    if (this.#received || !again || ++this.#attempts >= retriesMax) return this.#end(error);
    if (renew) return this.#renew(credentials);
    this.#channel.options.onRetry?.({ method: this.#method.path, attempt: this.#attempts, error });
    const { platform } = this.#channel.options;
    this.#backoffTimer = platform.startTimer(backoffMs(platform), () => this.#try());
  }

  #arm(options: CallOptions): void {
    const { platform, timeoutMs: defaultMs } = this.#channel.options;
    const timeoutMs = options.timeoutMs ?? defaultMs;
    if (timeoutMs === undefined) this.#giveUp = (error) => this.#stop(error);
    else if (timeoutMs !== Infinity) {
      this.#deadlineMs = platform.monotonicMs() + timeoutMs;
      this.#timer = platform.startTimer(timeoutMs, () =>
        this.#stop(this.#channel.timeoutError(this.#method, timeoutMs, this.#live, "")),
      );
    }
    const signal = options.signal;
    if (signal === undefined) return;
    const abort = (): void => this.#stop(canceled());
    signal.addEventListener("abort", abort, { once: true });
    this.#forget.push(() => signal.removeEventListener("abort", abort));
  }

  #renew(credentials: Credentials): void {
    const done = (reason: EtcdError | null): void =>
      reason === null ? this.#try() : this.#stop(reason);
    this.#forget.push(this.#channel.whenLoggedIn(credentials, done, this.#giveUp));
  }

  #try(): void {
    if (this.#ended) return;
    const { credentials } = this.#channel.options;
    if (credentials?.ready === false) return this.#renew(credentials);
    const canRetry = this.#attempts + 1 < this.#channel.options.retriesMax;
    const moves = canRetry || this.#method.isOpen === true ? this.#moves : null;
    const { traceparent, tracestate } = this.#trace;
    const how = {
      deadlineMs: this.#deadlineMs,
      hasBackpressure: true,
      moves,
      traceparent,
      tracestate,
    };
    this.#live = this.#channel.attempt(this.#method, this.#request, how, this);
    this.connection = this.#live?.connection ?? null;
    this.isAtReplica = this.#live?.isAtReplica === true;
    if (this.#live !== null) this.#endpoint = this.#live.endpoint;
    else {
      const done = (refusal: EtcdError | null): void =>
        refusal === null ? this.#try() : this.#stop(refusal);
      this.#forget.push(this.#channel.whenReady(this.#method, done, this.#giveUp));
    }
  }

  #stop(error: EtcdError | null): void {
    if (this.#ended) return;
    const live = this.#live;
    this.#live = null;
    this.#end(error);
    live?.abandon();
  }

  #end(reason: EtcdError | null): void {
    this.#ended = true;
    const { platform } = this.#channel.options;
    if (this.#timer !== 0) platform.cancelTimer(this.#timer);
    if (this.#backoffTimer !== 0) platform.cancelTimer(this.#backoffTimer);
    for (const forget of this.#forget) forget();
    this.#forget.length = 0;
    // One caller gets the error, the others the end of the iteration.
    if (reason === null) this.#onDone?.(null);
    else {
      const error = withContext(reason, {
        call: nameOf(this.#method),
        key: this.#key,
        endpoint: this.#endpoint,
        origin: this.#origin,
      });
      this.#onDone?.(error);
      const reader = this.#readers.shift();
      if (reader === undefined) this.#error = error;
      else reader.reject(error);
    }
    for (const { resolve } of this.#readers.splice(0)) resolve({ done: true, value: undefined });
  }
}
