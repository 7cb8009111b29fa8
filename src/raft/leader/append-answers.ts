import { hex } from "../logger.ts";
import type { Message } from "../message.ts";
import { type Progress, ProgressState } from "../tracker/progress.ts";
import type { Raft } from "../core/raft.ts";
import { releaseParkedReads } from "./read-index.ts";
import { broadcastAppend, maybeCommit, sendAppend } from "./replication.ts";
import { sendTimeoutNow } from "./transfer.ts";

/** Handles MsgAppResp, including the leader's acknowledgement of its own entries. */
export function appendAnswered(raft: Raft, peer: Progress, answer: Message): void {
  peer.recentActive = true;
  if (answer.reject) rejected(raft, peer, answer);
  else accepted(raft, peer, answer.index);
}

/**
 * Handles a rejected MsgApp. The hint is the index and term of an entry in the peer's log. At or
 * below that index, the logs can match only where our term is not higher.
 */
function rejected(raft: Raft, peer: Progress, answer: Message): void {
  const { index, rejectHint, logTerm } = answer;
  const { logger, log } = raft;
  const own = hex(raft.id);
  const from = hex(peer.id);
  logger.debug(
    `${own} received MsgAppResp(rejected, hint: (index ${rejectHint}, term ${logTerm})) ` +
      `from ${from} for index ${index}`,
  );
  const hint = logTerm > 0 ? log.lastIndexWithTermUpTo(rejectHint, logTerm) : rejectHint;
  if (!peer.maybeDecreaseTo(index, hint)) return;
  logger.debug(`${own} decreased progress of ${from} to [${peer}]`);
  if (peer.state === ProgressState.replicate) peer.becomeProbe();
  sendAppend(raft, peer, true);
}

function accepted(raft: Raft, peer: Progress, index: number): void {
  // A response that does not advance `match` can still end the probe state.
  const hasAdvanced = peer.maybeUpdate(index);
  if (!hasAdvanced && !(peer.match === index && peer.state === ProgressState.probe)) return;
  resume(raft, peer, index);
  const isSelf = peer.id === raft.id;
  if (maybeCommit(raft)) {
    releaseParkedReads(raft);
    broadcastAppend(raft, true);
  } else if (!isSelf && peer.canBumpCommit(raft.log.committed)) {
    sendAppend(raft, peer, true);
  }
  if (isSelf) return;
  while (sendAppend(raft, peer, false));
  if (peer.id === raft.transferee && peer.match === raft.log.lastIndex()) {
    raft.logger.info(
      `${hex(raft.id)} sent MsgTimeoutNow to ${hex(peer.id)} after received MsgAppResp`,
    );
    sendTimeoutNow(raft, peer.id);
  }
}

/**
 * Resumes replication. A peer in the snapshot state resumes as soon as our log contains its next
 * entry, whichever snapshot it installed.
 */
function resume(raft: Raft, peer: Progress, index: number): void {
  switch (peer.state) {
    case ProgressState.probe:
      peer.becomeReplicate();
      return;
    case ProgressState.replicate:
      peer.inflights.freeTo(index);
      return;
    case ProgressState.snapshot:
      if (peer.match + 1 < raft.log.firstIndex()) return;
      raft.logger.debug(
        `${hex(raft.id)} recovered from needing snapshot, ` +
          `resumed sending replication messages to ${hex(peer.id)} [${peer}]`,
      );
      peer.becomeProbe();
      peer.becomeReplicate();
  }
}
