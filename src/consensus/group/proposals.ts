import { assert } from "../../base/assert.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Random } from "../../platform/random.ts";
import type { MemoryBudget } from "../../platform/sched/memory-budget.ts";
import type { EncodedConfChange } from "../../raft/conf-change-codec.ts";
import type { Message } from "../../raft/message.ts";
import type { RawNode } from "../../raft/raw-node.ts";
import { type Entry, EntryType, NONE } from "../../raft/types.ts";
import { BatchReceiver, BatchSender } from "./batch-numbers.ts";
import { type Batch, type ProposalOwner, SentProposals } from "./sent-proposals.ts";
import {
  newProposal,
  type Proposal,
  PROPOSAL_BYTES,
  WaitingProposals,
} from "./waiting-proposals.ts";

/**
 * Entries that may be in the log and not applied. Further proposals wait outside of the log, where
 * they delay no linearizable read, lease renewal or health check. etcd refuses them at this number.
 */
export const APPLY_BACKLOG_MAX = 5000;
/**
 * A long queue refuses proposals once its oldest has waited for this part of the time-out. Without
 * this limit, an overloaded member would apply only writes whose calls have already timed out.
 */
const PATIENCE_FRACTION = 1 / 2;

/**
 * Forwarded proposals are dropped at this multiple of the `proposals` cap. It is above 1 because
 * their clients get no error, and the leader's own clients must not take all capacity.
 */
const FORWARDED_FACTOR = 2;
/**
 * Proposals wait while this part of the send queue to the leader is used. A full queue drops
 * messages, and a proposal for an etcd leader is never sent again.
 */
const FORWARDING_FRACTION = 1 / 4;
/**
 * A replaced leader that is still alive passes on the unbound proposals that it had not put into
 * its log. They are usually applied within this time after the next leader's first entry.
 */
const PASS_ON_MS = 1000;
/** A member that misses this many ticks counts as paused. That is half an election timeout. */
const PAUSE_TICKS = 5;

/** Why a proposal was not taken. */
export type Refusal = "uncommitted limit" | "too many requests";

export interface ProposalsOptions {
  readonly clock: Clock;
  readonly memory: MemoryBudget;
  readonly node: RawNode;
  readonly random: Random;
  readonly owner: ProposalOwner;
  /** True if the leader of the current term is known to take numbered batches. */
  readonly leaderSupportsFailover: () => boolean;
  /** Sends messages to other members. It may drop them. */
  readonly send: (messages: readonly Message[]) => void;
  /** Callers give up a proposal after this time. */
  readonly timeoutMs: number;
  /** The usual time between two calls of `tick`. */
  readonly tickMs: number;
  /** The last applied entry. */
  readonly applied: () => { readonly index: number; readonly term: number };
  /** True while this member might not learn the result of a proposal that it passes on. */
  readonly mustHold: () => boolean;
  /** False when a message to member `id` would be lost. */
  readonly canReach: (id: bigint) => boolean;
  /** Bytes queued for member `id` ahead of a new proposal. */
  readonly queuedBytes: (id: bigint) => number;
}

/**
 * Passes proposals to the leader, local or remote. They are queued while there is no leader, during
 * a leadership transfer, while the leader is unreachable or its send queue is full, while apply is
 * behind, and during an `Obstacle`. So under overload, clients are slowed before they are refused.
 *
 * A proposal that a leader has provably lost goes to the next leader
 * (docs/design/failover.md#lost-proposals).
 *
 * Invariant: at most one sending of a proposal can still commit.
 * Invariant: no sending of a proposal that is in the queue can commit.
 * Invariant: bound proposals of this member commit in the order in which they were made.
 */
export class Proposals {
  /** How many proposals an old leader has lost, and this member has proposed again. */
  repeated = 0;
  readonly #options: ProposalsOptions;
  readonly #bytesMax: number;
  readonly #forwardingBytesMax: number;
  readonly #waiting = new WaitingProposals();
  readonly #sent: SentProposals;
  readonly #sender: BatchSender;
  readonly #receiver = new BatchReceiver();
  /** The term of the last applied entry. `#appliedTermMs` is when apply reached that term. */
  #appliedTerm = 0;
  #appliedTermMs = 0;
  /** The index at the start, plus the number of entries that `applied` has seen. */
  #seenIndex: number;
  /** The last term that began with a leadership transfer (MsgTimeoutNow). */
  #handedOverTerm = 0;
  /** When `#notePause` last ran, and when it last found a pause, in monotonic ms. */
  #awakeMs: number;
  #wokenMs = Number.NEGATIVE_INFINITY;

  constructor(options: ProposalsOptions) {
    this.#options = options;
    this.#seenIndex = options.applied().index;
    this.#awakeMs = options.clock.monotonicMs();
    // The fixed cap: readers that use up the total must not make writes fail.
    this.#bytesMax = options.memory.capBytes("proposals");
    this.#forwardingBytesMax = options.memory.peerQueueBytesMax * FORWARDING_FRACTION;
    const { node, random, owner } = options;
    this.#sent = new SentProposals(node.id);
    this.#sender = new BatchSender({ memberId: node.id, random, sent: this.#sent, owner });
  }

  /** All memory of proposals: the pending ones, and those that are kept to be sent again. */
  get heldBytes(): number {
    return this.#pendingBytes + this.#sent.forwardedBytes;
  }

  /** Memory of the proposals that were sent to the leader, and are not applied yet. */
  get forwardedBytes(): number {
    return this.#sent.forwardedBytes;
  }

  /** Memory of the proposals that are queued here or not committed yet. */
  get #pendingBytes(): number {
    const { count, payloadBytes } = this.#waiting;
    return this.#options.node.core.uncommittedBytes + payloadBytes + count * PROPOSAL_BYTES;
  }

  /** True if `run` has proposals to pass on as soon as it can. */
  get isWaiting(): boolean {
    return this.#waiting.count > 0;
  }

  /**
   * Null when `data` was taken; it must not change afterwards. A proposal with priority is refused
   * only for lack of memory.
   */
  add(data: Uint8Array, hasPriority = false): Refusal | null {
    const { clock, timeoutMs } = this.#options;
    if (this.#waiting.count >= APPLY_BACKLOG_MAX && !hasPriority) {
      const waitedMs = clock.monotonicMs() - this.#waiting.oldestMs;
      if (waitedMs > timeoutMs * PATIENCE_FRACTION) return "too many requests";
    }
    const bytes = this.#pendingBytes;
    if (bytes > 0 && bytes + data.length > this.#bytesMax) return "uncommitted limit";
    this.#waiting.add(this.#own({ type: EntryType.normal, data }));
    return null;
  }

  /**
   * Puts `data` into this member's log if it leads, else returns false. It is never passed on to
   * another leader.
   */
  addAsLeader(data: Uint8Array): boolean {
    const { core } = this.#options.node;
    if (core.lead !== core.id || core.transferee !== NONE) return false;
    return this.#append([this.#own({ type: EntryType.normal, data })]);
  }

  /** Changes of membership are few, so they are always accepted. */
  addConfChange(change: EncodedConfChange): void {
    this.#waiting.add(this.#own(change));
  }

  /**
   * Queues proposals that another member forwarded after checking its own limits. If this member is
   * over its limit, they are dropped like a lost message.
   */
  addForwarded(message: Message): void {
    if (this.#pendingBytes > FORWARDED_FACTOR * this.#bytesMax) return;
    const { from, term, entries } = message;
    if (term !== 0) {
      const isMember = this.#options.node.core.tracker.progress(from) !== undefined;
      if (!isMember || !this.#leads(term) || !this.#receiver.take(message)) return;
    }
    for (const entry of entries) this.#waiting.add(newProposal(entry, 0, term));
  }

  /** See `Consensus.withdraw`. */
  withdraw(matches: (id: number) => boolean): number[] {
    const ids = this.#waiting.remove(({ id }) => id !== 0 && matches(id)).map(({ id }) => id);
    for (const id of ids) assert(!this.#sent.has(id), "proposals: a withdrawn proposal was sent");
    return ids;
  }

  /**
   * Records that `term` begins with a leadership transfer. The old leader will then forward to its
   * successor the unbound proposals that it has not appended.
   */
  handedOver(term: number): void {
    this.#handedOverTerm = term;
  }

  /** Call when messages to the leader may have been lost. `run` then sends its batches again. */
  resend(): void {
    this.#sender.rewind(this.#options.node.core.term);
  }

  /**
   * Stops tracking the proposal in `entry`. Call it for every entry that the state machine has
   * applied, even if no call is answered.
   */
  applied(entry: Entry): void {
    this.#seenIndex += 1;
    if (!this.#sent.isEmpty) this.#sent.applied(this.#options.owner.idOf(entry));
  }

  /** Call after entries were applied. The first entry of a term shows which proposals are lost. */
  afterApply(): void {
    const { clock, applied } = this.#options;
    if (applied().term === this.#appliedTerm) return;
    this.#appliedTerm = applied().term;
    this.#appliedTermMs = clock.monotonicMs();
    this.#settleOldTerms();
  }

  /** Forgets the batches that have timed out, and handles lost ones. Call it once per tick. */
  tick(): void {
    const { clock, node, timeoutMs, queuedBytes } = this.#options;
    for (const batch of this.#sent.batches()) {
      if (clock.monotonicMs() - batch.sentMs < timeoutMs) break;
      this.#sender.expire(batch);
    }
    this.#dropHeldSince(clock.monotonicMs() - timeoutMs);
    this.#settleOldTerms();
    if (queuedBytes(node.core.lead) === 0) this.#sender.tick(node.core.term);
  }

  /** Gives waiting proposals to the leader, if it can take them now. */
  run(): void {
    const { clock, node, applied, send, mustHold } = this.#options;
    const { core } = node;
    const waiting = this.#waiting;
    if (this.#sender.hasDue || waiting.count > 0) this.#notePause();
    while (this.#sender.hasDue && this.#hasRoom()) send([this.#sender.takeDue(this.#wokenMs)]);
    if (waiting.count === 0) return;
    let room = APPLY_BACKLOG_MAX - (core.log.lastIndex() - applied().index);
    if (mustHold()) room = 0;
    while (waiting.count > 0 && room > 0 && this.#hasRoom() && !this.#awaitsOldTerm()) {
      const proposals = this.#takeWanted(room);
      if (proposals.length === 0) continue;
      if (core.lead !== core.id) room -= this.#forward(proposals);
      else if (this.#append(proposals)) room -= proposals.length;
      else {
        waiting.giveBack(proposals);
        break;
      }
    }
    if (waiting.count > 0) waiting.hold(clock.monotonicMs());
  }

  /** Drops old proposals. The owner withdraws those that it waits for, to learn their fate. */
  #dropHeldSince(sinceMs: number): void {
    if (this.#waiting.oldestMs > sinceMs) return;
    const { owner } = this.#options;
    this.#waiting.remove(({ id, heldSinceMs }) => {
      return heldSinceMs <= sinceMs && (id === 0 || !owner.mayRepeat(id));
    });
  }

  #own(entry: Pick<Entry, "type" | "data">): Proposal {
    return newProposal(entry, this.#options.owner.idOf(entry));
  }

  #leads(term: number): boolean {
    const { core } = this.#options.node;
    return core.lead === core.id && core.term === term;
  }

  /** True if the leader can take a further message now. It takes none while it hands over. */
  #hasRoom(): boolean {
    const { node, canReach, queuedBytes } = this.#options;
    const { id, lead, transferee } = node.core;
    if (lead === NONE || transferee !== NONE) return false;
    return lead === id || (canReach(lead) && queuedBytes(lead) < this.#forwardingBytesMax);
  }

  /** True while proposals of an earlier term may have to be repeated ahead of the waiting ones. */
  #awaitsOldTerm(): boolean {
    const { term } = this.#options.node.core;
    if (this.#appliedTerm === term) return false;
    return [...this.#sent.batches()].some((batch) => batch.isBound && batch.term < term);
  }

  /** Takes the next proposals, and drops those that must not enter the log any more. */
  #takeWanted(countMax: number): readonly Proposal[] {
    const taken = this.#waiting.take(countMax);
    if (taken.every(this.#isWanted)) return taken;
    const wanted: Proposal[] = [];
    for (const proposal of taken) {
      if (this.#isWanted(proposal)) wanted.push(proposal);
      else if (proposal.id !== 0) this.#options.owner.lost(proposal.id);
    }
    return wanted;
  }

  readonly #isWanted = ({ id, boundTerm, isRepeated }: Proposal): boolean => {
    if (boundTerm !== 0) return this.#leads(boundTerm);
    const { owner } = this.#options;
    return isRepeated ? owner.mayRepeat(id) : !owner.isAbandoned(id);
  };

  /** Appends to this leader's own log. Returns false if the Raft core refuses. */
  #append(proposals: readonly Proposal[]): boolean {
    const { node } = this.#options;
    // `#takeWanted` has just dropped what a peer has bound to any other term.
    for (const { boundTerm } of proposals) {
      const mayAppend = boundTerm === 0 || boundTerm === node.core.term;
      assert(mayAppend, "proposals: a bound proposal is appended in another term");
    }
    if (node.proposeAll(proposals) !== null) return false;
    // A lone member never loses a proposal, so it saves the work of following it into the log.
    if (node.core.tracker.peers.length > 1) this.#keep(proposals, true, 0);
    return true;
  }

  /** Sends the first `proposals` in one message, and puts the rest back. Returns the count sent. */
  #forward(proposals: readonly Proposal[]): number {
    // `#takeWanted` leaves a peer's bound proposal only to a leader, and a leader does not forward.
    for (const { boundTerm } of proposals) {
      assert(boundTerm === 0, "proposals: a bound proposal is passed on");
    }
    const isBound = this.#canBind(proposals[0]!);
    const end = proposals.findIndex((proposal) => this.#canBind(proposal) !== isBound);
    if (end > 0) this.#waiting.giveBack(proposals.slice(end));
    const first = end > 0 ? proposals.slice(0, end) : proposals;
    const batch = this.#keep(first, isBound, isBound ? this.#sender.nextNumber() : 0);
    this.#options.send([this.#sender.messageOf(batch, first)]);
    return first.length;
  }

  /**
   * True if the proposal may be bound to the current term. Membership changes and proposals from
   * etcd members are never repeated. They stay unbound, so that a replaced leader can forward them.
   */
  #canBind({ id, type }: Proposal): boolean {
    return id !== 0 && type === EntryType.normal && this.#options.leaderSupportsFailover();
  }

  #keep(proposals: readonly Proposal[], isBound: boolean, number: number): Batch {
    const { node, clock } = this.#options;
    const { lead: leader, term } = node.core;
    const batch = { leader, term, isBound, number, sentMs: clock.monotonicMs(), proposals };
    this.#sent.add(batch);
    return batch;
  }

  /** Repeats or fails the unapplied proposals of the terms before the applied one. */
  #settleOldTerms(): void {
    const { owner, applied } = this.#options;
    // The proof of a loss (docs/design/failover.md#lost-proposals) uses only this member's own
    // record of what it has applied.
    assert(this.#seenIndex === applied().index, "proposals: an applied entry was not examined");
    this.#notePause();
    const again: Proposal[] = [];
    for (const batch of this.#sent.batches()) {
      if (batch.term >= this.#appliedTerm) break;
      if (!batch.isBound && this.#mayBePassedOn(batch)) continue;
      const isRecent = batch.sentMs >= this.#wokenMs;
      for (const proposal of this.#sent.remove(batch)) {
        proposal.isRepeated = isRecent && batch.isBound && owner.mayRepeat(proposal.id);
        const isLost = batch.isBound && batch.term < applied().term;
        assert(isLost || !proposal.isRepeated, "proposals: a repeated proposal can still commit");
        if (proposal.isRepeated) again.push(proposal);
        else owner.lost(proposal.id);
      }
    }
    this.repeated += again.length;
    if (again.length > 0) this.#waiting.giveBack(again);
  }

  /**
   * Notices a pause of this member. Nothing from before a pause is sent a second time, because its
   * client may have left meanwhile, and written at another member.
   */
  #notePause(): void {
    const { clock, tickMs, owner } = this.#options;
    const nowMs = clock.monotonicMs();
    const hasPaused = nowMs - this.#awakeMs > PAUSE_TICKS * tickMs;
    this.#awakeMs = nowMs;
    if (!hasPaused) return;
    this.#wokenMs = nowMs;
    for (const { id } of this.#waiting.remove(({ isRepeated }) => isRepeated)) owner.lost(id);
  }

  #mayBePassedOn({ leader }: Batch): boolean {
    const { clock, canReach } = this.#options;
    const isAlive = this.#appliedTerm === this.#handedOverTerm || canReach(leader);
    return isAlive && clock.monotonicMs() - this.#appliedTermMs < PASS_ON_MS;
  }
}
