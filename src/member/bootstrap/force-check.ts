// A forced member stops the members that it leaves behind. So the flag is refused while they have a
// quorum, as when it was forgotten in a manifest, or is given on the wrong machine
// (docs/design/split-brain.md).

import { addressOf, isHostName, isLoopback, isUnspecified } from "../../base/address.ts";
import type { MemberUrl } from "../../base/address.ts";
import { isRelatedCluster } from "../../storage/restore/restored-ids.ts";
import { sendRequest } from "../../consensus/transport/http-client.ts";
import type { PeerPort } from "../../edge/peer/peer-port.ts";
import type { Platform } from "../../platform/platform.ts";
import type { FormerCluster } from "../../replica/bootstrap/forced-cluster.ts";
import { RequestScope } from "../../replica/bootstrap/request-scope.ts";
import type { MemberConfig } from "../../replica/config.ts";
import type { Routine, Steps } from "../../replica/repair/routine.ts";
import type { HeadField } from "../../wire/http1/head.ts";
import { movedUrls } from "../moved-urls.ts";
import { type CallingMember, listenForMembers } from "./callers.ts";
import { findQuorum, type Testimony } from "./witnesses.ts";

/** How long this process waits for its own request, which may need DNS and a TLS handshake. */
const OWN_REQUEST_MS = 1000;

interface ForceCheckContext {
  readonly platform: Platform;
  readonly config: MemberConfig;
  readonly routine: Routine;
  readonly peerPort: Pick<PeerPort, "attach" | "detach">;
}

/**
 * The other members of `former` object to a force if they have a quorum, and would reach this
 * process. It takes five seconds at most, with the default election timeout.
 */
export function* hearFormerMembers(
  context: ForceCheckContext,
  former: FormerCluster,
): Steps<Testimony> {
  const { memberId } = former;
  const callers = yield* callersUnlessCopy(context, former);
  // Nobody reaches a copy that runs elsewhere, so it stops nobody.
  if (callers === null) return { kind: "silence", memberId, witnesses: [] };
  // The callers may have joined after this member's log ends.
  const others = [...former.members, ...callers].filter(({ id }) => id !== memberId);
  const peers = others.map(({ peerUrls }) => peerUrls);
  const live = yield* findQuorum(context, peers, former.clusterId);
  if (live === null) return { kind: "silence", memberId, witnesses: [] };
  return { kind: "objection", memberId, witnesses: [live] };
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
