// The unanswered requests of one replica.
//
// A proposal is sent for one term, and a leader of another term refuses it. The terms in a log
// never fall. So once an entry of a later term is applied, a proposal that has not been applied
// never will be, and it can be sent again without being applied twice.

import { type Entry, EntryType, NO_DATA } from "../../raft/types.ts";
import { type Context, Payload, serialOf } from "./context.ts";
import { ENTRY_OVERHEAD_BYTES } from "./log/group-log.ts";
import { type Done, type ErrorCode, MultiRaftError } from "./types.ts";

/** Proposals leave in batches of this size, which is also the size of a MsgApp. */
export const MESSAGE_BYTES = 512 * 1024;
/** What a replica may have proposed and not yet applied. The rest waits, and can be retried. */
export const IN_FLIGHT_BYTES_MAX = 4 * 1024 * 1024;
/** Ticks until an unanswered read is repeated. Raft drops reads without notice. */
const READ_RETRY_TICKS = 3;

interface Request<Result> {
  readonly done: Done<Result>;
  readonly deadlineMs: number;
}

interface Proposal extends Request<unknown> {
  readonly id: number;
  readonly entry: Entry;
  /** The term for which it was sent; 0 while it waits. */
  term: number;
}

interface Read extends Request<number> {
  /** The first round that began after the read; Infinity before that. */
  round: number;
  /** The read index; Infinity until it is known. */
  index: number;
}

/** A request that waits for a state of the group. */
export interface Goal extends Request<void> {
  /** The outcome: null for success, undefined while there is none. */
  readonly check: () => ErrorCode | null | undefined;
  /** Called at every tick until then. */
  readonly pursue?: () => void;
}

/** Proposals, reads and goals, with their retries and deadlines. */
export class GroupRequests {
  readonly #context: Context;
  /** By id, in order of arrival and thus of deadlines. */
  readonly #proposals = new Map<number, Proposal>();
  readonly #waiting = new Set<Proposal>();
  readonly #reads = new Set<Read>();
  readonly #goals = new Set<Goal>();
  #inFlightBytes = 0;
  /** The leader has refused a proposal. Cleared by the next tick. */
  #isRefused = false;
  #needsRound = false;
  #ticksSinceRound = 0;

  constructor(context: Context) {
    this.#context = context;
  }

  get isEmpty(): boolean {
    return this.#proposals.size + this.#reads.size + this.#goals.size === 0;
  }

  get deadlineMs(): number {
    return this.#context.clock.monotonicMs() + this.#context.tuning.requestTimeoutMs;
  }

  propose(payload: Payload, command: Uint8Array, done: Done<unknown>): void {
    const data = this.#context.tags.tag(payload, command);
    const entry = { type: EntryType.normal, term: 0, index: 0, data };
    const proposal = { id: serialOf(data), entry, done, deadlineMs: this.deadlineMs, term: 0 };
    this.#context.usage.pendingBytes += data.length + ENTRY_OVERHEAD_BYTES;
    this.#proposals.set(proposal.id, proposal);
    this.#waiting.add(proposal);
  }

  read(done: Done<number>): void {
    this.#context.usage.pendingBytes += ENTRY_OVERHEAD_BYTES;
    this.#reads.add({ done, deadlineMs: this.deadlineMs, round: Infinity, index: Infinity });
    this.#needsRound = true;
  }

  await(goal: Goal): void {
    this.#goals.add(goal);
  }

  /** Passes waiting proposals to `send`, for `term`, until it returns false. */
  sendProposals(term: number, send: (entries: readonly Entry[]) => boolean): void {
    while (
      this.#waiting.size > 0 &&
      !this.#isRefused &&
      this.#inFlightBytes < IN_FLIGHT_BYTES_MAX
    ) {
      const batch: Proposal[] = [];
      let bytes = 0;
      for (const proposal of this.#waiting) {
        batch.push(proposal);
        bytes += proposal.entry.data.length;
        if (bytes >= MESSAGE_BYTES) break;
      }
      if (!send(batch.map(({ entry }) => entry))) return;
      this.#inFlightBytes += bytes;
      for (const proposal of batch) {
        proposal.term = term;
        this.#waiting.delete(proposal);
      }
    }
  }

  /** The context of a ReadIndex round for all reads so far; null if none is needed. */
  takeRound(): Uint8Array | null {
    if (!this.#needsRound) return null;
    this.#needsRound = false;
    this.#ticksSinceRound = 0;
    const context = this.#context.tags.tag(Payload.command, NO_DATA);
    const round = serialOf(context);
    for (const read of this.#reads) if (read.round === Infinity) read.round = round;
    return context;
  }

  /** A round confirms only the reads that began before it. */
  confirmed(context: Uint8Array, index: number): void {
    if (!this.#context.tags.isOwn(context)) return;
    const round = serialOf(context);
    for (const read of this.#reads) {
      if (read.round <= round && read.index === Infinity) read.index = index;
    }
  }

  /** Answers the reads and goals that are ready. */
  settle(applied: number): void {
    for (const read of this.#reads) {
      if (read.index > applied) break;
      this.#endRead(read, null);
    }
    for (const goal of this.#goals) {
      const code = goal.check();
      if (code !== undefined) this.#endGoal(goal, code);
    }
  }

  applied(data: Uint8Array, result: unknown): void {
    if (this.#proposals.size === 0 || !this.#context.tags.isOwn(data)) return;
    const proposal = this.#proposals.get(serialOf(data));
    if (proposal === undefined) return;
    this.#forget(proposal);
    proposal.done(null, result);
  }

  refused(term: number, ids: readonly number[]): void {
    for (const id of ids) {
      const proposal = this.#proposals.get(id);
      if (proposal?.term === term) this.#takeBack(proposal);
    }
    this.#isRefused = true;
  }

  /** Call before the first entry of `term` is applied. */
  termBegins(term: number): void {
    for (const proposal of this.#proposals.values()) {
      if (proposal.term < term) this.#takeBack(proposal);
    }
  }

  /** A snapshot that ends in `term` may contain any proposal that was sent up to that term. */
  skipped(term: number): void {
    for (const proposal of [...this.#proposals.values()]) {
      if (proposal.term !== 0 && proposal.term <= term) this.#fail(proposal, "interrupted");
    }
  }

  leaderChanged(): void {
    this.#isRefused = false;
    this.#retryReads();
  }

  tick(): void {
    const nowMs = this.#context.clock.monotonicMs();
    this.#isRefused = false;
    if (++this.#ticksSinceRound >= READ_RETRY_TICKS) this.#retryReads();
    for (const proposal of this.#proposals.values()) {
      if (proposal.deadlineMs > nowMs) break;
      this.#fail(proposal, "timeout");
    }
    for (const read of this.#reads) {
      if (read.deadlineMs > nowMs) break;
      this.#endRead(read, new MultiRaftError("timeout"));
    }
    for (const goal of this.#goals) {
      if (goal.deadlineMs > nowMs) goal.pursue?.();
      else this.#endGoal(goal, "timeout");
    }
  }

  /** Fails all requests, except for goals that were reached. */
  close(code: ErrorCode): void {
    for (const proposal of this.#proposals.values()) this.#fail(proposal, code);
    for (const read of this.#reads) this.#endRead(read, new MultiRaftError(code));
    for (const goal of this.#goals) this.#endGoal(goal, goal.check() === null ? null : code);
  }

  #retryReads(): void {
    for (const { index } of this.#reads) this.#needsRound ||= index === Infinity;
  }

  #takeBack(proposal: Proposal): void {
    if (proposal.term === 0) return;
    this.#inFlightBytes -= proposal.entry.data.length;
    proposal.term = 0;
    this.#waiting.add(proposal);
  }

  #forget(proposal: Proposal): void {
    const { length } = proposal.entry.data;
    this.#context.usage.pendingBytes -= length + ENTRY_OVERHEAD_BYTES;
    this.#proposals.delete(proposal.id);
    if (proposal.term === 0) this.#waiting.delete(proposal);
    else this.#inFlightBytes -= length;
  }

  /** The callback is deferred, as the replica is in the middle of a change. */
  #fail(proposal: Proposal, code: ErrorCode): void {
    this.#forget(proposal);
    const error = new MultiRaftError(code, proposal.term !== 0);
    this.#context.clock.defer(() => proposal.done(error));
  }

  #endRead(read: Read, error: MultiRaftError | null): void {
    this.#context.usage.pendingBytes -= ENTRY_OVERHEAD_BYTES;
    this.#reads.delete(read);
    if (error === null) read.done(null, read.index);
    else this.#context.clock.defer(() => read.done(error));
  }

  #endGoal(goal: Goal, code: ErrorCode | null): void {
    this.#goals.delete(goal);
    const error = code === null ? null : new MultiRaftError(code, true);
    this.#context.clock.defer(() => goal.done(error));
  }
}
