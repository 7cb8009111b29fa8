// Finds the proposals of this member that a leader has lost
// (docs/design/failover.md#lost-proposals).
//
// A bound batch is appended by the leader of its term, or not at all. Terms never decrease along
// the log. So a replica that has applied an entry of a later term has met every proposal of that
// batch that will ever commit:
//
//   sent in term 4:   a b c
//   applied:          a(4) x(4) b(4) ·(5)      c will never commit, and may be proposed again
import { assert } from "../../base/assert.ts";
import type { Entry } from "../../raft/types.ts";
import { PROPOSAL_BYTES, type Proposal } from "./waiting-proposals.ts";

/** The part of the member that makes proposals and waits for their results. */
export interface ProposalOwner {
  /**
   * The id of an entry that this member has proposed, or 0 for any other entry. It depends only on
   * the entry's bytes, and no two proposals have the same id.
   */
  idOf(entry: Pick<Entry, "type" | "data">): number;
  /** True if proposal `id` may be sent again, because its call or its task still waits for it. */
  mayRepeat(id: number): boolean;
  /** True if proposal `id` was made for a client's call, and that call has ended. */
  isAbandoned(id: number): boolean;
  /** Fails proposal `id`, which is abandoned or most likely lost. It is not sent again. */
  lost(id: number): void;
}

/** Proposals that went to a leader in one message, or into this member's log in one step. */
export interface Batch {
  readonly leader: bigint;
  readonly term: number;
  /** True if only the leader of `term` can append the batch. Otherwise it may be passed on. */
  readonly isBound: boolean;
  /** Numbers the bound batches for a remote leader, from 1. It is 0 for any other batch. */
  readonly number: number;
  /** When the batch was first sent, in monotonic ms. */
  readonly sentMs: number;
  readonly proposals: readonly Proposal[];
}

/** The proposals of this member that a leader was given, until they are applied or given up. */
export class SentProposals {
  /** The memory of the batches that were sent to other members. Raft counts the other batches. */
  forwardedBytes = 0;
  readonly #memberId: bigint;
  /** Each batch with its number of unapplied proposals, oldest first. */
  readonly #batches = new Map<Batch, number>();
  /** The batch of each unapplied proposal, by the proposal's id. */
  readonly #unapplied = new Map<number, Batch>();

  constructor(memberId: bigint) {
    this.#memberId = memberId;
  }

  get isEmpty(): boolean {
    return this.#batches.size === 0;
  }

  /** The batches with unapplied proposals, oldest first. The caller may remove them meanwhile. */
  batches(): MapIterator<Batch> {
    return this.#batches.keys();
  }

  /** True if proposal `id` was sent, and is neither applied nor given up. */
  has(id: number): boolean {
    return this.#unapplied.has(id);
  }

  /** Keeps `batch`, unless it has no proposal of this member. */
  add(batch: Batch): void {
    let count = 0;
    for (const proposal of batch.proposals) {
      if (proposal.id === 0) continue;
      // The flag belongs to the object, because a standby's request brings its own id.
      assert(!proposal.isSent, "proposals: two sendings of one proposal can commit");
      proposal.isSent = true;
      this.#unapplied.set(proposal.id, batch);
      count += 1;
    }
    if (count === 0) return;
    this.#batches.set(batch, count);
    this.forwardedBytes += this.#forwardedBytesOf(batch);
  }

  /** Notes that the entry of proposal `id` is applied. An unknown id is ignored. */
  applied(id: number): void {
    const batch = this.#unapplied.get(id);
    if (batch === undefined) return;
    this.#unapplied.delete(id);
    const left = this.#batches.get(batch)! - 1;
    if (left > 0) this.#batches.set(batch, left);
    else this.#forget(batch);
  }

  /** This member's proposals in `batch` that are neither applied nor given up, in their order. */
  unappliedOf(batch: Batch): Proposal[] {
    return batch.proposals.filter(({ id }) => this.#unapplied.get(id) === batch);
  }

  /** Gives up `batch`, and returns its unapplied proposals. */
  remove(batch: Batch): Proposal[] {
    const proposals = this.unappliedOf(batch);
    for (const proposal of proposals) {
      proposal.isSent = false;
      this.#unapplied.delete(proposal.id);
    }
    this.#forget(batch);
    return proposals;
  }

  #forget(batch: Batch): void {
    this.#batches.delete(batch);
    this.forwardedBytes -= this.#forwardedBytesOf(batch);
  }

  #forwardedBytesOf({ leader, proposals }: Batch): number {
    if (leader === this.#memberId) return 0;
    let bytes = 0;
    for (const { data } of proposals) bytes += data.length + PROPOSAL_BYTES;
    return bytes;
  }
}
