// How long to wait before looking or trying again. Choose a policy here instead of a new constant.

import type { Clock } from "../clock.ts";

/** Intervals for polling a condition in this process, by what is awaited. */
export const POLL_MS = {
  /** A sync, a commit or the end of a long entry. Requests may be waiting behind it. */
  disk: 1,
  /** A step of a member's start or repair. */
  step: 5,
  /** A new leader, which takes a few round trips. */
  leader: 10,
} as const;

/** Fixed pauses before the next attempt, by what has failed. */
export const RETRY_MS = {
  /** A request to another member, for which a client waits. The value is etcd's. */
  request: 50,
  /** A connection or an internal request, whose other side is down or busy. One Raft heartbeat. */
  unavailable: 100,
  /** A stream of changes, which costs more to open than a request. */
  stream: 250,
  /** Work for which no client waits. */
  background: 500,
  /** Something that an operator may have to correct, such as a DNS name or a permission. */
  configuration: 1000,
} as const;

/** Pauses that double with each failure. `maxMs` is also the delay after an outage has ended. */
const BACKOFF = {
  /** Memory, which other calls release all the time. */
  memory: { firstMs: 10, maxMs: 500 },
  /** Attempts that cost the cluster nothing. The first pause is about one election. */
  connection: { firstMs: 250, maxMs: 2000 },
  stream: { firstMs: RETRY_MS.stream, maxMs: 5000 },
  /** Each attempt may transfer the whole database. */
  snapshot: { firstMs: 250, maxMs: 60_000 },
  background: { firstMs: RETRY_MS.background, maxMs: 8000 },
  configuration: { firstMs: RETRY_MS.configuration, maxMs: 30_000 },
  /**
   * How long refused connections are ignored after they have caused a needless election. The first
   * pause is long enough for the usual leases of dead clients to expire.
   */
  earlyElection: { firstMs: 60_000, maxMs: 3_600_000 },
  /** The discovery service. The values are etcd's. */
  discovery: { firstMs: 1000, maxMs: 256_000 },
} as const;

/** The first pause of `policy`, doubled `failures` times, up to the policy's limit. */
export function backoffMs(policy: keyof typeof BACKOFF, failures: number): number {
  const { firstMs, maxMs } = BACKOFF[policy];
  return Math.min(firstMs * 2 ** failures, maxMs);
}

/** Calls `done` once, when `condition` holds. If it already holds, that is before returning. */
export function pollUntil(
  clock: Clock,
  intervalMs: number,
  condition: () => boolean,
  done: () => void,
): void {
  const poll = (): void => (condition() ? done() : void clock.startTimer(intervalMs, poll));
  poll();
}
