// Request rates per client address and per user. See docs/guides/tuning.md#rate-limits.

import { hostOf } from "../base/address.ts";
import type { Clock } from "../platform/clock.ts";
import type { Counter, Metrics } from "../platform/metrics.ts";
import type { Call, Interceptor } from "./call.ts";
import type { WireError } from "./errors.ts";
import { Code } from "./rpc.ts";

/** Buckets in one generation, about 3 MiB. It exceeds the number of client connections. */
export const BUCKETS_MAX = 32_768;
/** An empty bucket refills in this time. */
const SECOND_MS = 1000;
/** Keeps floating-point rounding from refusing the last request of a burst, in tokens. */
const TOLERANCE = 0.01;
/** Without these, calls that keep a bucket low would keep a new watcher waiting for ever. */
const RESERVED_CREATIONS_PER_SECOND = 1;

/**
 * A token bucket for each key, which holds one second's requests. A full bucket needs no entry, so
 * entries are kept in two generations of a second each, and the older one is discarded whole.
 * With too many keys that happens early, which refills idle buckets and never refuses a new key.
 */
export class TokenBuckets {
  readonly #perSecond: number;
  /** When each bucket is full again. The unit of time is the interval between two tokens. */
  #current = new Map<string, number>();
  #previous = new Map<string, number>();
  #generationStartMs = 0;

  constructor(perSecond: number) {
    this.#perSecond = perSecond;
  }

  /** The number of entries. */
  get size(): number {
    return this.#current.size + this.#previous.size;
  }

  /** True if the bucket has a token above its lower half. Takes none. */
  hasSpare(key: string, nowMs: number): boolean {
    const now = (nowMs / SECOND_MS) * this.#perSecond;
    const fullAt = Math.max(now, this.#current.get(key) ?? this.#previous.get(key) ?? now);
    return fullAt - now + 1 <= Math.ceil(this.#perSecond / 2) + TOLERANCE;
  }

  /** Takes a token, or returns false. `nowMs` is monotonic. */
  take(key: string, nowMs: number): boolean {
    if (nowMs - this.#generationStartMs >= SECOND_MS || this.#current.size >= BUCKETS_MAX) {
      this.#previous = this.#current;
      this.#current = new Map();
      this.#generationStartMs = nowMs;
    }
    const now = (nowMs / SECOND_MS) * this.#perSecond;
    const fullAt = Math.max(now, this.#current.get(key) ?? this.#previous.get(key) ?? now);
    const hasToken = fullAt - now + 1 <= this.#perSecond + TOLERANCE;
    this.#current.set(key, hasToken ? fullAt + 1 : fullAt);
    return hasToken;
  }
}

/** Requests per second; 0 is unlimited. */
export interface RateLimits {
  readonly rateLimitPerAddress: number;
  readonly rateLimitPerUser: number;
}

interface Limit {
  readonly kind: "address" | "user";
  readonly perSecond: number;
  readonly buckets: TokenBuckets;
  /** The creations of watchers that pass although `buckets` has no spare token. */
  readonly reserved: TokenBuckets;
  readonly refusals: Counter;
}

/** Refuses calls above the configured rates with ResourceExhausted, and delays watch creations. */
export class RateLimiter implements Interceptor {
  readonly #clock: Clock;
  readonly #byAddress: Limit;
  readonly #byUser: Limit;

  constructor(limits: RateLimits, { clock, metrics }: { clock: Clock; metrics: Metrics }) {
    const refusals = metrics.counters({
      name: "skein_rate_limited_requests_total",
      help: "Requests that a rate limit refused.",
      labels: ["limit"],
    });
    const limit = (kind: Limit["kind"], perSecond: number): Limit => ({
      kind,
      perSecond,
      buckets: new TokenBuckets(perSecond),
      reserved: new TokenBuckets(RESERVED_CREATIONS_PER_SECOND),
      refusals: refusals.with(kind),
    });
    this.#clock = clock;
    this.#byAddress = limit("address", limits.rateLimitPerAddress);
    this.#byUser = limit("user", limits.rateLimitPerUser);
  }

  /** The address is checked before authentication, so that it also limits guessing. */
  received(call: Call): WireError | null {
    return this.#take(this.#byAddress, call);
  }

  admit(call: Call): WireError | null {
    return this.#take(this.#byUser, call);
  }

  /** A creation waits and asks again, so it leaves half of each bucket to the other calls. */
  admitWatch(call: Call): WireError | null {
    const nowMs = this.#clock.monotonicMs();
    const limits = [this.#byAddress, this.#byUser];
    for (const limit of limits) {
      const key = keyOf(limit, call);
      if (key === null || limit.buckets.hasSpare(key, nowMs)) continue;
      if (limit.reserved.hasSpare(key, nowMs)) continue;
      limit.refusals.add(1);
      return errorOf(limit, key, call);
    }
    for (const limit of limits) {
      const key = keyOf(limit, call);
      if (key === null) continue;
      if (!limit.buckets.hasSpare(key, nowMs)) limit.reserved.take(key, nowMs);
      limit.buckets.take(key, nowMs);
    }
    return null;
  }

  #take(limit: Limit, call: Call): WireError | null {
    const key = keyOf(limit, call);
    if (key === null || limit.buckets.take(key, this.#clock.monotonicMs())) return null;
    limit.refusals.add(1);
    return errorOf(limit, key, call);
  }
}

/** The bucket of a call; null if the limit does not apply to it. */
function keyOf(limit: Limit, call: Call): string | null {
  if (!applies(limit, call)) return null;
  return limit.kind === "address" ? hostOf(call.caller.address) : call.caller.user;
}

function errorOf({ kind, perSecond }: Limit, key: string, { method }: Call): WireError {
  const cause = `${kind} ${key} exceeds ${perSecond} requests per second`;
  const message = `skein: ${cause}; retry with backoff, or raise --rate-limit-per-${kind}`;
  // After any other code, clients give all watchers of the stream up.
  const isWatch = method.path === "etcdserverpb.Watch/Watch";
  return { code: isWatch ? Code.unavailable : Code.resourceExhausted, message };
}

/** An in-process call is part of a call that was counted. Refusing it could leave a lock held. */
function applies({ perSecond }: Limit, { method, frontEnd }: Call): boolean {
  return perSecond > 0 && method.lane !== "liveness" && frontEnd!.isInProcess !== true;
}
