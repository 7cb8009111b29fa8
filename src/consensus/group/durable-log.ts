import type { Message } from "../../raft/message.ts";
import type { Ready } from "../../raft/output/ready.ts";
import type { RawNode } from "../../raft/raw-node.ts";
import { type Entry, StateType } from "../../raft/types.ts";
import type { LogStorage } from "../state-machine.ts";
import { NotedCommit } from "./noted-commit.ts";
import type { LogStart, RecentLog } from "./recent-log.ts";

export interface DurableLogOptions {
  readonly log: LogStorage;
  readonly start: LogStart;
  readonly recent: RecentLog;
  readonly node: RawNode;
}

/** Responses that are sent when the log is durable up to a ticket. */
export interface Acknowledgement {
  ticket: number;
  /** The log is then durable up to here. */
  lastIndex: number;
  readonly responses: readonly Message[];
}

/**
 * Writes the log, knows how much of it is durable, and holds back messages that promise more than
 * that. Each save gives a ticket, and the log reports up to which ticket everything is on the disk.
 */
export class DurableLog {
  readonly #log: LogStorage;
  readonly #recent: RecentLog;
  readonly #node: RawNode;
  readonly #noted: NotedCommit;
  /** By ticket, ascending. */
  readonly #acks: Acknowledgement[] = [];
  /** The ticket of the last save that has to reach the disk. */
  #syncTicket = 0;
  #durableTicket = 0;
  /** Up to this entry the log on the disk is the same as in memory. */
  #durableIndex: number;
  /** The ticket that `noteChange` waits for. */
  #noteTicket = 0;

  constructor({ log, start, recent, node }: DurableLogOptions) {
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

  /** True when responses can be sent that waited for the disk. */
  get isDue(): boolean {
    return this.#acks.length > 0 && this.#acks[0]!.ticket <= this.#durableTicket;
  }

  /** True while nothing new may be sent; see `noteChange`. */
  get isNotingChange(): boolean {
    return this.#noteTicket > this.#durableTicket;
  }

  /** To be called when the log reports durability. */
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
      // The log may know the term already, and syncs no commit index unless it is told to.
      const isState = state !== null && mustSync && entries.length === 0;
      const ticket = isState ? this.#log.saveCommit(state) : this.#log.save(state, entries);
      if (mustSync) this.#sync(ticket);
    }
    if (!mustSync && responses.length === 0) return;
    this.#acks.push({ ticket: this.#syncTicket, lastIndex: this.#recent.lastIndex(), responses });
  }

  /**
   * In a cluster of two, the leader makes a committed change of membership durable before anybody
   * hears of it: the other member may be gone for good then, and after a restart this one has to
   * know that it is alone.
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

  /** `entry` and those behind it replace the end of the log, whether that was saved or not. */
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
   * If this save notes a change of membership, responses that waited for earlier syncs wait for
   * this one.
   */
  #sync(ticket: number): void {
    this.#syncTicket = ticket;
    this.#log.flush();
    if (!this.#noted.synced()) return;
    for (const ack of this.#acks) ack.ticket = ticket;
  }
}

/**
 * Makes a candidate's requests for votes wait for its disk, as its answers do: returns `responses`,
 * then the first `count` of `messages`. Otherwise it could be elected, lose its term in a power
 * loss, and be elected for the same term once more; then it would write other entries of that term
 * than some members have already. Or late votes could elect it for a log that it has lost. (The
 * Raft core lets go of these requests at once, as etcd's does, but etcd writes before it sends
 * them.)
 */
export function behindAll(
  responses: readonly Message[],
  messages: readonly Message[],
  count: number,
): readonly Message[] {
  return [...responses, ...messages.slice(0, count)];
}
