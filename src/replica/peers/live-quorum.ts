import type { Platform } from "../../platform/platform.ts";
import { tryUrls } from "../bootstrap/try-urls.ts";

/** Time for an election at the default timeout, in case the leader has only just stopped. */
export const QUORUM_ANSWER_MS = 3000;

/**
 * Asks the member at the peer URLs `urls` whether it is part of a quorum of cluster `clusterId`.
 * `done` gets true only if that is confirmed. The route is etcd's, which has it since 3.5. Both
 * servers answer it after a linearizable read, and it needs no login.
 */
export function confirmQuorum(
  platform: Pick<Platform, "clock" | "network">,
  urls: readonly string[],
  clusterId: bigint,
  done: (isConfirmed: boolean) => void,
): void {
  const path = "/downgrade/enabled";
  tryUrls(
    platform,
    { urls, method: "GET", path, timeoutMs: QUORUM_ANSWER_MS, responseBytesMax: "false".length },
    ({ status, fields }) =>
      status === 200 && fields.get("x-etcd-cluster-id") === clusterId.toString(16) ? true : null,
    (isConfirmed) => done(isConfirmed === true),
  );
}
