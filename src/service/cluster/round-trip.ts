import type { ClusterMember } from "../../state/membership/membership.ts";
import type { PeerPoll } from "./peer-poll.ts";

/** etcd serves this route too, but it does not pad its response. */
export const PADDED_PROBE_TARGET = "/raft/probing?padded";
/** More than a jumbo frame, and less than TCP's first congestion window. */
export const PADDING_BYTES = 10_000;
/**
 * The time limit in election timeouts. A request on a new TLS connection takes up to four network
 * round trips, and an election timeout should cover ten.
 */
const LIMIT_TIMEOUTS = 1 / 2;

/**
 * A poll that exchanges full-sized packets with each of `members`, on new connections. `done` gets
 * the ids of the members that have answered.
 */
export function paddedRoundTrips(
  members: readonly ClusterMember[],
  electionTimeoutMs: number,
  done: (reached: ReadonlySet<bigint>) => void,
): PeerPoll {
  const reached = new Set<bigint>();
  return {
    path: PADDED_PROBE_TARGET,
    body: new Uint8Array(PADDING_BYTES),
    members,
    ownId: 0n,
    timeoutMs: LIMIT_TIMEOUTS * electionTimeoutMs,
    onResponse: (at, response) => {
      if (response?.status === 200) reached.add(members[at]!.id);
    },
    done: () => done(reached),
  };
}
