import { HISTORY_FIELD, readVoters } from "../../consensus/transport/identity.ts";
import {
  callerOf,
  dialledIdOf,
  FORKED,
  removedReply,
  type Responder,
} from "../../consensus/transport/raft-routes.ts";
import { isRelatedCluster } from "../../storage/restore/restored-ids.ts";
import type { UnrelatedDial } from "../../storage/restore/restore-source.ts";
import { errorReply } from "../../wire/http1/reply.ts";
import type { Exchange, Serve } from "../../wire/http1/server.ts";

/** See `ForkGuard`. */
export interface HistoryJudge {
  /** Returns the verdict. Only a `compatible` peer may be served. */
  recordHandshake(id: bigint, history: string, voters: readonly bigint[] | null): string;
  recordContact(id: bigint, source: "etcd-dial"): void;
  recordCaller(
    id: bigint,
    peerUrls: string,
    reusesRemovedId: boolean,
    unrelated?: UnrelatedDial,
  ): void;
  reusesRemovedId(id: bigint, history: string, hasOtherClusterId: boolean): boolean;
  isForceRemoved(id: bigint): boolean;
  hasRemoved(id: bigint): boolean;
}

/**
 * Stands before all routes of the peer port, and refuses a member that presents another history.
 * Returns null if the request may pass. A request that moves data must carry `historyFields`.
 */
export function refuseFork(
  exchange: Exchange,
  own: Responder,
  guard: HistoryJudge,
): ReturnType<Serve> | null {
  const { target, headers } = exchange.request;
  const cluster = headers.get("x-etcd-cluster-id");
  const id = callerOf(exchange.request) ?? 0n;
  const isDial = target === `/raft/stream/message/${id.toString(16)}`;
  const peerUrls = headers.get("x-peerurls") ?? "";
  if (!isRelatedCluster(cluster, own.clusterId)) {
    // A restore with another token or list of members has nothing of its source's cluster id.
    const unrelated = { clusterId: cluster ?? "", dialledId: dialledIdOf(exchange.request) };
    if (isDial) guard.recordCaller(id, peerUrls, guard.hasRemoved(id), unrelated);
    return null;
  }
  const history = headers.get(HISTORY_FIELD);
  const hasOtherId = cluster !== own.clusterId.toString(16);
  const reusesRemovedId = guard.reusesRemovedId(id, history ?? "", hasOtherId);
  // etcd presents no history, but it dials the streams only of its cluster's members.
  if (history === undefined && isDial) guard.recordContact(id, "etcd-dial");
  const isCompatible =
    !guard.isForceRemoved(id) &&
    (!history || guard.recordHandshake(id, history, readVoters(headers)) === "compatible");
  if (isDial) guard.recordCaller(id, peerUrls, reusesRemovedId);
  if (reusesRemovedId) return refuse(exchange);
  // A member from before a restore believes a removal only under its own cluster id.
  if (isDial && hasOtherId && guard.hasRemoved(id))
    return refuse(exchange, removedReply({ ...own, clusterId: BigInt(`0x${cluster}`) }));
  // Raft's routes refuse the caller themselves, because etcd's refusals ("removed") come first.
  return isCompatible || target.startsWith("/raft") ? null : refuse(exchange);
}

/** The default is not 412, which the sender of a promotion takes for the leader's decision. */
function refuse(exchange: Exchange, reply = errorReply(409, FORKED)): ReturnType<Serve> {
  exchange.reply(reply);
  return { onBody: () => {}, onEnd: () => {} };
}
