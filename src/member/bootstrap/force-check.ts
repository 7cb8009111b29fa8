// A forced member stops the members that it leaves behind. So the flag is refused while they have a
// quorum, as when it was forgotten in a manifest, or is given on the wrong machine
// (docs/design/split-brain.md).
// It also acts only once: a start with the flag leaves the mark `forced` until a start without it.

import { addressOf, isHostName, isLoopback, isUnspecified } from "../../base/address.ts";
import type { MemberUrl } from "../../base/address.ts";
import { isRelatedCluster } from "../../storage/restore/restored-ids.ts";
import { sendRequest } from "../../consensus/transport/http-client.ts";
import type { PeerPort } from "../../edge/peer/peer-port.ts";
import type { Platform } from "../../platform/platform.ts";
import type { FormerCluster } from "../../replica/bootstrap/forced-cluster.ts";
import { RequestScope } from "../../replica/bootstrap/request-scope.ts";
import type { MemberConfig } from "../../replica/config.ts";
import { confirmQuorum, quorumAnswerMs } from "../../replica/peers/live-quorum.ts";
import { Marks } from "../../replica/repair/marks.ts";
import type { Routine, Steps } from "../../replica/repair/routine.ts";
import { StartError } from "../../replica/start-error.ts";
import type { HeadField } from "../../wire/http1/head.ts";
import { movedUrls } from "../moved-urls.ts";
import { type CallingMember, listenForMembers } from "./callers.ts";

/** How long this process waits for its own request, which may need DNS and a TLS handshake. */
const OWN_REQUEST_MS = 1000;
/** The text of the mark `force-refused` from the second refusal on. */
const REPEATED = "repeated";

interface ForceCheckContext {
  readonly platform: Platform;
  readonly config: MemberConfig;
  readonly routine: Routine;
  readonly peerPort: Pick<PeerPort, "attach" | "detach">;
}

/**
 * Checks whether the member may be forced out of `former`. It takes five seconds at most,
 * with the default election timeout.
 * @throws StartError if the flag has acted before, or if the other members have a quorum and would
 * reach this process; DiskError.
 */
export function* checkForce(context: ForceCheckContext, former: FormerCluster): Steps<void> {
  const marks = new Marks(context.platform.disk, context.config.dataDir);
  // A supervisor repeats a refused start until the others lack a quorum for a moment. The force
  // would then drop all that they have written since the first refusal.
  if (marks.has("force-refused") && marks.read("force-refused") === REPEATED) {
    throw refusal("the other members had a quorum at earlier starts", marks);
  }
  // Even a single other voter may have been forced since, and have writes that this member lacks.
  const hasOtherVoters = former.members.some(
    ({ id, isLearner }) => id !== former.memberId && !isLearner,
  );
  if (marks.has("forced") && hasOtherVoters) {
    throw new StartError(
      "--force-new-cluster is refused, because this member has already started with it, and its " +
        "cluster now has other voters",
      "The member's data is as it was. Remove the flag, and start it again. To force a new " +
        "cluster once more, and give up the writes that this member lacks, stop the other " +
        `members and delete the file ${marks.pathOf("forced")}`,
    );
  }
  const callers = yield* callersUnlessCopy(context, former);
  // Nobody reaches a copy that runs elsewhere, so it stops nobody.
  if (callers === null) return;
  // The callers may have joined after this member's log ends.
  const peers = [...former.members, ...callers].filter(({ id }) => id !== former.memberId);
  const live = yield* findQuorum(context, peers, former.clusterId);
  if (live === null) return;
  const isRepeated = marks.has("force-refused");
  marks.set("force-refused", isRepeated ? REPEATED : "");
  throw refusal(`the member at ${live.join()} has a quorum`, isRepeated ? marks : null);
}

function refusal(reason: string, marks: Marks | null): StartError {
  const lifting = marks === null ? "" : `, and delete the file ${marks.pathOf("force-refused")}`;
  return new StartError(
    `--force-new-cluster is refused, because ${reason}`,
    "The member's data is as it was. To let it take part in that cluster, start it without the " +
      `flag. If this is a copy, give it an --initial-advertise-peer-urls of its own${lifting}. ` +
      "To give up that cluster and the writes that this member lacks, stop the other members " +
      `first${lifting}`,
  );
}

/** The peer URLs of one of `peers` that confirms a quorum in time, or null. */
function* findQuorum(
  { routine, config }: ForceCheckContext,
  peers: readonly { readonly peerUrls: readonly string[] }[],
  clusterId: bigint,
): Steps<readonly string[] | null> {
  if (peers.length === 0) return null;
  const timeoutMs = quorumAnswerMs(config.electionTimeoutMs);
  return yield* routine.request<readonly string[] | null>((scoped, done) => {
    let pending = peers.length;
    scoped.clock.startTimer(timeoutMs, () => done(null));
    for (const { peerUrls } of peers) {
      confirmQuorum(scoped, peerUrls, { clusterId, timeoutMs }, (isConfirmed) => {
        pending -= 1;
        if (isConfirmed) done(peerUrls);
        else if (pending === 0) done(null);
      });
    }
  });
}

/**
 * The members of `former` whose requests arrive at this process, itself included. Null if the
 * process does not listen at the member's peer URL. Flags alone cannot tell that, because of names,
 * wildcards and port mappings. They decide only if a request to that URL arrives nowhere.
 */
function* callersUnlessCopy(
  { platform, config, routine, peerPort }: ForceCheckContext,
  { memberId, clusterId, members }: FormerCluster,
): Steps<readonly CallingMember[] | null> {
  const own = members.find(({ id }) => id === memberId);
  const urls = own?.peerUrls ?? [];
  const fields: HeadField[] = [
    ["X-Server-From", memberId.toString(16)],
    ["X-Etcd-Cluster-ID", clusterId.toString(16)],
    ["X-PeerURLs", urls.join(",")],
  ];
  const scope = new RequestScope(platform);
  const request = { method: "GET", path: "/version", fields, timeoutMs: OWN_REQUEST_MS } as const;
  let runsElsewhere = false;
  for (const url of urls) {
    // This process refuses the request, and so does a proxy without a server behind it.
    sendRequest(scope.platform, { ...request, url }, (answer) => {
      runsElsewhere ||= answer?.status === 200;
    });
  }
  try {
    const heard = yield* listenForMembers(routine, peerPort, OWN_REQUEST_MS);
    const callers = heard.filter((each) => isRelatedCluster(each.clusterId, clusterId));
    if (callers.length > 0) return callers;
  } finally {
    scope.end();
  }
  if (runsElsewhere || movedUrls(own, config) !== null) return null;
  // The name of a pod may lead to it only some seconds after its start.
  return urls.some((url) => config.listenPeerUrls.some((each) => mayServe(each, url))) ? [] : null;
}

/** Whether a listener can be the one that `url` names, without a port mapping. */
export function mayServe(listener: MemberUrl, url: string): boolean {
  const address = addressOf(url);
  if (address?.kind !== "tcp" || listener.address.kind !== "tcp") return false;
  if (address.port !== listener.address.port) return false;
  if (isUnspecified(listener) || address.host === listener.address.host) return true;
  // Any name can lead to any address, but a name of another machine does not lead to loopback.
  return isHostName(address.host) && !isLoopback(listener);
}
