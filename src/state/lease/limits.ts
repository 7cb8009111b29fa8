/** etcd's maximum TTL, which still fits into 64 bits as nanoseconds. */
export const TTL_MAX_S = 9_000_000_000;

const MS_PER_S = 1000;
/** The minimum TTL, in half election timeouts. */
const MIN_TTL_HALF_ELECTIONS = 3;

/**
 * The minimum TTL in seconds, rounded up: 1.5 election timeouts, so that a lease survives a leader
 * election.
 */
export function ttlMinSeconds(electionTimeoutMs: number, heartbeatMs: number): number {
  const electionTicks = Math.floor(electionTimeoutMs / heartbeatMs);
  const ticks = Math.floor((MIN_TTL_HALF_ELECTIONS * electionTicks) / 2);
  return Math.ceil((ticks * heartbeatMs) / MS_PER_S);
}

/**
 * The minimum TTL at the default election timeout. No member promises a client more than
 * `max(COMMON_TTL_MIN_S, the TTL in the log)`. Every new leader gives a lease at least that much.
 */
export const COMMON_TTL_MIN_S = 2;

/**
 * The longest time for which a replaced leader may still renew leases, and the shortest time by
 * which a new leader extends them. It equals the default election timeout. It is a constant because
 * members do not know each other's timeouts.
 *
 * Invariant: confirmationValidMs(a) <= promotionExtensionMs(b), for any timeouts a and b.
 */
const LEADER_OVERLAP_MS = 1000;

/** For how long a leader renews leases after it began a read round that a quorum has confirmed. */
export function confirmationValidMs(electionTimeoutMs: number): number {
  return Math.min(electionTimeoutMs, LEADER_OVERLAP_MS);
}

/**
 * The time that a new leader adds to each lease. The old leader may renew leases for
 * `confirmationValidMs` after its last confirmed read round began. The new leader was elected after
 * that round began, even in an early election, so the extension covers all those renewals.
 */
export function promotionExtensionMs(electionTimeoutMs: number): number {
  return Math.max(electionTimeoutMs, LEADER_OVERLAP_MS);
}
