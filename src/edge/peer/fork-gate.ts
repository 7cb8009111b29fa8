import { HISTORY_FIELD, readVoters } from "../../consensus/transport/identity.ts";
import {
  callerOf,
  FORKED,
  removedReply,
  type Responder,
} from "../../consensus/transport/raft-routes.ts";
import { isRelatedCluster } from "../../storage/restore/restored-ids.ts";
import { errorReply } from "../../wire/http1/reply.ts";
import type { Exchange, Serve } from "../../wire/http1/server.ts";

/** See `ForkGuard`. */
export interface HistoryJudge {
  hear(id: bigint, history: string, voters: readonly bigint[] | null): boolean;
  dialledBy(id: bigint): void;
  isNamesake(id: bigint, history: string, hasOtherClusterId: boolean): boolean;
  noteCaller(id: bigint, peerUrls: string, isNamesake: boolean): void;
  hasLeftBehind(id: bigint): boolean;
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
    // A restore with another list of members keeps this member's id, but not the cluster's.
    const dialsUs = isDial && headers.get("x-raft-to") === own.memberId.toString(16);
    if (dialsUs) guard.noteCaller(id, peerUrls, guard.hasRemoved(id));
    return null;
  }
  const history = headers.get(HISTORY_FIELD);
  const hasOtherId = cluster !== own.clusterId.toString(16);
  const isNamesake = guard.isNamesake(id, history ?? "", hasOtherId);
  // etcd presents no history, but it dials the streams only of its cluster's members.
  if (history === undefined && isDial) guard.dialledBy(id);
  const fits =
    !guard.hasLeftBehind(id) && (!history || guard.hear(id, history, readVoters(headers)));
  if (isDial) guard.noteCaller(id, peerUrls, isNamesake);
  if (isNamesake) return refuse(exchange);
  if (isDial && hasOtherId && guard.hasRemoved(id)) return tellRemoved(exchange, own, cluster!);
  // Raft's routes refuse the caller themselves, because etcd's refusals ("removed") come first.
  return fits || target.startsWith("/raft") ? null : refuse(exchange);
}

/** For a member from before a restore, which believes a removal only under its own cluster id. */
function tellRemoved(exchange: Exchange, own: Responder, cluster: string): ReturnType<Serve> {
  exchange.reply(removedReply({ ...own, clusterId: BigInt(`0x${cluster}`) }));
  return { onBody: () => {}, onEnd: () => {} };
}

function refuse(exchange: Exchange): ReturnType<Serve> {
  // Not 412, which the sender of a promotion takes for the leader's decision.
  exchange.reply(errorReply(409, FORKED));
  return { onBody: () => {}, onEnd: () => {} };
}
