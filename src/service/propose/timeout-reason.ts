import type { RequestError } from "../../state/kv/errors.ts";
import type { Membership } from "../../state/membership/membership.ts";
import type { ClusterControl } from "../cluster/cluster-control.ts";
import type { ClusterConsensus } from "../consensus.ts";

/** What a member knows about its cluster. */
export interface Surroundings {
  readonly memberId: bigint;
  readonly membership: Membership;
  readonly consensus: ClusterConsensus;
  readonly control: Pick<ClusterControl, "activeSinceMs">;
}

/**
 * Returns etcd's error for a timed-out proposal that may still be applied. Clients repeat a write
 * after none of these errors. `startedMs` is when it was proposed, monotonic.
 */
export function timeoutReason(
  { memberId, membership, consensus, control }: Surroundings,
  startedMs: number,
): RequestError {
  const { leader } = consensus.status();
  if (leader === 0n) return "timeout";
  const wasConnected = (id: bigint): boolean =>
    id === memberId || (control.activeSinceMs(id) ?? Number.POSITIVE_INFINITY) <= startedMs;
  if (leader !== memberId) return wasConnected(leader) ? "timeout" : "connectionLost";
  const members = membership.list();
  const connected = members.filter(({ id }) => wasConnected(id));
  return connected.length > members.length / 2 ? "timeout" : "connectionLost";
}
