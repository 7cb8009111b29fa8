import { HISTORY_FIELD } from "../../consensus/transport/identity.ts";
import { callerOf, FORKED } from "../../consensus/transport/raft-routes.ts";
import type { Transport } from "../../consensus/transport/transport.ts";
import { errorReply } from "../../wire/http1/reply.ts";
import type { Exchange, Serve } from "../../wire/http1/server.ts";

/**
 * Stands before all routes of the peer port, and refuses a member that presents another history.
 * Returns null if the request may pass. A request that moves data must carry `historyFields`.
 */
export function refuseFork(exchange: Exchange, transport: Transport): ReturnType<Serve> | null {
  const { target, headers } = exchange.request;
  const history = headers.get(HISTORY_FIELD) ?? "";
  // Raft's routes call `admits` themselves, because etcd's refusals ("removed") must come first.
  if (history === "" || target.startsWith("/raft")) return null;
  if (headers.get("x-etcd-cluster-id") !== transport.identity.clusterId.toString(16)) return null;
  if (transport.admits(callerOf(exchange.request) ?? 0n, history)) return null;
  // Not 412, which the sender of a promotion takes for the leader's decision.
  exchange.reply(errorReply(409, FORKED));
  return { onBody: () => {}, onEnd: () => {} };
}
