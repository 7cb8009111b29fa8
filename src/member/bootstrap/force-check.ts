// A forced member stops the members that it leaves behind. So the flag is refused while they have a
// quorum, as when it was forgotten in a manifest, or is given on the wrong machine (ADR 0108).

import type { PeerPort } from "../../edge/peer/peer-port.ts";
import type { FormerCluster } from "../../replica/bootstrap/forced-cluster.ts";
import { RequestScope } from "../../replica/bootstrap/request-scope.ts";
import { tryUrls } from "../../replica/bootstrap/try-urls.ts";
import { confirmQuorum, QUORUM_ANSWER_MS } from "../../replica/peers/live-quorum.ts";
import type { Platform } from "../../platform/platform.ts";
import type { Routine, Steps } from "../../replica/repair/routine.ts";
import { StartError } from "../../replica/start-error.ts";
import type { HeadField } from "../../wire/http1/head.ts";
import { type CallingMember, listenForMembers } from "./callers.ts";

/** How long this process waits for its own request, which may need DNS and a TLS handshake. */
const OWN_REQUEST_MS = 1000;

interface ForceCheckContext {
  readonly platform: Platform;
  readonly routine: Routine;
  readonly peerPort: Pick<PeerPort, "attach" | "detach">;
}

/**
 * Checks whether the member may be forced out of `former`. It takes five seconds at most.
 * @throws StartError if the other members have a quorum, and would reach this process.
 */
export function* checkForce(context: ForceCheckContext, former: FormerCluster): Steps<void> {
  const { memberId, clusterId, members } = former;
  const callers = yield* callersAtOwnUrl(context, former);
  // Nobody reaches a copy that runs elsewhere, so it stops nobody.
  if (callers.length === 0) return;
  // The callers may have joined after this member's log ends.
  const peers = [...members, ...callers].filter(({ id }) => id !== memberId);
  if (peers.length === 0) return;
  const live = yield* context.routine.request<readonly string[] | null>((scoped, done) => {
    let pending = peers.length;
    scoped.clock.startTimer(QUORUM_ANSWER_MS, () => done(null));
    for (const { peerUrls } of peers) {
      confirmQuorum(scoped, peerUrls, clusterId, (isConfirmed) => {
        pending -= 1;
        if (isConfirmed) done(peerUrls);
        else if (pending === 0) done(null);
      });
    }
  });
  if (live === null) return;
  throw new StartError(
    `--force-new-cluster is refused, because the member at ${live.join()} has a quorum`,
    "Nothing was changed. To let this member take part in that cluster, start it without the " +
      "flag. To give that cluster up, and go on with this member's data alone, stop the other " +
      "members first.",
  );
}

/**
 * The members of `former` whose requests arrive at this process, itself included. Flags cannot tell
 * whether it listens at the member's peer URL, because of names, wildcards and port mappings.
 */
function* callersAtOwnUrl(
  { platform, routine, peerPort }: ForceCheckContext,
  { memberId, clusterId, members }: FormerCluster,
): Steps<readonly CallingMember[]> {
  const urls = members.find(({ id }) => id === memberId)?.peerUrls ?? [];
  const fields: HeadField[] = [
    ["X-Server-From", memberId.toString(16)],
    ["X-Etcd-Cluster-ID", clusterId.toString(16)],
    ["X-PeerURLs", urls.join(",")],
  ];
  const scope = new RequestScope(platform);
  const request = { method: "GET", path: "/version", fields, timeoutMs: OWN_REQUEST_MS } as const;
  const ignore = (): null => null;
  for (const url of urls) tryUrls(scope.platform, { ...request, urls: [url] }, ignore, ignore);
  try {
    const callers = yield* listenForMembers(routine, peerPort, OWN_REQUEST_MS);
    return callers.filter((each) => each.clusterId === clusterId.toString(16));
  } finally {
    scope.end();
  }
}
