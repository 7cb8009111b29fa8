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
