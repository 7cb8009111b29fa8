// The flags of a cluster's first member often name no other member. But the other members keep
// dialling its peer URL, and each of their requests says who they are.

import { readVoters } from "../../consensus/transport/identity.ts";
import { callerOf, dialledIdOf } from "../../consensus/transport/raft-routes.ts";
import { type PeerPort, UNAVAILABLE } from "../../edge/peer/peer-port.ts";
import type { Routine, Steps } from "../../replica/repair/routine.ts";
import { readPeerUrls } from "../../state/membership/peer-urls.ts";
import type { UnrelatedDial } from "../../storage/restore/restore-source.ts";
import { isRelatedCluster } from "../../storage/restore/restored-ids.ts";

/** Skein and etcd dial a lost peer ten times a second, so all that run are heard in this time. */
const ROUND_MS = 500;
/** After a power loss of this machine, the other members take over 5 s to notice and dial again. */
export const CALLERS_WAIT_MS = 10_000;
/** More callers than this are not needed to find a cluster. */
const CALLERS_MAX = 16;

/** A member that has tried to connect to this member. */
export interface CallingMember {
  readonly id: bigint;
  /** Hexadecimal. */
  readonly clusterId: string;
  readonly peerUrls: readonly string[];
  /** The voters of its cluster. Null for an etcd member. */
  readonly voters: readonly bigint[] | null;
}

/** A caller counts if it dials this member, belongs to this cluster, or passes `isSource`. */
interface WantedCallers {
  readonly memberId: bigint;
  readonly clusterId?: bigint;
  readonly isSource?: (dial: CallingMember & UnrelatedDial) => boolean;
}

/**
 * Listens on the peer port, which no replica may be using, and refuses all requests. Returns the
 * callers after half a second. If there are none, it goes on listening for up to `patienceMs`.
 * Without `own`, every caller counts.
 */
export function* listenForMembers(
  routine: Routine,
  peerPort: Pick<PeerPort, "attach" | "detach">,
  patienceMs: number,
  own?: WantedCallers,
): Steps<readonly CallingMember[]> {
  const callers = new Map<bigint, CallingMember>();
  peerPort.attach((exchange, connection) => {
    const { headers } = exchange.request;
    const id = callerOf(exchange.request);
    const clusterId = headers.get("x-etcd-cluster-id") ?? "";
    const peerUrls = readPeerUrls((headers.get("x-peerurls") ?? "").split(","));
    if (id === null || peerUrls === null) return UNAVAILABLE(exchange, connection);
    const caller = { id, clusterId, peerUrls, voters: readVoters(headers) };
    const dialledId = dialledIdOf(exchange.request);
    const isWanted =
      own === undefined ||
      dialledId === own.memberId ||
      (own.clusterId !== undefined && isRelatedCluster(clusterId, own.clusterId)) ||
      own.isSource?.({ ...caller, dialledId }) === true;
    if (isWanted && callers.size < CALLERS_MAX) callers.set(id, caller);
    return UNAVAILABLE(exchange, connection);
  });
  try {
    for (let waitedMs = 0; callers.size === 0 && waitedMs <= patienceMs; waitedMs += ROUND_MS) {
      yield* routine.sleep(ROUND_MS);
    }
  } finally {
    peerPort.detach();
  }
  return [...callers.values()];
}
