import { hex } from "../logger.ts";
import { Message, MessageType, messageTypeName } from "../message.ts";
import { NONE, type RaftError, StateType } from "../types.ts";
import { entriesApplied, snapshotApplied } from "./applied.ts";
import { stepCandidate } from "./candidate.ts";
import { CampaignType, describeVote, hup, isTransfer, voteRequested } from "./election.ts";
import { stepFollower } from "./follower.ts";
import { stepLeader } from "../leader/leader.ts";
import type { Raft } from "./raft.ts";
import { becomeFollower } from "./roles.ts";

/**
 * Handles one message: first the term rules, then the role-independent types, then the rest
 * according to the current role.
 */
export function step(raft: Raft, message: Message): RaftError | null {
  const { term } = message;
  // Local and forwarded messages have term 0.
  if (term !== 0 && term !== raft.term) {
    if (term < raft.term) {
      stepOlderTerm(raft, message);
      return null;
    }
    if (isWithinLease(raft, message)) return null;
    enterTermOf(raft, message);
  }
  switch (message.type) {
    case MessageType.hup:
      hup(raft, raft.settings.preVote ? CampaignType.preElection : CampaignType.election);
      return null;
    case MessageType.storageAppendResp:
      if (message.index !== 0) raft.log.unstable.stableTo(message.index, message.logTerm);
      if (message.snapshot !== null) snapshotApplied(raft, message.snapshot);
      return null;
    case MessageType.storageApplyResp:
      entriesApplied(raft, message.entries);
      return null;
    case MessageType.vote:
    case MessageType.preVote:
      voteRequested(raft, message);
      return null;
    default:
      return stepRole(raft, message);
  }
}

function stepRole(raft: Raft, message: Message): RaftError | null {
  switch (raft.state) {
    case StateType.leader:
      return stepLeader(raft, message);
    case StateType.follower:
      return stepFollower(raft, message);
    default:
      return stepCandidate(raft, message);
  }
}

/**
 * True for a vote request that must be ignored, as the leader was heard from within an
 * election timeout. It may come from a member that was removed or cut off (paper, end of section
 * 6).
 */
function isWithinLease(raft: Raft, message: Message): boolean {
  if (message.type !== MessageType.vote && message.type !== MessageType.preVote) return false;
  const { checkQuorum, electionTicks } = raft.settings;
  if (!checkQuorum || raft.lead === NONE || raft.electionElapsed >= electionTicks) return false;
  if (isTransfer(message)) return false;
  raft.logger.info(
    `${describeVote(raft, "ignored", "from", message)}: lease is not expired ` +
      `(remaining ticks: ${electionTicks - raft.electionElapsed})`,
  );
  return true;
}

/** Adopts the higher term of a message, except for MsgPreVote and a granted MsgPreVoteResp. */
function enterTermOf(raft: Raft, message: Message): void {
  const { type, from, term } = message;
  if (type === MessageType.preVote) return;
  if (type === MessageType.preVoteResp && !message.reject) return;
  raft.logger.info(
    `${hex(raft.id)} [term: ${raft.term}] received a ${messageTypeName(type)} message ` +
      `with higher term from ${hex(from)} [term: ${term}]`,
  );
  const isFromLeader =
    type === MessageType.app || type === MessageType.heartbeat || type === MessageType.snap;
  const { electionElapsed, randomizedElectionTicks } = raft;
  const isTimerKept = keepsTimer(raft, message);
  becomeFollower(raft, term, isFromLeader ? from : NONE);
  if (!isTimerKept) return;
  raft.electionElapsed = electionElapsed;
  raft.randomizedElectionTicks = randomizedElectionTicks;
}

/**
 * Rejecting a vote does not reset the election timer (paper, figure 2). Otherwise every campaign by
 * a member with a stale log would delay the members that can win.
 */
function keepsTimer(raft: Raft, { type, index, logTerm }: Message): boolean {
  if (raft.state === StateType.leader || raft.settings.refusalRestartsTimer) return false;
  return type === MessageType.vote && !raft.log.isUpToDate(index, logTerm);
}

function stepOlderTerm(raft: Raft, message: Message): void {
  const { type } = message;
  const { checkQuorum, preVote, answersOldLeaders } = raft.settings;
  const isReplication = type === MessageType.heartbeat || type === MessageType.app;
  if (isReplication && (checkQuorum || preVote || answersOldLeaders)) {
    // The sender is the leader of a lower term. Its followers ignore our vote requests, so we could
    // never rejoin. This response carries our term and makes the sender step down.
    raft.send(new Message(MessageType.appResp, message.from));
  } else if (type === MessageType.preVote) {
    // Without a response, a member with a lower term and one with an older log could deadlock.
    raft.logger.info(describeVote(raft, "rejected", "from", message));
    const answer = new Message(MessageType.preVoteResp, message.from);
    answer.term = raft.term;
    answer.reject = true;
    raft.send(answer);
  } else if (type === MessageType.storageAppendResp) {
    appendedInOlderTerm(raft, message);
  } else {
    raft.logger.info(
      `${hex(raft.id)} [term: ${raft.term}] ignored a ${messageTypeName(type)} message ` +
        `with lower term from ${hex(message.from)} [term: ${message.term}]`,
    );
  }
}

/**
 * Handles a MsgStorageAppendResp from an older term. Its entries may since have been replaced and
 * appended again, and a write still in flight may overwrite them (the ABA problem). So they are not
 * marked stable. A snapshot stays valid across terms.
 */
function appendedInOlderTerm(raft: Raft, { type, term, index, snapshot }: Message): void {
  if (index !== 0) {
    raft.logger.info(
      `${hex(raft.id)} [term: ${raft.term}] ignored entry appends from a ` +
        `${messageTypeName(type)} message with lower term [term: ${term}]`,
    );
  }
  if (snapshot !== null) snapshotApplied(raft, snapshot);
}
