import type { Clock } from "../../platform/clock.ts";
import type { MemoryBudget } from "../../platform/sched/memory-budget.ts";
import type { EncodedConfChange } from "../../raft/conf-change-codec.ts";
import type { RawNode } from "../../raft/raw-node.ts";
import { type Entry, EntryType, NONE } from "../../raft/types.ts";
import { WaitingProposals } from "./waiting-proposals.ts";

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
/** The memory of a waiting proposal besides its data: its entry, and a view of its bytes. */
const WAITING_ENTRY_BYTES = 192;

/**
 * Forwarded proposals are dropped at this multiple of the `proposals` cap. It is above 1 because
 * their clients get no error, and the leader's own clients must not take all capacity.
 */
const FORWARDED_FACTOR = 2;
/**
 * Proposals wait while this part of the send queue to the leader is used. A full queue drops
 * messages, and proposals are never retransmitted.
 */
const FORWARDING_FRACTION = 1 / 4;
/**
 * A replaced leader that is still alive forwards proposals that it had not put into its log. They
 * are applied within this time after the next leader's first entry, or never.
 */
const PASS_ON_MS = 1000;
/** Smaller than the step between two different readings of the clock. */
const INSTANT_MS = 0.001;

/** Why a proposal was not taken. */
export type Refusal = "uncommitted limit" | "too many requests";

export interface ProposalsOptions {
  readonly clock: Clock;
  readonly memory: MemoryBudget;
  readonly node: RawNode;
  /** Callers give up a proposal after this time. */
  readonly timeoutMs: number;
  /** The last applied entry. */
  readonly applied: () => { readonly index: number; readonly term: number };
  /** False when a message to member `id` would be lost. */
  readonly canReach: (id: bigint) => boolean;
  /** Bytes queued for member `id` ahead of a new proposal. */
  readonly queuedBytes: (id: bigint) => number;
}

/** One leader replaced another. */
interface LeaderChange {
  readonly term: number;
  /** The previous leader; NONE if this member knew none. */
  readonly before: bigint;
  /** When this member last sent proposals to the previous leader. */
  readonly givenMs: number;
  /** When it was noticed that an entry of `term` is applied; null: none is yet. */
  appliedMs: number | null;
}

/**
 * Passes proposals to the leader, local or remote. They are queued while there is no leader, during
 * a leadership transfer, while the leader is unreachable or its send queue is full, and while
 * apply is behind. So under overload, clients are slowed before they are refused.
 */
export class Proposals {
  readonly #options: ProposalsOptions;
  readonly #bytesMax: number;
  readonly #forwardingBytesMax: number;
  readonly #waiting = new WaitingProposals();
  /** The leader that last got proposals from here, its term, and when that was. */
  #leader = NONE;
  #term = 0;
  #givenMs = Number.NEGATIVE_INFINITY;
  #leaderChange: LeaderChange | null = null;
  /** The last term that began with a leadership transfer (MsgTimeoutNow). */
  #handedOverTerm = 0;

  constructor(options: ProposalsOptions) {
    this.#options = options;
    // The fixed cap: readers that use up the total must not make writes fail.
    this.#bytesMax = options.memory.capBytes("proposals");
    this.#forwardingBytesMax = options.memory.peerQueueBytesMax * FORWARDING_FRACTION;
  }

  /** Memory of the proposals that are queued here or not committed yet. */
  get pendingBytes(): number {
    const { count, payloadBytes } = this.#waiting;
    return this.#options.node.core.uncommittedBytes + payloadBytes + count * WAITING_ENTRY_BYTES;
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
    const bytes = this.pendingBytes;
    if (bytes > 0 && bytes + data.length > this.#bytesMax) return "uncommitted limit";
    this.#waiting.add({ type: EntryType.normal, data });
    return null;
  }

  /**
   * Puts `data` into this member's log if it leads, else returns false. It is never passed on to
   * another leader.
   */
  addAsLeader(data: Uint8Array): boolean {
    const { node, clock } = this.#options;
    const { core } = node;
    if (core.lead !== core.id || core.transferee !== NONE) return false;
    const entry = { type: EntryType.normal, data, term: 0, index: 0 };
    if (node.proposeAll([entry]) !== null) return false;
    this.#given(clock.monotonicMs());
    return true;
  }

  /** Changes of membership are few, so they are always accepted. */
  addConfChange(change: EncodedConfChange): void {
    this.#waiting.add(change);
  }

  /**
   * Queues proposals that another member forwarded after checking its own limits. If this member is
   * over its limit, they are dropped like a lost message.
   */
  addForwarded(entries: readonly Entry[]): void {
    if (this.pendingBytes > FORWARDED_FACTOR * this.#bytesMax) return;
    for (const entry of entries) this.#waiting.add(entry);
  }

  /**
   * The leader has chosen its successor for `term`, and will forward to it the proposals that it
   * has not put into its log.
   */
  handedOver(term: number): void {
    this.#handedOverTerm = term;
  }

  /** Gives waiting proposals to the leader, if it can take them now. */
  run(): void {
    const { clock, node, timeoutMs, applied } = this.#options;
    const waiting = this.#waiting;
    if (waiting.count === 0) return;
    const nowMs = clock.monotonicMs();
    const keptBytes = waiting.payloadBytes - this.#availableBytes();
    let room = APPLY_BACKLOG_MAX - (node.core.log.lastIndex() - applied().index);
    while (waiting.count > 0) {
      const entries = room > 0 && waiting.payloadBytes > keptBytes ? waiting.take(room) : null;
      if (entries !== null && node.proposeAll(entries) === null) {
        room -= entries.length;
        this.#given(nowMs);
        continue;
      }
      if (entries !== null) waiting.giveBack(entries);
      waiting.hold(nowMs, timeoutMs);
      return;
    }
  }

  /**
   * Proposals made here before this time, and still not applied, are lost: the old leader had them,
   * and those that the next leader found in its log are applied by now. (They may still be applied
   * later, if the old leader comes back.)
   */
  lostBeforeMs(): number {
    const { clock, node, applied, canReach } = this.#options;
    const { core } = node;
    if (core.lead !== NONE && core.term !== this.#term) this.#recordLeaderChange();
    const leaderChange = this.#leaderChange;
    if (leaderChange === null || applied().term < leaderChange.term)
      return Number.NEGATIVE_INFINITY;
    const nowMs = clock.monotonicMs();
    leaderChange.appliedMs ??= nowMs;
    const { before, appliedMs, givenMs, term } = leaderChange;
    const isDead = term !== this.#handedOverTerm && !canReach(before);
    const passesOn = before !== NONE && before !== core.id && !isDead;
    if (passesOn && nowMs - appliedMs < PASS_ON_MS) return Number.NEGATIVE_INFINITY;
    return givenMs + INSTANT_MS;
  }

  /** Bytes that the leader can accept now; 0 during a leadership transfer. */
  #availableBytes(): number {
    const { node, canReach, queuedBytes } = this.#options;
    const { id, lead, transferee } = node.core;
    if (lead === NONE || transferee !== NONE) return 0;
    if (lead === id) return Number.POSITIVE_INFINITY;
    return canReach(lead) ? this.#forwardingBytesMax - queuedBytes(lead) : 0;
  }

  #given(nowMs: number): void {
    if (this.#options.node.core.term !== this.#term) this.#recordLeaderChange();
    this.#givenMs = nowMs;
  }

  #recordLeaderChange(): void {
    const { core } = this.#options.node;
    const { term } = core;
    this.#leaderChange = { term, before: this.#leader, givenMs: this.#givenMs, appliedMs: null };
    this.#term = term;
    this.#leader = core.lead;
  }
}
