import { hex } from "../logger.ts";
import { Message, MessageType } from "../message.ts";
import type { Raft } from "./raft.ts";

/** Handles MsgApp. If the previous entry does not match, the response carries a rejection hint. */
export function appendReceived(raft: Raft, message: Message): void {
  const { log } = raft;
  const { index, logTerm, entries } = message;
  const answer = new Message(MessageType.appResp, message.from);
  if (index < log.committed) {
    answer.index = log.committed;
  } else if (log.maybeAppend(index, logTerm, entries)) {
    const last = index + entries.length;
    // Later entries of this log may come from another leader.
    log.commitTo(Math.min(message.commit, last));
    answer.index = last;
  } else {
    reject(raft, message, answer);
  }
  raft.send(answer);
}

/**
 * Rejects a MsgApp. Up to `index` the leader's log has no term above `logTerm`, so the hint can
 * skip our entries with higher terms.
 */
function reject(raft: Raft, { from, index, logTerm }: Message, answer: Message): void {
  const { log } = raft;
  raft.logger.debug(
    `${hex(raft.id)} [logterm: ${log.termOrZero(index)}, index: ${index}] ` +
      `rejected MsgApp [logterm: ${logTerm}, index: ${index}] from ${hex(from)}`,
  );
  const hint = log.lastIndexWithTermUpTo(Math.min(index, log.lastIndex()), logTerm);
  answer.index = index;
  answer.reject = true;
  answer.rejectHint = hint;
  answer.logTerm = log.termOrZero(hint);
}

/** Handles a heartbeat. Its commit index only covers entries that this member is known to have. */
export function heartbeatReceived(raft: Raft, { from, commit, context }: Message): void {
  raft.log.commitTo(commit);
  const answer = new Message(MessageType.heartbeatResp, from);
  answer.context = context;
  raft.send(answer);
}
