// Both ends of the numbering that lets a follower send a batch of proposals again within one term,
// while the leader appends each batch at most once and in order
// (docs/design/failover.md#lost-proposals).
//
// A numbered batch is a MsgProp with fields that etcd leaves empty:
//
//   term     the only term in which the batch may be appended
//   context  the id of the sender's run; each opening of a replica is a new run
//   index    the number of the batch within that run
//   commit   the sender no longer waits for any batch with a lower number
import { assert } from "../../base/assert.ts";
import type { Random } from "../../platform/random.ts";
import { Message, MessageType } from "../../raft/message.ts";
import type { Entry } from "../../raft/types.ts";
import type { Batch, ProposalOwner, SentProposals } from "./sent-proposals.ts";

const RUN_ID_BYTES = 8;
/**
 * The most runs (starts) of one member that a leader remembers, so that a crash loop cannot fill
 * the leader's memory. Older runs are safe to forget: no message stays in the network for so many
 * restarts.
 */
export const RUNS_MAX = 256;
/**
 * Batches are sent again when the oldest one has not been applied for this many ticks, and then
 * after growing pauses. A leader that is short of memory drops a batch without notice.
 */
const RESEND_TICKS = 5;
/** The longest pause between two such attempts. Newer writes wait for it, and must not time out. */
const RESEND_PAUSE_TICKS_MAX = 20;
/**
 * Large batches may only be slow, and a second copy would delay everything behind it. So a pause
 * lasts at least one tick for so many unapplied bytes. By default that allows for 5 Mbit/s.
 */
const RESEND_BYTES_PER_TICK = 32 * 1024;
/** The limit of that allowance. It leaves time for a second sending before a write times out. */
const TRANSFER_TICKS_MAX = 30;

export interface BatchSenderOptions {
  readonly memberId: bigint;
  readonly random: Random;
  readonly sent: SentProposals;
  readonly owner: Pick<ProposalOwner, "mayRepeat">;
}

/** Numbers a follower's batches, and decides which of them to send again. */
export class BatchSender {
  readonly #options: BatchSenderOptions;
  readonly #runId = new Uint8Array(RUN_ID_BYTES);
  #lastNumber = 0;
  /** The batches that must be sent again before any new one, newest first. */
  #due: Batch[] = [];
  /** The number of the oldest batch that was not applied at the last tick. */
  #stuckNumber = 0;
  #stuckTicks = 0;
  #resendTicks = RESEND_TICKS;
  /** The value of `#stuckTicks` when the batches were last made due. */
  #resentTicks = 0;

  constructor(options: BatchSenderOptions) {
    this.#options = options;
    const view = new DataView(this.#runId.buffer);
    view.setUint32(0, options.random.uint32());
    view.setUint32(4, options.random.uint32());
  }

  /** True while `takeDue` has a batch. */
  get hasDue(): boolean {
    return this.#due.length > 0;
  }

  /** Returns the number for a new batch. */
  nextNumber(): number {
    this.#lastNumber += 1;
    return this.#lastNumber;
  }

  /** The message that carries `entries` of `batch`. An unbound batch gets etcd's plain MsgProp. */
  messageOf(batch: Batch, entries: readonly Entry[]): Message {
    const message = new Message(MessageType.prop, batch.leader);
    message.from = this.#options.memberId;
    message.entries = entries;
    if (!batch.isBound) return message;
    message.term = batch.term;
    message.context = this.#runId;
    message.index = batch.number;
    message.commit = Math.min(batch.number, this.#oldestNumber());
    return message;
  }

  /** Makes the unapplied batches of `term` due, because some of them may not have arrived. */
  rewind(term: number): void {
    const batches = [...this.#options.sent.batches()];
    this.#due = batches.filter((batch) => batch.number > 0 && batch.term === term).reverse();
  }

  /**
   * Takes the oldest batch that must be sent again, and returns its message. The message omits
   * proposals whose calls have ended, so it can be empty. It is also empty if the batch was first
   * sent before `sinceMs`, in monotonic ms. The leader accepts only one message for each number.
   */
  takeDue(sinceMs: number): Message {
    const { sent, owner } = this.#options;
    const batch = this.#due.pop()!;
    // `rewind` selects by this member's own numbers. The leader knows a duplicate only by them.
    assert(batch.isBound && batch.number > 0, "proposals: a batch without a number is sent again");
    if (batch.sentMs < sinceMs) return this.messageOf(batch, []);
    const wanted = sent.unappliedOf(batch).filter(({ id }) => owner.mayRepeat(id));
    return this.messageOf(batch, wanted);
  }

  /**
   * Marks the batches of `term` for resending if the oldest stays unapplied for too long. Call it
   * once per tick, unless earlier messages to the leader are still queued.
   */
  tick(term: number): void {
    const oldest = this.#oldestNumber();
    if (oldest !== this.#stuckNumber) {
      this.#stuckNumber = oldest;
      this.#stuckTicks = 0;
      this.#resentTicks = 0;
      this.#resendTicks = RESEND_TICKS;
    }
    this.#stuckTicks += 1;
    if (this.#stuckTicks < this.#resendTicks) return;
    const transferTicks = this.#options.sent.forwardedBytes / RESEND_BYTES_PER_TICK;
    if (this.#stuckTicks - this.#resentTicks < Math.min(transferTicks, TRANSFER_TICKS_MAX)) return;
    this.#resentTicks = this.#stuckTicks;
    this.#resendTicks = this.#stuckTicks + Math.min(this.#stuckTicks, RESEND_PAUSE_TICKS_MAX);
    this.rewind(term);
  }

  /**
   * Gives up a batch that has timed out. That is no progress: the leader refuses all that follows a
   * lost batch, so under steady writes they would time out in turn, and never be sent again.
   */
  expire(batch: Batch): void {
    this.#options.sent.remove(batch);
    if (batch.number === this.#stuckNumber) this.#stuckNumber = this.#oldestNumber();
  }

  #oldestNumber(): number {
    for (const { number } of this.#options.sent.batches()) if (number > 0) return number;
    return Number.POSITIVE_INFINITY;
  }
}

/** A leader's record of the last batch that it has taken from each run of each member. */
export class BatchReceiver {
  #term = 0;
  /** The last numbers in `#term`, by member id and then by run id, oldest run first. */
  readonly #lastNumbers = new Map<bigint, Map<bigint, number>>();

  /**
   * Records a numbered batch of the term that this member leads. Returns false for a duplicate, and
   * for a batch that follows a missing one: the caller must drop those.
   */
  take({ from, term, context, index: number, commit: oldestNumber }: Message): boolean {
    if (context.length !== RUN_ID_BYTES) return false;
    // The caller has compared `term` with this member's own term, which never falls.
    assert(term >= this.#term, "proposals: a batch of an earlier term erases the batch numbers");
    if (term !== this.#term) this.#lastNumbers.clear();
    this.#term = term;
    const runs = this.#lastNumbers.get(from) ?? new Map<bigint, number>();
    this.#lastNumbers.set(from, runs);
    const runId = new DataView(context.buffer, context.byteOffset).getBigUint64(0);
    const expected = Math.max((runs.get(runId) ?? 0) + 1, oldestNumber);
    if (number !== expected) return false;
    runs.set(runId, number);
    if (runs.size > RUNS_MAX) runs.delete(runs.keys().next().value!);
    return true;
  }
}
