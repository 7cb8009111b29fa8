import { assert } from "../../base/assert.ts";
import { hex } from "../logger.ts";
import { type Message, MessageType } from "../message.ts";
import { type Progress, ProgressState } from "../tracker/progress.ts";
import { NONE, RaftError } from "../types.ts";
import { appendOwn } from "./append.ts";
import { appendAnswered } from "./append-answers.ts";
import { gateConfChanges } from "../core/membership.ts";
import type { Raft } from "../core/raft.ts";
import { readAtLeader, readsConfirmed } from "./read-index.ts";
import { broadcastAppend, broadcastHeartbeat, sendAppend } from "./replication.ts";
import { becomeFollower } from "../core/roles.ts";
import { transferRequested } from "./transfer.ts";

/** Handles a message of the current term as the leader. */
export function stepLeader(raft: Raft, message: Message): RaftError | null {
  switch (message.type) {
    case MessageType.beat:
      broadcastHeartbeat(raft);
      return null;
    case MessageType.checkQuorum:
      checkQuorum(raft);
      return null;
    case MessageType.prop:
      return propose(raft, message);
    case MessageType.readIndex:
      readAtLeader(raft, message);
      return null;
    case MessageType.forgetLeader:
      return null;
    default:
      stepAboutPeer(raft, message);
      return null;
  }
}

/** Steps down unless a quorum has been active since the last check. */
function checkQuorum(raft: Raft): void {
  const { tracker, logger, id } = raft;
  if (!tracker.quorumActive()) {
    logger.warning(`${hex(id)} stepped down to follower since quorum is not active`);
    becomeFollower(raft, raft.term, NONE);
  }
  for (const peer of tracker.peers) if (peer.id !== id) peer.recentActive = false;
}

function propose(raft: Raft, { entries }: Message): RaftError | null {
  assert(entries.length > 0, "stepped empty MsgProp");
  if (raft.tracker.progress(raft.id) === undefined) return RaftError.proposalDropped;
  if (raft.transferee !== NONE) {
    raft.logger.debug(
      `${hex(raft.id)} [term ${raft.term}] transfer leadership to ${hex(raft.transferee)} ` +
        "is in progress; dropping proposal",
    );
    return RaftError.proposalDropped;
  }
  if (!appendOwn(raft, gateConfChanges(raft, entries))) return RaftError.proposalDropped;
  broadcastAppend(raft, true);
  return null;
}

/** Handles messages about the peer in `from`. */
function stepAboutPeer(raft: Raft, message: Message): void {
  const peer = raft.tracker.progress(message.from);
  if (peer === undefined) {
    raft.logger.debug(`${hex(raft.id)} no progress available for ${hex(message.from)}`);
    return;
  }
  switch (message.type) {
    case MessageType.appResp:
      appendAnswered(raft, peer, message);
      return;
    case MessageType.heartbeatResp:
      heartbeatAnswered(raft, peer, message);
      return;
    case MessageType.snapStatus:
      snapshotReported(raft, peer, message.reject);
      return;
    case MessageType.unreachable:
      unreachableReported(raft, peer);
      return;
    case MessageType.transferLeader:
      transferRequested(raft, peer);
      return;
    default:
  }
}

/**
 * Handles MsgHeartbeatResp. A lagging peer gets a MsgApp even if its inflight window is full. If
 * all messages in flight were lost, the response to this empty MsgApp frees the window.
 */
function heartbeatAnswered(raft: Raft, peer: Progress, { from, context }: Message): void {
  peer.recentActive = true;
  const isBehind = peer.match < raft.log.lastIndex() || peer.state === ProgressState.probe;
  // Each round of reads is a heartbeat, so these answers come as often as clients read.
  if (peer.pacer?.takeResume() ?? true) {
    peer.isFlowPaused = false;
    if (isBehind) sendAppend(raft, peer, true);
  }
  readsConfirmed(raft, from, context);
}

/**
 * Handles MsgSnapStatus. Replication stays paused until the peer responds to the snapshot or to a
 * heartbeat.
 */
function snapshotReported(raft: Raft, peer: Progress, isFailed: boolean): void {
  if (peer.state !== ProgressState.snapshot) return;
  peer.pacer?.snapshotEnded();
  if (isFailed) peer.pendingSnapshot = 0;
  peer.becomeProbe();
  raft.logger.debug(
    `${hex(raft.id)} snapshot ${isFailed ? "failed" : "succeeded"}, ` +
      `resumed sending replication messages to ${hex(peer.id)} [${peer}]`,
  );
  peer.isFlowPaused = true;
}

/** Handles MsgUnreachable. Pipelined appends were probably lost, so go back to probing. */
function unreachableReported(raft: Raft, peer: Progress): void {
  if (peer.state === ProgressState.replicate) peer.becomeProbe();
  else peer.lostProbes();
  raft.logger.debug(
    `${hex(raft.id)} failed to send message to ${hex(peer.id)} ` +
      `because it is unreachable [${peer}]`,
  );
}
