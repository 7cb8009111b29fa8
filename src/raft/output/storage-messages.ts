import type { Raft } from "../core/raft.ts";
import { Message, MessageType } from "../message.ts";
import { type Entry, LOCAL_APPEND_THREAD, LOCAL_APPLY_THREAD, type Snapshot } from "../types.ts";
import type { Ready } from "./ready.ts";

/** Builds a MsgStorageAppend: persist the Ready's state, then deliver the attached responses. */
export function storageAppend(
  raft: Raft,
  { entries, hardState, snapshot }: Pick<Ready, "entries" | "hardState" | "snapshot">,
): Message {
  const message = new Message(MessageType.storageAppend, LOCAL_APPEND_THREAD);
  message.from = raft.id;
  message.entries = entries;
  if (hardState !== null) {
    message.term = hardState.term;
    message.vote = hardState.vote;
    message.commit = hardState.commit;
  }
  message.snapshot = snapshot;
  const responses = raft.messagesAfterAppend.take();
  if (raft.log.unstable.length > 0 || snapshot !== null) {
    responses.push(storageAppendResponse(raft, snapshot));
  }
  message.responses = responses;
  return message;
}

/**
 * Builds a MsgStorageAppendResp, which acknowledges everything handed out so far. It names the last
 * entry whenever there are unstable entries, even if this write has none. Responses from older
 * terms are ignored, so a later response must acknowledge their entries.
 */
export function storageAppendResponse(raft: Raft, snapshot: Snapshot | null): Message {
  const message = new Message(MessageType.storageAppendResp, raft.id);
  message.from = LOCAL_APPEND_THREAD;
  message.term = raft.term;
  if (raft.log.unstable.length > 0) {
    message.index = raft.log.lastIndex();
    message.logTerm = raft.log.lastTerm();
  }
  message.snapshot = snapshot;
  return message;
}

/**
 * Asks the application to apply the entries, and then to deliver the response. It has no term, as
 * committed entries are valid in all later terms.
 */
export function storageApply(raft: Raft, entries: readonly Entry[]): Message {
  const message = new Message(MessageType.storageApply, LOCAL_APPLY_THREAD);
  message.from = raft.id;
  message.entries = entries;
  message.responses = [storageApplyResponse(raft, entries)];
  return message;
}

/** The response that says that the entries are applied. */
export function storageApplyResponse(raft: Raft, entries: readonly Entry[]): Message {
  const message = new Message(MessageType.storageApplyResp, raft.id);
  message.from = LOCAL_APPLY_THREAD;
  message.entries = entries;
  return message;
}
