import type { RawNode } from "../../raft/raw-node.ts";
import { newRawNode } from "../raft-variants.ts";
import type { GroupOptions } from "./options.ts";
import type { RecentLog } from "./recent-log.ts";

/** Bytes of entries in one message to a peer: etcd's limit. */
const MESSAGE_BYTES_MAX = 1024 * 1024;
/**
 * The most unacknowledged append messages to one peer. With etcd's 512, a follower whose syncs take
 * 400 ms would get its entries late at 640 or more writes per second. With this many, the limit on
 * bytes is usually reached first.
 */
const INFLIGHT_MESSAGES_MAX = 16_384;
const ETCD_INFLIGHT_MESSAGES_MAX = 512;
/**
 * The part of a peer's send queue that entries in flight may fill. Once the queue overflows,
 * retransmissions would keep it full.
 */
const INFLIGHT_FRACTION = 1 / 2;
/**
 * Bytes of entries that are handed to apply at a time: enough to keep it busy while the next ones
 * are prepared.
 */
const APPLYING_BYTES_MAX = 4 * 1024 * 1024;

/** How much a leader sends to a follower whose disk acknowledges nothing. */
export interface AppendWindow {
  readonly messages: number;
  readonly bytes: number;
}

/** The window of a Skein leader or of an etcd leader, if it has this member's memory limit. */
export function appendWindow(memory: GroupOptions["memory"], isSkein: boolean): AppendWindow {
  return {
    messages: isSkein ? INFLIGHT_MESSAGES_MAX : ETCD_INFLIGHT_MESSAGES_MAX,
    bytes: memory.peerQueueBytesMax * INFLIGHT_FRACTION,
  };
}

/** Creates the Raft core of a group. */
export function newNode(options: GroupOptions, storage: RecentLog): RawNode {
  const { id, start, random, memory } = options;
  const window = appendWindow(memory, true);
  return newRawNode(options.preVote ? "member" : "memberWithoutPreVote", {
    id,
    storage,
    applied: start.applied.index,
    electionTicks: options.electionTicks,
    random: (bound) => random.uint32() % bound,
    bytesPerMessageMax: MESSAGE_BYTES_MAX,
    committedBytesPerReadyMax: APPLYING_BYTES_MAX,
    inflightMessagesMax: window.messages,
    inflightBytesMax: window.bytes,
    logger: options.logger,
  });
}
