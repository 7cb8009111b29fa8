import {
  decodeLeaseKeepAliveResponse,
  encodeLeaseKeepAliveRequestToBytes,
} from "../../proto/gen/etcdserverpb.ts";
import { EtcdError, GrpcCode } from "../errors.ts";
import type { ClientPlatform, TimerHandle } from "../platform.ts";
import { closedError, deadlineExceeded } from "../transport/channel.ts";
import type { DuplexCall, DuplexHandler } from "../transport/duplex-call.ts";
import { METHODS } from "../transport/method.ts";
import type { Rpc } from "../transport/rpc.ts";

/** Maximum in-flight renewals per stream, because members limit how many they queue. */
const IN_FLIGHT_MAX = 1000;

/** Errors that concern the whole stream; all others concern a single lease. */
const STREAM_ERRORS: readonly number[] = [
  GrpcCode.unavailable,
  GrpcCode.canceled,
  GrpcCode.internal,
];

type OnEnd = (reason: EtcdError) => void;

/** One in-flight renewal. */
interface Renewal {
  readonly id: bigint;
  timer: TimerHandle;
  /** The stream that carries the request. */
  stream: RenewalStream | null;
  /** Null once the renewal has settled. */
  settle: { resolve(ttl: number): void; reject(error: EtcdError): void } | null;
}

/** How long a renewal that has timed out still waits for its answer, and who gets that. */
export interface LateAnswer {
  readonly waitMs: number;
  /** Gets what `renew` would have resolved with. */
  readonly onAnswer: (ttl: number) => void;
}

/** Multiplexes a client's lease renewals on one stream. */
export class KeepAlives {
  /**
   * How often a renewal was answered after its stream had failed. Behind a proxy that keeps the
   * connection open, only this shows that the store was away.
   */
  recoveries = 0;
  /** The leases that recipes have given up, and whose revocation is still under way. */
  readonly abandoned = new Set<bigint>();
  #isInterrupted = false;
  readonly #rpc: Rpc;
  readonly #platform: ClientPlatform;
  /** By lease id: what to call when the client is closed, or revokes the lease. */
  readonly #kept = new Map<bigint, readonly OnEnd[]>();
  #stream: RenewalStream | null = null;
  #forget: (() => void) | null = null;

  constructor(rpc: Rpc, platform: ClientPlatform) {
    this.#rpc = rpc;
    this.#platform = platform;
  }

  /** Registers a kept lease. Until `leave`, a close or a revocation calls `onEnd`. */
  join(id: bigint, onEnd: OnEnd): void {
    this.#kept.set(id, [...(this.#kept.get(id) ?? []), onEnd]);
    this.#forget ??= this.#rpc.onClose(() => {
      for (const each of [...this.#kept.keys()]) this.end(each, closedError());
    });
  }

  /** Reports the lease as lost, if this client keeps it. */
  end(id: bigint, reason: EtcdError): void {
    for (const onEnd of this.#kept.get(id) ?? []) onEnd(reason);
  }

  /** Unregisters a kept lease. The stream closes when none is left. */
  leave(id: bigint, onEnd: OnEnd): void {
    const others = this.#kept.get(id)?.filter((each) => each !== onEnd) ?? [];
    if (others.length > 0) return void this.#kept.set(id, others);
    if (!this.#kept.delete(id) || this.#kept.size > 0) return;
    this.#forget?.();
    this.#forget = null;
    this.#drain();
  }

  /**
   * Renews a lease. Resolves with its TTL in seconds, or 0 if the lease does not exist. Rejects
   * with EtcdError on timeout; later renewals then use a new stream.
   */
  renew(id: bigint, timeoutMs: number, late: LateAnswer): Promise<number> {
    return new Promise((answer, reject) => {
      const resolve = (ttl: number): void => {
        if (this.#isInterrupted) this.recoveries += 1;
        this.#isInterrupted = false;
        answer(ttl);
      };
      const renewal: Renewal = { id, timer: 0, stream: null, settle: { resolve, reject } };
      renewal.timer = this.#platform.startTimer(timeoutMs, () => {
        this.#isInterrupted = true;
        if (this.#stream === renewal.stream) this.#drain();
        reject(deadlineExceeded());
        renewal.settle = { resolve: late.onAnswer, reject };
        renewal.timer = this.#platform.startTimer(late.waitMs, () =>
          renewal.stream?.giveUp(renewal),
        );
      });
      this.#send(renewal);
    });
  }

  #send(renewal: Renewal): void {
    this.#isInterrupted ||= this.#stream?.isEnded === true;
    if (this.#stream?.isFull !== false) {
      this.#drain();
      const resend = (unanswered: Renewal): void => this.#send(unanswered);
      this.#stream = new RenewalStream(this.#rpc, this.#platform, resend);
    }
    renewal.stream = this.#stream;
    this.#stream.send(renewal);
  }

  #drain(): void {
    const stream = this.#stream;
    this.#stream = null;
    stream?.drain();
  }
}

/** One LeaseKeepAlive call. A member answers in order, but etcd's proxy only within each lease. */
class RenewalStream implements DuplexHandler {
  readonly #platform: ClientPlatform;
  readonly #call: DuplexCall;
  readonly #resend: (renewal: Renewal) => void;
  /** From the oldest request to the newest. */
  readonly #inFlight = new Set<Renewal>();
  /** Number of renewals in `#inFlight` that have not settled. */
  #waiting = 0;
  #isDraining = false;
  isEnded = false;

  /** `resend` receives the renewals that were queued behind a refused one. */
  constructor(rpc: Rpc, platform: ClientPlatform, resend: (renewal: Renewal) => void) {
    this.#platform = platform;
    this.#resend = resend;
    this.#call = rpc.duplex(METHODS.leaseKeepAlives, this);
  }

  /** True when no further renewal should be sent on it. */
  get isFull(): boolean {
    return this.isEnded || this.#inFlight.size >= IN_FLIGHT_MAX;
  }

  send(renewal: Renewal): void {
    this.#inFlight.add(renewal);
    this.#waiting += 1;
    this.#call.send(encodeLeaseKeepAliveRequestToBytes({ id: renewal.id }));
  }

  /** Closes the stream once all in-flight renewals have settled. */
  drain(): void {
    this.#isDraining = true;
    this.#endIfDone();
  }

  /** Stops waiting for the answer to a renewal. */
  giveUp(renewal: Renewal): void {
    this.#settle(renewal);
    this.#endIfDone();
  }

  onMessage(message: Uint8Array): void {
    const { id, ttl } = decodeLeaseKeepAliveResponse(message, 0, message.length);
    for (const renewal of this.#inFlight) {
      if (renewal.id !== id) continue;
      this.#inFlight.delete(renewal);
      this.#settle(renewal)?.resolve(ttl);
      return this.#endIfDone();
    }
  }

  onEnd(error: EtcdError | null): void {
    this.isEnded = true;
    const reason = error ?? new EtcdError(GrpcCode.unavailable, "the keep-alive stream ended");
    const isStreamError = STREAM_ERRORS.includes(reason.grpcCode);
    // The server handles requests in order, so the oldest one caused the error.
    let isOldest = true;
    for (const next of this.#inFlight) {
      this.#inFlight.delete(next);
      if (isStreamError || isOldest) this.#settle(next)?.reject(reason);
      else if (next.settle !== null) this.#resend(next);
      isOldest = false;
    }
  }

  #settle(renewal: Renewal): Renewal["settle"] {
    const { settle } = renewal;
    if (settle === null) return null;
    renewal.settle = null;
    this.#platform.cancelTimer(renewal.timer);
    this.#waiting -= 1;
    return settle;
  }

  #endIfDone(): void {
    if (!this.#isDraining || this.#waiting > 0 || this.isEnded) return;
    this.isEnded = true;
    this.#call.abandon();
  }
}
