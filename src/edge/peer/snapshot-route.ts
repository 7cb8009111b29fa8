import type { RepairHelper } from "../../service/maintenance/hash-messages.ts";
import type { PendingReads } from "../../service/reads.ts";
import type { Exchange } from "../../wire/http1/server.ts";
import { errorReply, methodNotAllowed } from "../../wire/http1/reply.ts";

/**
 * Serves the request of a damaged member for a Raft snapshot. The response carries no data: the
 * snapshot goes to the peer URL that the membership has for that member, whoever asked.
 */
export function serveSnapshotRequest(
  { request, reply }: Exchange,
  helper: RepairHelper,
  reads: Pick<PendingReads<"cluster">, "scope" | "add">,
): void {
  const from = request.headers.get("x-server-from") ?? "";
  if (request.method !== "POST") return reply(methodNotAllowed("POST"));
  if (request.headers.get("x-etcd-cluster-id") !== helper.reporter().clusterId.toString(16)) {
    return reply(errorReply(412, "cluster ID mismatch"));
  }
  if (!/^[0-9a-f]{1,16}$/u.test(from)) return reply(errorReply(400, "invalid from"));
  // The read index makes sure that the snapshot has every entry that the member had applied.
  reads.add(
    () => {
      if (helper.sendSnapshot(BigInt(`0x${from}`))) reply({ status: 204, headers: [], body: "" });
      else reply(errorReply(409, "the requester is no member, or is still connected"));
    },
    () => reply(errorReply(503, "this member has no leader")),
  );
}
