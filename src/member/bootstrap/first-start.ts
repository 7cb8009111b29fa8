// A member whose files say that it has never run asks its peers whether that is true. If it has
// run, it has forgotten votes and acknowledgements on which the peers rely.

import { clusterId, memberId } from "../../state/membership/identity.ts";
import type { ClusterMember } from "../../state/membership/membership.ts";
import type { Platform } from "../../platform/platform.ts";
import type { InitialMember, MemberConfig } from "../../replica/config.ts";
import { markPath } from "../../storage/marks.ts";
import { replacesVoter } from "../../replica/repair/replacement-id.ts";
import { majorityRecovery } from "../../replica/start-error.ts";
import { isRelatedCluster } from "../../storage/restore/restored-ids.ts";
import type { Joining } from "../../replica/bootstrap/joining.ts";
import type { ReportedCluster } from "../../replica/bootstrap/member-list.ts";
import type { Hearing } from "./start-guard.ts";
import { type Answers, hearPeers, type InquiryContext, type PeerUrls } from "./witnesses.ts";

interface FirstStartContext extends InquiryContext {
  readonly platform: Pick<Platform, "crypto" | "logger">;
  readonly config: MemberConfig;
}

/**
 * For `--initial-cluster-state new`, as member `own` of `--initial-cluster`. The member also waits
 * while one of those peers belongs to another cluster, which may have the only copy of the data.
 */
export function firstStartHearing(context: FirstStartContext, own: InitialMember): Hearing {
  const { platform, config } = context;
  const { initialCluster, initialClusterToken } = config;
  const idOf = ({ peerUrls }: InitialMember): bigint =>
    memberId(platform.crypto, peerUrls, initialClusterToken);
  const ids = {
    memberId: idOf(own),
    clusterId: clusterId(platform.crypto, initialCluster.map(idOf)),
  };
  // A member that was added after the bootstrap has another id than its flags give.
  const isOwn = (member: ClusterMember): boolean =>
    member.peerUrls.some((url) => own.peerUrls.includes(url));
  // A new token changes all ids. It asks for a new cluster in the old one's place, as in etcd.
  const hasSameToken = ({ members }: ReportedCluster): boolean =>
    initialCluster.some((each) => members.some((member) => member.id === idOf(each)));
  const objects = (cluster: ReportedCluster): boolean =>
    remembersFirstMember(cluster, ids) ||
    (hasSameToken(cluster) && cluster.members.filter(isOwn).some(hasRun));
  const hasFormed = (cluster: ReportedCluster): boolean =>
    cluster.clusterId === ids.clusterId && cluster.members.some(hasRun);
  const others = initialCluster.filter((each) => each !== own);
  const logged = new Set<InitialMember>();
  const findForeign = (answers: Answers): readonly PeerUrls[] => {
    if ([...answers.values()].some(hasFormed)) return [];
    const foreign: PeerUrls[] = [];
    for (const peer of others) {
      const cluster = answers.get(peer.peerUrls);
      if (cluster === undefined || cluster.clusterId === ids.clusterId) continue;
      if (!logged.has(peer)) logOtherCluster(platform, config, peer, cluster);
      logged.add(peer);
      foreign.push(peer.peerUrls);
    }
    return foreign;
  };
  const peers = others.map(({ peerUrls }) => peerUrls);
  return (earlier) => hearPeers(context, { ...ids, peers, objects, findForeign }, earlier);
}

function logOtherCluster(
  { logger }: Pick<Platform, "logger">,
  config: MemberConfig,
  peer: InitialMember,
  cluster: ReportedCluster,
): void {
  logger.log("warn", "waiting to form a new cluster, because a peer belongs to another cluster", {
    peer: peer.name,
    "peer-urls": peer.peerUrls,
    "peer-cluster-id": cluster.clusterId.toString(16),
    // Bitnami's scripts wait for this field.
    error: "cluster ID mismatch",
    remedy:
      "This member has no data, and that peer may have the only copy. To join its cluster, start " +
      "this member with --rejoin. If that cluster has lost its majority, " +
      `${majorityRecovery(config)}, and then add this member with skeinctl member add, or ` +
      "member provision for a cluster folder. To form an empty cluster instead, give all new " +
      "members the same --initial-cluster without that peer, or stop it for good and delete " +
      `the file ${markPath(config.dataDir, "data-missing")}`,
  });
}

/** For `--initial-cluster-state existing`, with the member list that one peer has sent. */
export function firstJoinHearing(context: InquiryContext, joining: Joining): Hearing {
  const { memberId: id, clusterId: cluster } = joining;
  const objects = ({ members }: Pick<Joining, "members">): boolean =>
    members.some((member) => member.id === id && hasRun(member));
  const others = joining.members.filter((member) => member.id !== id);
  const peers = others.map(({ peerUrls }) => peerUrls);
  return function* (earlier) {
    const inquiry = { memberId: id, clusterId: cluster, peers, objects };
    const heard = yield* hearPeers(context, inquiry, earlier);
    if (heard.kind === "objection" || !objects(joining)) return heard;
    // The sender of the list has not answered again, and may be any of the peers.
    return { kind: "objection", memberId: id, witnesses: [...new Set([...earlier, ...peers])] };
  };
}

/** A member publishes its client URLs at each start. Only a member itself replaces its id. */
function hasRun({ id, clientUrls }: ClusterMember): boolean {
  return clientUrls.length > 0 || replacesVoter(id);
}

/** Whether one of a cluster's first members has run in it, or has been removed from it. */
export function remembersFirstMember(
  cluster: ReportedCluster,
  ids: Omit<Joining, "members">,
): boolean {
  const listed = cluster.members.find(({ id }) => id === ids.memberId);
  if (listed !== undefined) return hasRun(listed);
  const isRelated = isRelatedCluster(cluster.clusterId.toString(16), ids.clusterId);
  return isRelated && cluster.members.some(hasRun);
}
