import { oneOf } from "../arguments.ts";
import { EtcdError, GrpcCode, ignoreLeaseNotFound } from "../errors.ts";
import { TOKEN_REFRESHED } from "../transport/duplex-call.ts";
import type { KeepAlives } from "./keep-alives.ts";

import type { ClientPlatform, TimerHandle } from "../platform.ts";

const MS_PER_S = 1000;
/** etcd's error message for an unknown lease. */
export const LEASE_NOT_FOUND = "etcdserver: requested lease not found";
/** A lease is renewed after a third of its TTL, as in etcd's client. */
const RENEWALS_PER_TTL = 3;
/** Pause between two attempts that fail at once, ms (as in etcd's client). */
const RETRY_MS = 500;
/**
 * The first renewal attempt times out after a sixth of the TTL, which leaves time to try another
 * member. The timeout doubles with each attempt, to allow for slow members.
 */
const FIRST_ATTEMPTS_PER_TTL = 6;
/** Minimum timeout of an attempt, in ms. Even a short lease's renewal may wait for a disk. */
const ATTEMPT_MIN_MS = 500;

interface LeaseRevoker {
  revoke(id: bigint): Promise<unknown>;
}

/** A lease whose `ttl`, in seconds, began no earlier than `grantedMs`, in monotonic ms. */
export interface Granted {
  readonly id: bigint;
  readonly ttl: number;
  readonly grantedMs: number;
  /** The seconds that the server's TTL has beyond `ttl`. */
  readonly grace: number;
}

/** When the first renewal of a lease is due, in monotonic ms. */
export function renewalDueMs({ grantedMs, ttl }: Granted): number {
  return grantedMs + (ttl * MS_PER_S) / RENEWALS_PER_TTL;
}

/** A lease that is kept alive in the background; `Lease.keep` makes one. */
export class KeptLease implements AsyncDisposable {
  readonly id: bigint;
  /** The granted TTL in seconds, without the grace period. */
  readonly ttl: number;
  readonly #grace: number;
  readonly #lease: LeaseRevoker;
  readonly #keepAlives: KeepAlives;
  readonly #platform: ClientPlatform;
  readonly #onEnd = (reason: EtcdError): void => this.#lose(reason);
  readonly #released = new AbortController();
  readonly #listeners: ((reason: EtcdError) => void)[] = [];
  /**
   * The lease counts as lost at this time: the TTL from when the last successful renewal was sent.
   * It cannot expire until the grace period after that has passed.
   */
  #safeUntilMs: number;
  #timer: TimerHandle = 0;
  /** Attempts since the last renewal. */
  #failures = 0;
  #isOver = false;
  #lost: EtcdError | null = null;

  constructor(
    lease: LeaseRevoker,
    keepAlives: KeepAlives,
    platform: ClientPlatform,
    granted: Granted,
  ) {
    this.id = granted.id;
    this.ttl = granted.ttl;
    this.#grace = granted.grace;
    this.#lease = lease;
    this.#keepAlives = keepAlives;
    this.#platform = platform;
    this.#safeUntilMs = granted.grantedMs + granted.ttl * MS_PER_S;
    this.#schedule(renewalDueMs(granted));
    keepAlives.join(this.id, this.#onEnd);
  }

  /**
   * Why the lease must not be relied on any more, which is `Canceled` once the client is closed.
   * Null while it is known to be alive, and after `release`.
   */
  get lost(): EtcdError | null {
    // The process may have been suspended, and its timers with it.
    if (this.#platform.monotonicMs() >= this.#safeUntilMs) this.#expire();
    return this.#lost;
  }

  /** Aborts as soon as `release` or `revoke` gives up a lease that was not lost. */
  get released(): AbortSignal {
    return this.#released.signal;
  }

  /**
   * Calls `listener` once. `lost` means that the server no longer has the lease, or that no renewal
   * succeeded within the TTL. `closed` means that the client was closed, which ends the renewals.
   * If that has already happened, `listener` is called immediately. An exception in a listener
   * becomes an uncaught exception.
   */
  on(event: "lost" | "closed", listener: (reason: EtcdError) => void): this {
    const wantsClose = oneOf({ lost: false, closed: true }, event, "event");
    const tell = (reason: EtcdError): void => {
      const isClose = reason.code === "Canceled";
      if (isClose === wantsClose) listener(reason);
    };
    const { lost } = this;
    if (lost === null) this.#listeners.push(tell);
    else tell(lost);
    return this;
  }

  /** Attempts a renewal now, so that `lost` shows whether the lease was revoked. Never rejects. */
  async refresh(): Promise<void> {
    if (!this.#isOver) await this.#renew();
  }

  /** Stops renewing the lease. It expires after its TTL and is not reported as lost. */
  release(): void {
    this.#isOver = true;
    this.#platform.cancelTimer(this.#timer);
    this.#keepAlives.leave(this.id, this.#onEnd);
    if (this.#lost === null) this.#released.abort();
  }

  /** Revokes the lease, which deletes its keys. */
  async revoke(): Promise<void> {
    this.release();
    await this.#lease.revoke(this.id);
  }

  /** Revokes the lease, unless it was already released or lost. */
  async [Symbol.asyncDispose](): Promise<void> {
    if (!this.#isOver) await this.revoke().catch(ignoreLeaseNotFound);
  }

  toJSON(): { readonly id: string; readonly ttl: number } {
    return { id: String(this.id), ttl: this.ttl };
  }

  /** Schedules the next attempt for `atMs`, but no later than the lease's expiry. */
  #schedule(atMs: number): void {
    const dueMs = Math.min(atMs, this.#safeUntilMs);
    const waitMs = Math.max(0, dueMs - this.#platform.monotonicMs());
    this.#platform.cancelTimer(this.#timer);
    this.#timer = this.#platform.startTimer(waitMs, () => void this.#renew());
  }

  async #renew(hasNewToken = false): Promise<void> {
    const sentMs = this.#platform.monotonicMs();
    const leftMs = this.#safeUntilMs - sentMs;
    if (leftMs <= 0) return this.#expire();
    try {
      const timeoutMs = Math.min(leftMs, this.#attemptMs());
      // A member that is only slow still renews the lease, perhaps before the next attempt does.
      const late = {
        waitMs: leftMs - timeoutMs,
        onAnswer: (ttl: number) => this.#extend(sentMs, ttl - this.#grace),
      };
      const ttl = await this.#keepAlives.renew(this.id, timeoutMs, late);
      if (ttl <= 0) throw new EtcdError(GrpcCode.notFound, LEASE_NOT_FOUND);
      this.#failures = 0;
      const ownTtl = ttl - this.#grace;
      this.#extend(sentMs, ownTtl);
      if (!this.#isOver) this.#schedule(sentMs + (ownTtl * MS_PER_S) / RENEWALS_PER_TTL);
    } catch (error) {
      if (this.#isOver) return;
      // Each change of a user or a role outdates a JWT, so a new one must be used at once.
      const isRefreshed = error instanceof EtcdError && error.message === TOKEN_REFRESHED;
      if (isRefreshed && !hasNewToken) return this.#renew(true);
      this.#failures += 1;
      // Any other error may be transient.
      if (error instanceof EtcdError && error.code === "LeaseNotFound") this.#lose(error);
      else this.#schedule(sentMs + RETRY_MS);
    }
  }

  /** Answers can arrive out of order, on different streams. */
  #extend(sentMs: number, ttl: number): void {
    this.#safeUntilMs = Math.max(this.#safeUntilMs, sentMs + ttl * MS_PER_S);
  }

  #attemptMs(): number {
    const firstMs = (this.ttl * MS_PER_S) / FIRST_ATTEMPTS_PER_TTL;
    return Math.max(ATTEMPT_MIN_MS, firstMs * 2 ** this.#failures);
  }

  #expire(): void {
    this.#lose(new EtcdError(GrpcCode.deadlineExceeded, "lease was not renewed in time"));
  }

  #lose(reason: EtcdError): void {
    if (this.#isOver) return;
    this.#lost = reason;
    this.release();
    for (const listener of this.#listeners.splice(0)) {
      // Deferred separately, so that a listener that throws does not block the others.
      this.#platform.defer(() => listener(reason));
    }
  }
}
