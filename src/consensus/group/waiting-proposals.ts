import type { Entry } from "../../raft/types.ts";

/**
 * Bytes of proposals in one message to the Raft core: a follower forwards each message as a whole.
 */
const MESSAGE_BYTES_MAX = 1024 * 1024;

/** The memory of a proposal besides its data: its entry, and a view of its bytes. */
export const PROPOSAL_BYTES = 192;

/** An entry on its way into the log. Its term and its index are 0. */
export interface Proposal extends Entry {
  /** See `ProposalOwner.idOf`. It is 0 for a proposal that another member has forwarded. */
  readonly id: number;
  /** If not 0, this member may append the proposal only as the leader of this term. */
  readonly boundTerm: number;
  /** True if an earlier leader has lost the proposal. */
  isRepeated: boolean;
}

/** Makes a proposal of `entry`. See `Proposal` for the other parameters. */
export function newProposal(entry: Pick<Entry, "type" | "data">, id = 0, boundTerm = 0): Proposal {
  return {
    type: entry.type,
    data: entry.data,
    term: 0,
    index: 0,
    id,
    boundTerm,
    isRepeated: false,
  };
}

/**
 * Proposals not yet given to the Raft core: those of this event-loop iteration, and those that wait
 * for a leader or for apply.
 */
export class WaitingProposals {
  #entries: Proposal[] = [];
  #payloadBytes = 0;
  /** Batches of proposals that are held, oldest first. */
  #held: { count: number; readonly sinceMs: number }[] = [];

  get count(): number {
    return this.#entries.length;
  }

  get payloadBytes(): number {
    return this.#payloadBytes;
  }

  /** Since when the oldest proposal is held, monotonic ms; Infinity if none is. */
  get oldestMs(): number {
    return this.#held[0]?.sinceMs ?? Number.POSITIVE_INFINITY;
  }

  add(proposal: Proposal): void {
    this.#entries.push(proposal);
    this.#payloadBytes += proposal.data.length;
  }

  /** Removes the oldest proposals that fit into one message; at least one, if there are any. */
  take(countMax = Number.POSITIVE_INFINITY): readonly Proposal[] {
    if (this.#payloadBytes <= MESSAGE_BYTES_MAX && this.#entries.length <= countMax) {
      this.#held = [];
      const all = this.#entries;
      this.#entries = [];
      this.#payloadBytes = 0;
      return all;
    }
    let bytes = 0;
    let count = 0;
    while (count < this.#entries.length && count < countMax) {
      bytes += this.#entries[count]!.data.length;
      if (count > 0 && bytes > MESSAGE_BYTES_MAX) break;
      count += 1;
    }
    const taken = this.#entries.splice(0, count);
    for (const { data } of taken) this.#payloadBytes -= data.length;
    this.#release(count);
    return taken;
  }

  /** Forgets the age of the oldest `count`. The others keep theirs. */
  #release(count: number): void {
    const held = this.#held;
    let left = count;
    while (held.length > 0 && held[0]!.count <= left) left -= held.shift()!.count;
    if (held.length > 0) held[0]!.count -= left;
  }

  /** Puts proposals back in front of the others. They count as being as old as the oldest. */
  giveBack(entries: readonly Proposal[]): void {
    if (this.#held.length > 0) this.#held[0]!.count += entries.length;
    this.#entries = [...entries, ...this.#entries];
    for (const { data } of entries) this.#payloadBytes += data.length;
  }

  /**
   * Marks the queued proposals as held. Drops those that have waited for `waitMs`,
   * because their calls have already failed with a timeout.
   */
  hold(nowMs: number, waitMs: number): void {
    const held = this.#held;
    const known = held.reduce((sum, { count }) => sum + count, 0);
    if (this.#entries.length > known) {
      held.push({ count: this.#entries.length - known, sinceMs: nowMs });
    }
    while (held.length > 0 && nowMs - held[0]!.sinceMs >= waitMs) {
      const dropped = this.#entries.splice(0, held.shift()!.count);
      for (const { data } of dropped) this.#payloadBytes -= data.length;
    }
  }
}
