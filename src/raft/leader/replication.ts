import { assert } from "../../base/assert.ts";
import { totalPayloadBytes } from "../log/sizes.ts";
import { TERM_UNKNOWN } from "../log/storage.ts";
import { hex } from "../logger.ts";
import { Message, MessageType } from "../message.ts";
import { Pacer } from "../tracker/pacer.ts";
import type { Progress } from "../tracker/progress.ts";
import { type Entry, NO_ENTRIES } from "../types.ts";
import type { Raft } from "../core/raft.ts";

/**
 * Sends `peer` the entries that it lacks, as far as the limits allow, with the commit index; or a
 * snapshot when the log no longer has those entries. A message without entries is sent only if
 * `sendIfEmpty`. Returns true when something was sent.
 */
export function sendAppend(raft: Raft, peer: Progress, sendIfEmpty: boolean): boolean {
  if (peer.isPaused) return false;
  const { log, settings } = raft;
  if (settings.pacesRepetitions) peer.pacer ??= new Pacer(settings.electionTicks);
  const { previous } = peer;
  const previousTerm = log.term(previous);
  if (previousTerm === TERM_UNKNOWN) return sendSnapshot(raft, peer);
  const entries = entriesFor(raft, peer);
  if (entries === null) return sendIfEmpty && sendSnapshot(raft, peer);
  if (entries.length === 0 && !sendIfEmpty) return false;
  const message = emptyAppend(raft, peer, previous, previousTerm);
  message.entries = entries;
  raft.send(message);
  peer.sentEntries(entries.length, totalPayloadBytes(entries));
  peer.sentCommit(log.committed);
  return true;
}

function emptyAppend(raft: Raft, peer: Progress, index: number, logTerm: number): Message {
  const message = new Message(MessageType.app, peer.id);
  message.index = index;
  message.logTerm = logTerm;
  message.commit = raft.log.committed;
  return message;
}

/**
 * The entries to send to `peer`, or null if they are compacted. Empty while the inflight window is
 * full: the response to an empty MsgApp frees the window if the earlier messages were lost.
 */
function entriesFor(raft: Raft, peer: Progress): readonly Entry[] | null {
  const first = peer.previous + 1;
  if (peer.inflights.isFull || peer.pacer?.holdsEntries(first) === true) return NO_ENTRIES;
  return raft.log.entriesFrom(first, raft.settings.bytesPerMessageMax);
}

/**
 * Sends an empty append in place of a snapshot. A peer that has not answered its appends may have a
 * hung disk, and could not store a snapshot. Its rejection of this append shows that it can.
 */
function askBeforeSnapshot(raft: Raft, peer: Progress): boolean {
  const index = raft.log.lastIndex();
  raft.send(emptyAppend(raft, peer, index, raft.log.term(index)));
  peer.isFlowPaused = true;
  return true;
}

function sendSnapshot(raft: Raft, peer: Progress): boolean {
  if (peer.pacer !== null) {
    if (peer.inflights.count > 0) return askBeforeSnapshot(raft, peer);
    if (peer.pacer.holdsSnapshot) return false;
  }
  const { log, logger } = raft;
  const own = hex(raft.id);
  const to = hex(peer.id);
  if (!peer.recentActive) {
    logger.debug(`ignore sending snapshot to ${to} since it is not recently active`);
    return false;
  }
  const snapshot = log.snapshot();
  if (snapshot === null) {
    logger.debug(
      `${own} failed to send snapshot to ${to} because snapshot is temporarily unavailable`,
    );
    return false;
  }
  const { index, term } = snapshot.metadata;
  assert(index > 0, "need non-empty snapshot");
  logger.debug(
    `${own} [firstindex: ${log.firstIndex()}, commit: ${log.committed}] ` +
      `sent snapshot[index: ${index}, term: ${term}] to ${to} [${peer}]`,
  );
  peer.becomeSnapshot(index);
  logger.debug(`${own} paused sending replication messages to ${to} [${peer}]`);
  const message = new Message(MessageType.snap, peer.id);
  message.snapshot = snapshot;
  raft.send(message);
  return true;
}

/** Sends every peer the entries that it lacks; if `sendIfEmpty`, at least the commit index. */
export function broadcastAppend(raft: Raft, sendIfEmpty: boolean): void {
  for (const peer of raft.tracker.peers) {
    if (peer.id !== raft.id) sendAppend(raft, peer, sendIfEmpty);
  }
}

/**
 * Sends heartbeats to `peers`. The commit index is capped at each peer's `match`, because its log
 * may differ from ours after that.
 */
export function broadcastHeartbeat(raft: Raft, peers = raft.tracker.peers): void {
  const context = raft.reads.beginRound();
  for (const peer of peers) {
    if (peer.id === raft.id) continue;
    const message = new Message(MessageType.heartbeat, peer.id);
    message.commit = Math.min(peer.match, raft.log.committed);
    message.context = context;
    raft.send(message);
    peer.sentCommit(message.commit);
  }
}

/**
 * Commits the entries that a quorum has, if the last of them is of this term (paper, 5.4.2).
 * Returns true when there were new ones.
 */
export function maybeCommit(raft: Raft): boolean {
  return raft.log.maybeCommit(raft.tracker.committed(), raft.term);
}
