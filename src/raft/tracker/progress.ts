import { assert } from "../../base/assert.ts";
import type { Inflights } from "./inflights.ts";
import type { Pacer } from "./pacer.ts";

/** How a leader sends entries to a peer, with etcd's numbers. */
export const ProgressState = { probe: 0, replicate: 1, snapshot: 2 } as const;
export type ProgressState = (typeof ProgressState)[keyof typeof ProgressState];

const STATE_NAMES: readonly string[] = ["StateProbe", "StateReplicate", "StateSnapshot"];

export interface ProgressOptions {
  readonly id: bigint;
  readonly next: number;
  readonly isLearner: boolean;
  readonly inflights: Inflights;
}

/**
 * The leader's view of a peer's log. In state `probe` the leader sends one message at a time, to
 * find where the logs match. In `replicate` it pipelines messages. In `snapshot` it sends no
 * entries until the peer responds or the transfer's result is reported.
 *
 * With a `pacer`, probes are pipelined too. `next` then stays at the first of them.
 *
 * Invariant: match < next.
 */
export class Progress {
  readonly id: bigint;
  /** Highest index that is known to be durable at the peer. */
  match = 0;
  /** Index of the next entry to send. */
  next: number;
  state: ProgressState = ProgressState.probe;
  /** Index of the snapshot being sent; 0 when there is none. */
  pendingSnapshot = 0;
  /** True when the peer was heard from since the last check of the quorum. */
  recentActive = true;
  /** True when no entries are sent until the peer is heard from. */
  isFlowPaused = false;
  isLearner: boolean;
  readonly inflights: Inflights;
  /** Exists only with `RaftConfig.pacesRepetitions`, from the leader's first append on. */
  pacer: Pacer | null = null;
  /** The last entry of the pipelined probes that are in flight; 0 when there are none. */
  #probedIndex = 0;
  /** Highest commit index that the peer was told, or can infer. */
  #sentCommit = 0;

  constructor(options: ProgressOptions) {
    this.id = options.id;
    this.next = options.next;
    this.isLearner = options.isLearner;
    this.inflights = options.inflights;
  }

  /** A copy that shares `inflights`, because messages stay in flight across configurations. */
  clone(): Progress {
    const { id, next, isLearner, inflights } = this;
    const copy = new Progress({ id, next, isLearner, inflights });
    copy.match = this.match;
    copy.state = this.state;
    copy.pendingSnapshot = this.pendingSnapshot;
    copy.recentActive = this.recentActive;
    copy.isFlowPaused = this.isFlowPaused;
    copy.#sentCommit = this.#sentCommit;
    copy.pacer = this.pacer;
    copy.#probedIndex = this.#probedIndex;
    return copy;
  }

  /** Forgets everything about the peer; the next entry to send is `next`. */
  reset(next: number): void {
    this.#enter(ProgressState.probe);
    this.match = 0;
    this.next = next;
    this.recentActive = false;
    this.pacer = null;
    this.#sentCommit = 0;
  }

  /** True when no entries may be sent. */
  get isPaused(): boolean {
    return this.state === ProgressState.snapshot || this.isFlowPaused;
  }

  /** Index of the entry that precedes the next append. */
  get previous(): number {
    return Math.max(this.next - 1, this.#probedIndex);
  }

  /** Call when pipelined probes may be lost. They are repeated after the peer is heard from. */
  lostProbes(): void {
    if (this.#probedIndex === 0) return;
    this.#enter(ProgressState.probe);
    this.#capSentCommit();
    this.isFlowPaused = true;
  }

  /** Enters the probe state, starting after `match` or after the snapshot that was sent. */
  becomeProbe(): void {
    const known = this.state === ProgressState.snapshot ? this.pendingSnapshot : 0;
    this.#enter(ProgressState.probe);
    this.next = Math.max(this.match, known) + 1;
    this.#capSentCommit();
  }

  /** Sends without waiting for responses, after `match` or after the pipelined probes. */
  becomeReplicate(): void {
    if (this.#probedIndex > this.match) {
      this.state = ProgressState.replicate;
      this.next = this.#probedIndex + 1;
      this.#probedIndex = 0;
      this.inflights.freeTo(this.match);
      return;
    }
    this.#enter(ProgressState.replicate);
    this.next = this.match + 1;
  }

  /** Call when a snapshot at `index` is sent. */
  becomeSnapshot(index: number): void {
    this.#enter(ProgressState.snapshot);
    this.pendingSnapshot = index;
    this.next = index + 1;
    this.#sentCommit = index;
  }

  /** Call when a message with `count` entries of `bytes` payload is sent. */
  sentEntries(count: number, bytes: number): void {
    assert(this.state !== ProgressState.snapshot, "sending append in unhandled state");
    this.pacer?.sentEntries(this.previous + 1, count);
    if (this.state === ProgressState.probe && this.pacer === null) {
      if (count > 0) this.isFlowPaused = true;
      return;
    }
    if (count > 0) {
      const last = this.previous + count;
      if (this.state === ProgressState.probe) this.#probedIndex = last;
      else this.next = last + 1;
      this.inflights.add(last, bytes);
    }
    // Sending a message without entries does not end a pause; only a response does.
    this.isFlowPaused = this.inflights.isFull;
  }

  /** Highest commit index that was sent; for inspection. */
  get commitSent(): number {
    return this.#sentCommit;
  }

  /** True when sending `commit` would let the peer commit more than it knows of. */
  canBumpCommit(commit: number): boolean {
    return commit > this.#sentCommit && this.#sentCommit < this.next - 1;
  }

  /** Call when a message with this commit index is sent. */
  sentCommit(commit: number): void {
    this.#sentCommit = commit;
  }

  /** Records that the peer has all entries up to `index`. Returns false for a stale response. */
  maybeUpdate(index: number): boolean {
    if (index <= this.match) return false;
    this.match = index;
    this.pacer?.advanced();
    if (this.next <= index) this.next = index + 1;
    this.isFlowPaused = false;
    return true;
  }

  /**
   * Lowers `next` after the peer rejected the entries following index `rejected`. Its log may match
   * ours up to `hint`. Returns false for a stale response.
   */
  maybeDecreaseTo(rejected: number, hint: number): boolean {
    if (this.state === ProgressState.replicate) {
      if (rejected <= this.match) return false;
      this.next = this.match + 1;
      this.#capSentCommit();
      return true;
    }
    // Unless probes are pipelined, another index belongs to an earlier message.
    const isLaterProbe = this.#probedIndex > 0 && rejected >= this.next;
    if (rejected !== this.next - 1 && !isLaterProbe) return false;
    this.next = Math.max(Math.min(rejected, hint + 1, this.next), this.match + 1);
    this.lostProbes();
    this.#capSentCommit();
    this.isFlowPaused = false;
    return true;
  }

  /** `StateProbe match=0 next=1 …`, as logs and recorded test files show it. */
  toString(): string {
    let text = `${STATE_NAMES[this.state]} match=${this.match} next=${this.next}`;
    if (this.isLearner) text += " learner";
    if (this.isPaused) text += " paused";
    if (this.pendingSnapshot > 0) text += ` pendingSnap=${this.pendingSnapshot}`;
    if (!this.recentActive) text += " inactive";
    const { count, isFull } = this.inflights;
    if (count > 0) text += ` inflight=${count}${isFull ? "[full]" : ""}`;
    return text;
  }

  /** A commit index that was sent with entries may be lost together with them. */
  #capSentCommit(): void {
    if (this.#sentCommit > this.next - 1) this.#sentCommit = this.next - 1;
  }

  #enter(state: ProgressState): void {
    this.state = state;
    this.isFlowPaused = false;
    this.pendingSnapshot = 0;
    this.#probedIndex = 0;
    this.inflights.reset();
  }
}
