// A member whose files say that it has never run asks its peers whether that is true. If it has
// run, it has forgotten votes and acknowledgements on which the peers rely.

import { clusterId, memberId } from "../../state/membership/identity.ts";
import type { ClusterMember } from "../../state/membership/membership.ts";
import type { Platform } from "../../platform/platform.ts";
import type { InitialMember, MemberConfig } from "../../replica/config.ts";
import { replacesVoter } from "../../replica/repair/replacement-id.ts";
import { MissingDataError, majorityRecovery, type StartError } from "../../replica/start-error.ts";
import { isRelatedCluster } from "../../storage/restore/restored-ids.ts";
import type { Joining } from "../../replica/bootstrap/joining.ts";
import { tryUrls } from "../../replica/bootstrap/try-urls.ts";
import { readCluster, type ReportedCluster } from "../../replica/bootstrap/member-list.ts";

/** etcd's timeout. It is short because etcd members that bootstrap together do not respond yet. */
const RESPONSE_TIMEOUT_MS = 1000;
/** The pause before the peers are asked again, while one of them belongs to another cluster. */
const ASK_AGAIN_MS = 1000;
/** A peer of another cluster counts as gone after this much silence. A restart is shorter. */
const GONE_AFTER_MS = 15_000;

type PeerPlatform = Pick<Platform, "clock" | "network">;
type Done = (error: StartError | null) => void;

/**
 * For `--initial-cluster-state new`. `done` gets null if the member may bootstrap. It waits while a
 * peer of `--initial-cluster` belongs to another cluster, which may have the only copy of the data.
 */
export function checkFirstStart(
  platform: PeerPlatform & Pick<Platform, "crypto" | "logger">,
  config: MemberConfig,
  done: Done,
): void {
  const { name, initialCluster, initialClusterToken } = config;
  const own = initialCluster.find((each) => each.name === name);
  if (own === undefined) return done(null);
  const idOf = ({ peerUrls }: typeof own): bigint =>
    memberId(platform.crypto, peerUrls, initialClusterToken);
  const id = idOf(own);
  const ids = { memberId: id, clusterId: clusterId(platform.crypto, initialCluster.map(idOf)) };
  // A member that was added after the bootstrap has another id than its flags give.
  const isOwn = (member: ClusterMember): boolean =>
    member.peerUrls.some((url) => own.peerUrls.includes(url));
  // A new token changes all ids. It asks for a new cluster in the old one's place, as in etcd.
  const hasSameToken = ({ members }: ReportedCluster): boolean =>
    initialCluster.some((each) => members.some((member) => member.id === idOf(each)));
  const remembers = (cluster: ReportedCluster): boolean =>
    remembersFirstMember(cluster, ids) ||
    (hasSameToken(cluster) && cluster.members.filter(isOwn).some(hasRun));
  const others = initialCluster.filter((each) => each !== own);
  const hasFormed = (cluster: ReportedCluster): boolean =>
    cluster.clusterId === ids.clusterId && cluster.members.some(hasRun);
  /** The peers of other clusters, each with the time of its last answer. */
  const foreign = new Map<InitialMember, number>();
  const onAnswers = (answers: ReadonlyMap<InitialMember, ReportedCluster>): void => {
    if ([...answers.values()].some(remembers)) return done(alreadyBootstrapped(id));
    if ([...answers.values()].some(hasFormed)) return done(null);
    const nowMs = platform.clock.monotonicMs();
    for (const [peer, cluster] of answers) {
      if (cluster.clusterId === ids.clusterId) {
        foreign.delete(peer);
        continue;
      }
      if (!foreign.has(peer)) logOtherCluster(platform, config, peer, cluster);
      foreign.set(peer, nowMs);
    }
    if ([...foreign.values()].every((heardMs) => nowMs - heardMs >= GONE_AFTER_MS))
      return done(null);
    platform.clock.startTimer(ASK_AGAIN_MS, () => fetchClusters(platform, others, onAnswers));
  };
  fetchClusters(platform, others, onAnswers);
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
      `${majorityRecovery(config)}, and then add this member with skeinctl member add. To form ` +
      "an empty cluster instead, stop that peer, or give all new members the same " +
      "--initial-cluster without it.",
  });
}

/** For `--initial-cluster-state existing`. `done` gets null if the member may take its id. */
export function checkFirstJoin(platform: PeerPlatform, joining: Joining, done: Done): void {
  const { memberId: id } = joining;
  const remembers = ({ members }: Pick<Joining, "members">): boolean =>
    members.some((member) => member.id === id && hasRun(member));
  if (remembers(joining)) return done(alreadyBootstrapped(id));
  const others = joining.members.filter((member) => member.id !== id);
  askAll(platform, others, remembers, (isKnown) => done(isKnown ? alreadyBootstrapped(id) : null));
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

/** Asks every peer, because the first to answer may have lost its data too. */
export function askAll(
  platform: PeerPlatform,
  peers: readonly { readonly peerUrls: readonly string[] }[],
  remembers: (cluster: ReportedCluster) => boolean,
  done: (isKnown: boolean) => void,
): void {
  fetchClusters(platform, peers, (answers) => done([...answers.values()].some(remembers)));
}

/** Asks all peers for their clusters. `done` gets the answers, without the silent peers. */
function fetchClusters<Peer extends { readonly peerUrls: readonly string[] }>(
  platform: PeerPlatform,
  peers: readonly Peer[],
  done: (answers: ReadonlyMap<Peer, ReportedCluster>) => void,
): void {
  const answers = new Map<Peer, ReportedCluster>();
  const request = { method: "GET", path: "/members", timeoutMs: RESPONSE_TIMEOUT_MS } as const;
  let pending = peers.length;
  if (pending === 0) done(answers);
  for (const peer of peers) {
    tryUrls(platform, { ...request, urls: peer.peerUrls }, readCluster, (cluster) => {
      if (cluster !== null) answers.set(peer, cluster);
      pending -= 1;
      if (pending === 0) done(answers);
    });
  }
}

function alreadyBootstrapped(id: bigint): StartError {
  return new MissingDataError(`member ${id.toString(16)} has already been bootstrapped`);
}
