import type { Logger } from "../platform/logger.ts";
import type { Membership } from "../state/membership/membership.ts";

interface Peer {
  readonly peerUrls: readonly string[];
  readonly isLearner: boolean;
}

/** Returns a function that logs, in etcd's words, how `membership` changed since its last call. */
export function membershipLog(
  parent: Logger,
  membership: Membership,
  ids: { readonly clusterId: bigint; readonly memberId: bigint },
): () => void {
  const logger = parent.with({
    "cluster-id": ids.clusterId.toString(16),
    "local-member-id": ids.memberId.toString(16),
  });
  let known = peersOf(membership);
  let version = membership.clusterVersion;
  for (const [id, peer] of known) {
    logger.log("info", "recovered/added member from store", peerFields("recovered", id, peer));
  }
  return () => {
    const peers = peersOf(membership);
    for (const [id, peer] of peers) logChange(logger, id, known.get(id), peer);
    for (const [id, peer] of known) {
      if (!peers.has(id)) logger.log("info", "removed member", peerFields("removed", id, peer));
    }
    known = peers;
    const to = membership.clusterVersion;
    if (to === version || to === null) return;
    if (version === null) {
      logger.log("info", "set initial cluster version", { "cluster-version": majorMinor(to) });
    } else {
      logger.log("info", "updated cluster version", {
        from: majorMinor(version),
        to: majorMinor(to),
      });
    }
    version = to;
  };
}

function logChange(logger: Logger, id: string, before: Peer | undefined, peer: Peer): void {
  if (before === undefined) {
    logger.log("info", "added member", {
      "added-peer-id": id,
      "added-peer-peer-urls": peer.peerUrls,
      "added-peer-is-learner": peer.isLearner,
    });
  } else if (before.isLearner && !peer.isLearner) {
    logger.log("info", "promote member", { "promoted-member-id": id });
  } else if (!before.isLearner && peer.isLearner) {
    logger.log("info", "demoted member", { "demoted-member-id": id });
  } else if (before.peerUrls.join() !== peer.peerUrls.join()) {
    logger.log("info", "updated member", peerFields("updated", id, peer));
  }
}

function peersOf(membership: Membership): Map<string, Peer> {
  return new Map(membership.list().map((member) => [member.id.toString(16), { ...member }]));
}

function peerFields(event: string, id: string, peer: Peer) {
  return {
    [`${event}-remote-peer-id`]: id,
    [`${event}-remote-peer-urls`]: peer.peerUrls,
    [`${event}-remote-peer-is-learner`]: peer.isLearner,
  };
}

function majorMinor(version: string): string {
  return version.split(".", 2).join(".");
}
