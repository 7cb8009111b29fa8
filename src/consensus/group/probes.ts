// A new leader probes each follower: it repeats one append, with all later entries, at each
// heartbeat until that follower's disk has acknowledged it. This file keeps the follower's clients
// from waiting for that acknowledgement.

import { type Message, MessageType } from "../../raft/message.ts";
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

/**
 * Drops the entries of an append that this member has committed already, if new ones follow them.
 * Raft would ignore the whole append. The rest is an append that the leader could have sent, and
 * Raft checks its previous entry as usual.
 */
export function dropCommittedPrefix(message: Message, commitIndex: number): void {
  const { type, index, entries } = message;
  const count = commitIndex - index;
  if (type !== MessageType.app || count <= 0 || count >= entries.length) return;
  message.index = commitIndex;
  message.logTerm = entries[count - 1]!.term;
  message.entries = entries.slice(count);
}
