import type { Platform } from "../../platform/platform.ts";
import { isRelatedCluster } from "../../storage/restore/restored-ids.ts";
import { tryUrls } from "../bootstrap/try-urls.ts";

/** Time for an election at the default timeout, in case the leader has only just stopped. */
const ANSWER_MS_MIN = 3000;
/** A connection, a request and a read round can each take almost a whole election timeout. */
const ANSWER_ELECTION_TIMEOUTS = 3;

/** How long a member that is part of a quorum may need to confirm that, in ms. */
export function quorumAnswerMs(electionTimeoutMs: number): number {
  return Math.max(ANSWER_MS_MIN, ANSWER_ELECTION_TIMEOUTS * electionTimeoutMs);
}

/**
 * Asks the member at the peer URLs `urls` whether it is part of a quorum of cluster `clusterId`.
 * `done` gets true only if that is confirmed. The route is etcd's, which has it since 3.5. Both
 * servers answer it after a linearizable read, and it needs no login.
 */
export function confirmQuorum(
  platform: Pick<Platform, "clock" | "network">,
  urls: readonly string[],
  { clusterId, timeoutMs }: { readonly clusterId: bigint; readonly timeoutMs: number },
  done: (isConfirmed: boolean) => void,
): void {
  const path = "/downgrade/enabled";
  tryUrls(
    platform,
    { urls, method: "GET", path, timeoutMs, responseBytesMax: "false".length },
    ({ status, fields }) =>
      status === 200 && isRelatedCluster(fields.get("x-etcd-cluster-id"), clusterId) ? true : null,
    (isConfirmed) => done(isConfirmed === true),
  );
}
