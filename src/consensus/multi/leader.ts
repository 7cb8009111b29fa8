// The decisions that the leader of a group makes at each tick, besides Raft's own.

import { encodeConfChangeV2 } from "../../raft/conf-change-codec.ts";
import { VoteResult } from "../../raft/quorum/vote-result.ts";
import type { RawNode } from "../../raft/raw-node.ts";
import { type Progress, ProgressState } from "../../raft/tracker/progress.ts";
import { NONE } from "../../raft/types.ts";
import { type Membership, nextChange } from "./membership.ts";

/** Whether the node of a replica was heard from within an election timeout. */
export type IsUp = (replicaId: bigint) => boolean;

/**
 * Takes the next step of a move. A replica has caught up if it has `recentCommit`, the commit
 * index of the previous tick: under load it may never have the current one.
 */
export function continueMove(
  node: RawNode,
  membership: Membership,
  isUp: IsUp,
  recentCommit: number,
): void {
  const { tracker, log, pendingConfIndex, transferee } = node.core;
  if (pendingConfIndex > log.applied || transferee !== NONE) return;
  const isCaughtUp = (id: bigint): boolean => {
    const { state, match } = tracker.progress(id)!;
    return isUp(id) && state === ProgressState.replicate && match >= recentCommit;
  };
  const { voters } = membership.conf;
  if (voters.includes(node.id)) {
    const change = nextChange(membership, isCaughtUp);
    if (change !== null) node.proposeConfChange(encodeConfChangeV2(change));
    return;
  }
  // This replica is leaving. A transfer avoids an election timeout without a leader.
  const successor = voters.find(isCaughtUp);
  if (successor !== undefined) node.transferLeader(successor);
}

/** True if the leader has nothing to do: a quorum is up, and all that are up have everything. */
export function isQuiet(node: RawNode, isUp: IsUp): boolean {
  const { tracker, log, transferee } = node.core;
  const last = log.lastIndex();
  if (log.committed !== last || transferee !== NONE || node.hasReady()) return false;
  const hasAll = ({ state, match }: Progress): boolean =>
    state === ProgressState.replicate && match === last;
  return (
    tracker.peers.every((peer) => hasAll(peer) || !isUp(peer.id)) &&
    tracker.config.voters.voteResult({ get: isUp }) === VoteResult.won
  );
}

/** The index up to which no follower that is up needs entries from the log. */
export function replicatedIndex(node: RawNode, isUp: IsUp): number {
  const { tracker, log } = node.core;
  let index = Infinity;
  for (const { id, state, match, next } of tracker.peers) {
    const has = state === ProgressState.replicate ? match : next - 1;
    // One that is further behind needs a snapshot anyway.
    if (isUp(id) && has >= log.firstIndex() - 1) index = Math.min(index, has);
  }
  return index;
}
