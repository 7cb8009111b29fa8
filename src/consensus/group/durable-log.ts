import { assert } from "../../base/assert.ts";
import { type Message, MessageType } from "../../raft/message.ts";
import type { Ready } from "../../raft/output/ready.ts";
import type { RawNode } from "../../raft/raw-node.ts";
import { type Entry, EntryType, StateType } from "../../raft/types.ts";
import type { LogStorage } from "../state-machine.ts";
import type { AppendWindow } from "./new-node.ts";
import { NotedCommit } from "./noted-commit.ts";
import type { LogStart, RecentLog } from "./recent-log.ts";
import { RepeatedAcks } from "./repeated-acks.ts";

/** The memory of an unsynced entry besides its WAL record: the entry, and its responses. */
const UNSYNCED_ENTRY_BYTES = 256;
/**
 * A member applies unsynced entries only while they use at most this fraction of the WAL's memory.
 * A member with a full WAL would send no heartbeats, and could not hand over its leadership.
 */
const LEAD_FRACTION = 1 / 2;

export interface DurableLogOptions {
  /** See `GroupOptions.appliesUnsynced`. */
  readonly appliesUnsynced: () => boolean;
  /** The WAL is full at this many bytes that are not durable. */
  readonly pendingBytesMax: number;
  readonly log: LogStorage;
  readonly start: LogStart;
  readonly recent: RecentLog;
  readonly node: RawNode;
}

/** Responses that are sent when the log is durable up to a ticket. */
export interface Acknowledgement {
  ticket: number;
  /** The index up to which the log is durable once the ticket is reached. */
  lastIndex: number;
  readonly responses: readonly Message[];
}

/**
 * Writes the log, knows how much of it is durable, and holds back messages that promise more than
 * that. Each save gives a ticket, and the log reports up to which ticket everything is on the disk.
 */
export class DurableLog {
  readonly repeatedAcks = new RepeatedAcks();
  readonly #log: LogStorage;
  readonly #recent: RecentLog;
  readonly #node: RawNode;
  readonly #noted: NotedCommit;
  readonly #appliesUnsynced: () => boolean;
  readonly #leadBytesMax: number;
  /** The responses that wait for the disk, in ascending order of their tickets. */
  readonly #acks: Acknowledgement[] = [];
  /** The ticket of the last save that has to reach the disk. */
  #syncTicket = 0;
  #durableTicket = 0;
  /** Up to this entry the log on the disk is the same as in memory. */
  #durableIndex: number;
  /** The ticket that `noteChange` waits for. */
  #noteTicket = 0;

  constructor({ log, start, recent, node, appliesUnsynced, pendingBytesMax }: DurableLogOptions) {
    this.#appliesUnsynced = appliesUnsynced;
    this.#leadBytesMax = pendingBytesMax * LEAD_FRACTION;
    this.#log = log;
    this.#recent = recent;
    this.#node = node;
    this.#noted = new NotedCommit(start);
    this.#durableIndex = recent.lastIndex();
  }

  /** The responses that have waited longest for the disk. */
  get oldest(): Acknowledgement | undefined {
    return this.#acks[0];
  }

  /** True if the WAL has synced entries whose responses are still queued. */
  get isDue(): boolean {
    return this.#acks.length > 0 && this.#acks[0]!.ticket <= this.#durableTicket;
  }

  /** True while no new Ready may be handled; see `noteChange`. */
  get isNotingChange(): boolean {
    return this.#noteTicket > this.#durableTicket;
  }

  /**
   * Whether a committed entry may be applied now, or has to wait for this disk
   * (docs/design/consensus.md#apply-ahead).
   */
  mayApply({ type, index }: Entry): boolean {
    const leadEntries = index - this.#node.core.log.stableIndex;
    if (leadEntries <= 0) return true;
    if (type !== EntryType.normal || !this.#appliesUnsynced()) return false;
    return this.#log.pendingBytes() + leadEntries * UNSYNCED_ENTRY_BYTES <= this.#leadBytesMax;
  }

  /**
   * The used part of the room in which entries arrive and are applied without this disk. It counts
   * `comingBytes` of forwarded proposals too, and assumes one message for each entry.
   */
  usedRoom(window: AppendWindow, comingBytes: number): number {
    const { log } = this.#node.core;
    const entries = log.lastIndex() - log.stableIndex;
    const bytes = this.#log.pendingBytes() + comingBytes + entries * UNSYNCED_ENTRY_BYTES;
    return Math.max(entries / window.messages, bytes / Math.min(window.bytes, this.#leadBytesMax));
  }

  /** Call for each entry that was applied. It checks the part of `mayApply` that cannot change. */
  applied({ type, index }: Entry): void {
    // `stableIndex` falls only when entries are replaced, and so never below a committed entry.
    const mayBeApplied = type === EntryType.normal || index <= this.#node.core.log.stableIndex;
    assert(mayBeApplied, "durable log: a change of membership was applied before its sync");
  }

  /** Call before `response` is delivered. It checks a leader's acknowledgement to itself. */
  checkCounted({ type, to, term, index }: Message): void {
    const { core } = this.#node;
    if (type !== MessageType.appResp || to !== core.id) return;
    // Nobody replaces a leader's entries within its term, so they stay synced.
    if (core.state !== StateType.leader || term !== core.term) return;
    assert(index <= this.#durableIndex, "durable log: a leader counts its entry before its sync");
  }

  /** Records up to which ticket the WAL has synced. */
  synced(): void {
    this.#durableTicket = this.#log.durableTicket();
  }

  /** Writes what `ready` has for the disk; `responses` wait until that is durable. */
  persist({ hardState, entries, mustSync }: Ready, responses: readonly Message[]): void {
    const first = entries[0];
    if (first !== undefined && first.index <= this.#recent.lastIndex()) this.#replaceFrom(first);
    this.#recent.append(entries);
    this.#noted.appended(entries);
    if (hardState !== null || entries.length > 0) {
      const state = hardState && this.#noted.saved(hardState, this.#durableIndex);
      // A start would take that for damage. No leader replaces entries below the commit index.
      const isCovered = state === null || state.commit <= this.#durableIndex;
      assert(isCovered, "durable log: the saved commit index is ahead of the synced entries");
      // The WAL may have the term already, and then `save` would not sync the hard state.
      const isState = state !== null && mustSync && entries.length === 0;
      const ticket = isState ? this.#log.saveCommit(state) : this.#log.save(state, entries);
      if (mustSync) this.#sync(ticket);
    }
    if (!mustSync && responses.length === 0) return;
    this.#acks.push({ ticket: this.#syncTicket, lastIndex: this.#recent.lastIndex(), responses });
  }

  /**
   * In a cluster of two, the leader makes the commit of a membership change durable before it tells
   * the follower. A removed follower may never return, so after a restart the leader has to know
   * that it is the only voter.
   */
  noteChange(): void {
    const { state, tracker, log } = this.#node.core;
    const isOwed = this.#noted.firstChange <= Math.min(log.committed, this.#durableIndex);
    if (!isOwed || state !== StateType.leader || tracker.voterIds.length !== 2) return;
    this.#noteCommit();
    this.#noteTicket = this.#syncTicket;
  }

  /** Hands out, in order, the responses that need not wait for the disk any more. */
  release(deliver: (responses: readonly Message[]) => void): void {
    let done = 0;
    for (; done < this.#acks.length; done += 1) {
      const { ticket, lastIndex, responses } = this.#acks[done]!;
      if (ticket > this.#durableTicket) break;
      // The WAL's ticket never falls, not even when the WAL fails.
      assert(ticket <= this.#log.durableTicket(), "durable log: a response leaves before its sync");
      this.#durableIndex = lastIndex;
      if (this.#noted.isOwed(this.#node.core.log.committed, lastIndex)) {
        // Everything that waits for the disk has to wait for this sync, too.
        this.#noteCommit();
        break;
      }
      deliver(responses);
    }
    if (done > 0) this.#acks.splice(0, done);
  }

  /** The log is overwritten from `index` on, so that part no longer counts as durable. */
  #replaceFrom({ index }: Entry): void {
    this.#durableIndex = Math.min(this.#durableIndex, index - 1);
    for (const ack of this.#acks) ack.lastIndex = Math.min(ack.lastIndex, index - 1);
  }

  #noteCommit(): void {
    const { term, vote, log } = this.#node.core;
    const hardState = { term, vote, commit: log.committed };
    this.#sync(this.#log.saveCommit(this.#noted.saved(hardState, this.#durableIndex)));
  }

  /**
   * Syncs up to `ticket`. If that records the commit of a membership change, all pending responses
   * wait for this sync too.
   */
  #sync(ticket: number): void {
    this.#syncTicket = ticket;
    this.#log.flush();
    if (!this.#noted.synced()) return;
    for (const ack of this.#acks) ack.ticket = ticket;
  }
}

/**
 * Makes a candidate's vote requests wait for the disk: returns `responses`, followed by the first
 * `count` of `messages`.
 *
 * Otherwise the candidate could win, forget its term in a power loss, win the same term again, and
 * write conflicting entries in it. Late votes could also elect it for a log that it has lost. The
 * Raft core releases vote requests at once, as etcd's does; etcd also syncs before it sends them.
 */
export function behindAll(
  responses: readonly Message[],
  messages: readonly Message[],
  count: number,
): readonly Message[] {
  return [...responses, ...messages.slice(0, count)];
}

/**
 * True for a vote, a vote request or an acknowledgement. None may leave before the log is synced.
 */
export function needsDurability({ type, reject }: Message): boolean {
  const isResponse = type === MessageType.appResp || type === MessageType.voteResp;
  return type === MessageType.vote || (isResponse && !reject);
}
