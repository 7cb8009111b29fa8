import { hex } from "../logger.ts";
import { Message, MessageType } from "../message.ts";
import { NO_DATA, NONE } from "../types.ts";
import type { Raft } from "../core/raft.ts";
import { broadcastHeartbeat } from "./replication.ts";

/** Handles a read request at the leader. */
export function readAtLeader(raft: Raft, request: Message): void {
  if (raft.tracker.isSingleton) {
    // The commit index can be stale in two cases: after a restart, until the first commit of the
    // term, and on a removed leader while another member is the only voter.
    const isSure = raft.hasCommittedInTerm && raft.tracker.decidesAlone(raft.id);
    if (isSure || raft.settings.hastySingleVoter) answer(raft, request, raft.log.committed);
  } else if (raft.hasCommittedInTerm) {
    confirm(raft, request);
  } else {
    raft.parkedReads.push(request);
  }
}

/** Call after a commit. Resumes the reads that waited for the first commit of the term. */
export function releaseParkedReads(raft: Raft): void {
  if (raft.parkedReads.length === 0) return;
  if (!raft.hasCommittedInTerm) {
    raft.logger.error(
      "pending MsgReadIndex should be released only after first commit in current term",
    );
    return;
  }
  const parked = raft.parkedReads;
  raft.parkedReads = [];
  for (const request of parked) confirm(raft, request);
}

/**
 * With a lease the leader knows that it still leads; otherwise a round of heartbeats has to confirm
 * it.
 */
function confirm(raft: Raft, request: Message): void {
  if (raft.settings.isLeaseBased) {
    answer(raft, request, raft.log.committed);
    return;
  }
  raft.reads.add(request, raft.log.committed);
  raft.reads.acknowledge(raft.id, raft.reads.context());
  if (!raft.settings.sharesReadRounds) broadcastHeartbeat(raft);
}

/**
 * Call before each Ready. Begins one round for the requests that have none yet, which exist only
 * with `RaftConfig.sharesReadRounds`. A learner's answer would not count, so learners are left out.
 */
export function beginReadRound(raft: Raft): void {
  if (raft.reads.needsRound) broadcastHeartbeat(raft, raft.tracker.voters);
}

/** Handles the response to a heartbeat: answers all reads that a quorum has confirmed by now. */
export function readsConfirmed(raft: Raft, from: bigint, context: Uint8Array): void {
  if (raft.settings.isLeaseBased || context.length === 0) return;
  raft.reads.acknowledge(from, context);
  for (const { message, index } of raft.reads.takeConfirmed(raft.tracker.config.voters)) {
    answer(raft, message, index);
  }
}

function answer(raft: Raft, request: Message, index: number): void {
  if (request.from === NONE || request.from === raft.id) {
    raft.readStates.push({ index, context: request.entries[0]?.data ?? NO_DATA });
    return;
  }
  const response = new Message(MessageType.readIndexResp, request.from);
  response.index = index;
  response.entries = request.entries;
  raft.send(response);
}

/** Forwards a read request to the leader; without a leader it is dropped. */
export function readAtFollower(raft: Raft, request: Message): void {
  if (raft.lead === NONE) {
    raft.logger.info(`${hex(raft.id)} no leader at term ${raft.term}; dropping index reading msg`);
    return;
  }
  raft.forwardToLeader(request);
}

/** Handles the leader's answer to a read request of this member. */
export function readAnswered(raft: Raft, { from, index, entries }: Message): void {
  if (entries.length !== 1) {
    raft.logger.error(
      `${hex(raft.id)} invalid format of MsgReadIndexResp from ${hex(from)}, ` +
        `entries count: ${entries.length}`,
    );
    return;
  }
  raft.readStates.push({ index, context: entries[0]!.data });
}
