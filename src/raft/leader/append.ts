import { totalPayloadBytes } from "../log/sizes.ts";
import { hex } from "../logger.ts";
import { Message, MessageType } from "../message.ts";
import type { Entry } from "../types.ts";
import type { Raft } from "../core/raft.ts";

/**
 * Appends entries to the leader's own log, with its term and the next indexes; false when too much
 * is uncommitted. The leader acknowledges the entries to itself once its disk has them, as a
 * follower does.
 */
export function appendOwn(raft: Raft, proposed: readonly Entry[]): boolean {
  if (!addUncommitted(raft, totalPayloadBytes(proposed))) {
    raft.logger.warning(
      `${hex(raft.id)} appending new entries to log would exceed uncommitted entry size limit; ` +
        "dropping proposal",
    );
    return false;
  }
  const last = raft.log.lastIndex();
  // Most proposals have one entry, and an array literal does not over-allocate.
  const entries = [placed(proposed[0]!, raft.term, last + 1)];
  for (let at = 1; at < proposed.length; at += 1) {
    entries.push(placed(proposed[at]!, raft.term, last + 1 + at));
  }
  const acknowledgement = new Message(MessageType.appResp, raft.id);
  acknowledgement.index = raft.log.append(entries);
  raft.send(acknowledgement);
  return true;
}

function placed({ type, data }: Entry, term: number, index: number): Entry {
  return { type, term, index, data };
}

/**
 * Charges a proposal to the uncommitted-size limit. An oversized proposal is accepted if nothing
 * else is uncommitted. Empty entries are always accepted, so a new leader's first entry and the
 * leave-joint entry cannot be dropped.
 */
function addUncommitted(raft: Raft, bytes: number): boolean {
  const sum = raft.uncommittedBytes + bytes;
  if (raft.uncommittedBytes > 0 && bytes > 0 && sum > raft.settings.uncommittedBytesMax) {
    return false;
  }
  raft.uncommittedBytes = sum;
  return true;
}

/** Releases the payload of applied entries. Clamped, because earlier terms were not counted. */
export function releaseUncommitted(raft: Raft, bytes: number): void {
  raft.uncommittedBytes = Math.max(raft.uncommittedBytes - bytes, 0);
}
