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
  /** True from a sending of this member's proposal until that sending is given up. */
  isSent: boolean;
  /** When the queue first had to hold the proposal, in monotonic ms; Infinity until then. */
  heldSinceMs: number;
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
    isSent: false,
    heldSinceMs: Number.POSITIVE_INFINITY,
  };
}

/**
 * Proposals not yet given to the Raft core: those of this event-loop iteration, and those that wait
 * for a leader or for apply.
 */
export class WaitingProposals {
  #entries: Proposal[] = [];
  #payloadBytes = 0;

  get count(): number {
    return this.#entries.length;
  }

  get payloadBytes(): number {
    return this.#payloadBytes;
  }

  /** Since when the oldest proposal is held, monotonic ms; Infinity if none is. */
  get oldestMs(): number {
    return this.#entries[0]?.heldSinceMs ?? Number.POSITIVE_INFINITY;
  }

  add(proposal: Proposal): void {
    this.#entries.push(proposal);
    this.#payloadBytes += proposal.data.length;
  }

  /** Removes the oldest proposals that fit into one message; at least one, if there are any. */
  take(countMax = Number.POSITIVE_INFINITY): readonly Proposal[] {
    if (this.#payloadBytes <= MESSAGE_BYTES_MAX && this.#entries.length <= countMax) {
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
    return taken;
  }

  /** Puts proposals back in front of the others. They count as being as old as the oldest. */
  giveBack(entries: readonly Proposal[]): void {
    const { oldestMs } = this;
    this.#entries = [...entries, ...this.#entries];
    for (const proposal of entries) {
      proposal.heldSinceMs = oldestMs;
      this.#payloadBytes += proposal.data.length;
    }
  }

  /** Marks the proposals that were not held yet as held since `nowMs`. */
  hold(nowMs: number): void {
    const entries = this.#entries;
    for (let at = entries.length - 1; at >= 0 && entries[at]!.heldSinceMs > nowMs; at -= 1) {
      entries[at]!.heldSinceMs = nowMs;
    }
  }

  /** Removes the proposals that match, and returns them in their order. */
  remove(matches: (proposal: Proposal) => boolean): Proposal[] {
    const parts = Map.groupBy(this.#entries, matches);
    const removed = parts.get(true) ?? [];
    this.#entries = parts.get(false) ?? [];
    for (const { data } of removed) this.#payloadBytes -= data.length;
    return removed;
  }
}
