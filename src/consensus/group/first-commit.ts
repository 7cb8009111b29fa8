import type { RawNode } from "../../raft/raw-node.ts";
import { ProgressState } from "../../raft/tracker/progress.ts";
import { StateType } from "../../raft/types.ts";

/**
 * Tells the followers that have not answered a new leader yet about its first commit. Raft would
 * wait for their answers. But a follower holds back its proposals until it has applied that entry
 * (ADR 0080), so a distant follower's clients would wait for one more round trip.
 */
export function announceFirstCommit(node: RawNode): void {
  const { state, tracker } = node.core;
  if (state !== StateType.leader) return;
  for (const peer of tracker.peers) {
    if (peer.state !== ProgressState.probe) continue;
    peer.isFlowPaused = false;
    node.fetched(peer.id);
  }
}
